"""Compares the items of the variables that a task got when it worked with those that it gets now."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace

from snapkit._internal.display.text import joined, key_text
from snapkit._internal.raftlog.verbs import Verb
from snapkit.analysis.access.task_reads import Read
from snapkit.analysis.actions import Action
from snapkit.analysis.health.faults import Kind
from snapkit.investigate.why.observations import Attempt
from snapkit.investigate.why.outage import Outage
from snapkit.investigate.why.removed_variables import Removal
from snapkit.investigate.why.suspect_types import NextStep, Rank, SuspectChange

Items = Mapping[str, str]


class VariableComparison:
    """The writes to the variables of a job, as suspects for one failure. `messages` are those of its templates."""

    def __init__(self, outage: Outage, failure: Attempt, messages: Collection[str]) -> None:
        self._outage = outage
        self._failure = failure
        self._messages = messages
        self._variables = outage.series.variables

    def suspects(self, reads: Iterable[Read]) -> Iterator[SuspectChange]:
        """Yield the writes that can explain the failure, and the releases that ended their workarounds."""
        for read in reads:
            for action in self._outage.all_actions("variables"):
                if not read.covers(action.key) or self._is_recreation(action):
                    continue
                was, new = self._variables.items(action.before), self._items_after(action)
                if was is None or new is None:
                    yield from self._unknown_write(action, read)
                    continue
                yield from self._removed_items(action, read, was.keys() - new.keys())
                if action.action == Verb.DELETED and self._failure.fault == Kind.TEMPLATE:
                    yield from self._deletion_suspects(action, read)
                else:
                    yield from self._changed_values(action, read, was, new)

    def _link_sentence(self, action: Action, read: Read) -> str:
        verb = "possibly reads" if read.kind == "possible" else "reads"
        return f"Job {self._outage.name} {verb} variable {key_text(action.key)}."

    def _if_untested(self, suspect: SuspectChange, read: Read) -> list[SuspectChange]:
        task, is_routine = (read.group, read.task), suspect.rank == Rank.ROUTINE
        return [suspect] if self._outage.may_explain(suspect.action, task, self._failure, is_routine=is_routine) else []

    # -- items. A deletion and the next creation count as one write

    def _items_now(self, action: Action) -> Items:
        return self._variables.items(self._outage.cluster.snapshot.records("variables").get(action.key)) or {}

    def _items_after(self, action: Action) -> Items | None:
        if action.action != Verb.DELETED:
            return self._variables.items(action.after)
        writes = self._outage.actions("variables", action.key)
        later = writes[writes.index(action) + 1 :]
        return self._variables.items(later[0].after) if later and later[0].action == Verb.CREATED else None

    def _is_recreation(self, action: Action) -> bool:
        """Whether a write created a variable again, and both contents are known."""
        if action.action != Verb.CREATED:
            return False
        writes = self._outage.actions("variables", action.key)
        deletions = [each for each in writes[: writes.index(action)][-1:] if each.action == Verb.DELETED]
        contents = [*(each.before for each in deletions), action.after]
        return bool(deletions) and None not in map(self._variables.items, contents)

    # -- what a write did

    def _unknown_write(self, action: Action, read: Read) -> list[SuspectChange]:
        """Return a write whose effect on the items is unknown, for example because it precedes the first snapshot."""
        outage = self._outage
        rank = Rank.UNUSUAL if action.action == Verb.DELETED else Rank.ROUTINE
        suspect = SuspectChange(action, rank, [self._link_sentence(action, read)])
        # It may have removed an item, which only the processes that started after it can miss.
        affected = (each for each in (self._failure, *outage.failures) if not outage.has_survived(action, each))
        failure = next(affected, self._failure)
        is_suspect = outage.may_explain(action, (read.group, read.task), failure, is_routine=rank == Rank.ROUTINE)
        return [suspect] if is_suspect else []

    def _removed_items(self, action: Action, read: Read, removed: Collection[str]) -> list[SuspectChange]:
        """Return a write that removed items which the job needs and still lacks, and the end of a workaround."""
        outage, failure = self._outage, self._failure
        lacking = sorted(item for item in removed if read.uses(item) and item not in self._items_now(action))
        removals = {item: Removal(outage, action, read, self._messages, item) for item in lacking}
        needed = [item for item in lacking if removals[item].may_be_cause]
        triggers = list(filter(None, (removals[item].end_of_workaround() for item in needed)))
        # Only a process that starts after the removal can miss the item.
        is_unaffected = all(outage.has_survived(action, each) for each in outage.failures or [failure])
        if not needed or is_unaffected or not (outage.has_worked or triggers):
            return []
        variable = f"variable {key_text(action.key)}"
        names = joined([f'"{item}"' for item in needed], "and")
        items = f"the item {names}" if len(needed) == 1 else f"the items {names}"
        cause = SuspectChange(action, Rank.FITS, [f"Job {outage.name} reads {items} of {variable}."])
        if action.action == Verb.DELETED:
            cause.links.append(f"The variable was created again without {items}.")
        cause = cause.because(f"{variable} no longer has {items}")
        if outage.precedes(action, failure):
            return [cause, *triggers]
        if outage.series.has_log or not outage.precedes(replace(action, time=None), failure):
            return [cause.at_best(Rank.LATE)]
        cause.links.append("The time is that of the variable's last write. The removal may have come before it.")
        return [cause._replace(has_exact_time=False), *triggers]

    def _changed_values(self, action: Action, read: Read, was: Items, new: Items) -> list[SuspectChange]:
        """Return a write that changed values which the job reads, and the end of a workaround."""
        now = self._items_now(action)
        # An item that has its old value again can't be why the job still fails.
        items = {name for name in {*was, *new} if was.get(name) not in (new.get(name), now.get(name))}
        items = {name for name in items if read.uses(name) and (name in new or name in now)}
        if not items:
            return []
        suspect = SuspectChange(action, Rank.UNUSUAL, [self._link_sentence(action, read)])
        if action.action == Verb.DELETED:
            suspect.links.append("The variable was created again with other values.")
        writes = self._outage.actions("variables", action.key)
        if any(self._changed_items(each) >= items for each in writes if each.latest_index < action.latest_index):
            links = [*suspect.links, "The same items were changed before."]
            suspect = SuspectChange(action, Rank.ROUTINE, links)
        for item in sorted(items):
            # Most changes of a value are harmless, so only an earlier outage shows that a version was a workaround.
            loss = Removal(self._outage, action, read, self._messages, item)
            if loss.was_followed_by_outage and loss.is_cause and (trigger := loss.end_of_workaround()):
                return [suspect, trigger]
        return self._if_untested(suspect, read)

    def _changed_items(self, action: Action) -> set[str]:
        was, new = self._variables.items(action.before), self._variables.items(action.after)
        return set() if was is None or new is None else {name for name, _ in was.items() ^ new.items()}

    def _deletion_suspects(self, deletion: Action, read: Read) -> list[SuspectChange]:
        """Return the deletion of a variable that is back, if the job has not recovered from waiting for it."""
        outage = self._outage
        if outage.now.works is not False or not outage.failures or outage.failures[-1].fault != Kind.TEMPLATE:
            return []
        links = [self._link_sentence(deletion, read), "The variable has been created again since."]
        step = NextStep(
            f"The variable is back. Check the current status of job {outage.name}:", outage.command("status")
        )
        return self._if_untested(SuspectChange(deletion, Rank.UNUSUAL, links, step=step), read)
