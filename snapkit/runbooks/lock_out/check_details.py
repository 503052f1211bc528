"""The tables and commands below the verdict of the lock-out's check."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence

from snapkit.investigate.triage.net_differences import NetDifference
from snapkit.runbooks.backups import ListedBackup
from snapkit.runbooks.lock_out.leftovers import OldAllocations
from snapkit.runbooks.lock_out.procedure import ListedToken, created_at
from snapkit.runbooks.lock_out.way_back import DeletedObject
from snapkit.runbooks.verdict import Code, Detail, Table


def difference_details(differences: Sequence[NetDifference], accepted: Sequence[str]) -> Iterator[Detail]:
    """There is no line to paste into `accepted`, because a ready list gets accepted unread."""
    columns = ("Difference", "Reason")
    unsettled = [each for each in differences if each.id not in accepted]
    yield Table("Not accounted for", columns, [(each.id, each.reason) for each in unsettled], always_open=True)
    if any(each.table == "nodes" for each in unsettled):
        yield (
            "Cut an unknown node off outside Nomad, and then purge it. An ineligible node still gets secrets, and a "
            "purged one registers again."
        )
    if unsettled:
        yield "If you know who made a change and why, add its first column to `accepted`, and run all cells again."
    settled = [(each.id, each.reason) for each in differences if each.id in accepted]
    yield Table("Accepted", columns, settled, collapsed=True)


def way_back_details(deleted: Sequence[DeletedObject], baseline: ListedBackup) -> Iterator[Detail]:
    rows = []
    for each in deleted:
        words = ["snapkit", "recover", baseline.name, each.path]
        if each.path.startswith("acl_tokens/"):
            words.append("--reveal")
        how = f"not before {each.waits_for}" if each.waits_for else f"`{shlex.join(words)}`"
        rows.append((each.label, each.grant, how))
    title = "The way back, with new secrets. Begin with the token for backups, and leave out what nobody needs"
    yield Table(title, ("Deleted", "In the baseline", "Command"), rows)
    yield "What the baseline lacks gets no command. The summary's timeline has all that was deleted."


def allocations_table(old: Sequence[OldAllocations]) -> Table:
    rows = [(each.name, each.type, len(each.running) + len(each.ending), each.next_step) for each in old]
    title = "Jobs with old allocations, whose identities may have been copied"
    return Table(title, ("Job", "Type", "Allocations", "Next step"), rows)


def reschedule_details(
    old: Sequence[OldAllocations], deleted: Sequence[DeletedObject], release: tuple[int, ...]
) -> Iterator[Detail]:
    without_variables = {job.name for each in deleted for job in each.needed_by if job.can_reschedule}
    commands = []
    for job in sorted(old, key=lambda job: job.name in without_variables):
        commands += job.commands(release, can_start=job.name not in without_variables)
    if commands:
        yield "These commands replace the allocations. First let deployments end, and copy local files that you need:"
        yield Code.chain(*commands)
    if without_variables:
        names = ", ".join(sorted(without_variables))
        yield f"Then run this cell again at once, and bring back the policies that give variables to {names}."


def newer_tokens_table(tokens: Sequence[ListedToken], index: int) -> Table:
    newer = [token for token in tokens if token["CreateIndex"] > index]
    rows = [(token["Name"], token["AccessorID"][:8], token["Type"], created_at(token)) for token in newer]
    title = "Tokens created since the lock-out. If nobody knows one of them, start again"
    return Table(title, ("Name", "Accessor", "Type", "Created (UTC)"), rows)
