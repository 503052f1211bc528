"""The parts of the lock-out's check, each with its tasks, tables and commands."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from snapkit._internal.display.text import counted, listed
from snapkit._internal.manual import manual_page
from snapkit._internal.model.acl import Token
from snapkit.investigate.triage.leak_review.baseline_differences import NetDifference
from snapkit.investigate.triage.leak_review.replace_allocations import JobToReplace, replace_commands
from snapkit.restore.messages import nomad_command
from snapkit.runbooks.steps.lost_token.differences import Authorship
from snapkit.runbooks.steps.lost_token.down_jobs import DownJob
from snapkit.runbooks.steps.lost_token.lock_out_step import CHECK_LOCK_OUT, MAX_NAMES, SET_BASELINE
from snapkit.runbooks.steps.lost_token.lock_out_writes import created_at
from snapkit.runbooks.steps.lost_token.old_root_keys import OldKeys
from snapkit.runbooks.steps.lost_token.remaining_access import OldAllocations
from snapkit.runbooks.steps.lost_token.removed_objects import AclObject
from snapkit.runbooks.steps.lost_token.work_files import LockOutRecord
from snapkit.runbooks.verdict import Code, Detail, Table

MAX_CLIENT_TOKENS = 20  # Each login creates one.
AFTER_THE_LOCK_OUT = manual_page("lock-out.md#after-the-lock-out")
REPLACE_NODES = f"Upgrade the servers, or give each old node a new secret: see {AFTER_THE_LOCK_OUT}."
_PUBLIC_KEYS = (
    "The new root key signs the identities of the new allocations. If Vault or a cloud provider has a copy of Nomad's "
    "public keys, update that copy first."
)


class Part(NamedTuple):
    """One question of the check. It has passed if it has no task."""

    state: str  # for the summary
    tasks: Sequence[str] = ()
    details: Sequence[Detail] = ()
    has_commands: bool = False


class ListedDifference(NamedTuple):
    difference: NetDifference
    authorship: Authorship
    how_to_undo: str


def keys_part(keys: OldKeys, rotate_command: str) -> Part:
    """Check that no root key from before the lock-out encrypts new secrets."""
    if keys.unknown and not keys.will_encrypt:
        state = f"The state of {counted(len(keys.unknown), 'root key')} from before the lock-out is unknown."
        task = "Check that no root key from before the lock-out is active or prepublished."
        command = Code(nomad_command("operator root keyring list"))
        return Part(state, [task], [f"{state} Run:", command], has_commands=True)
    if not keys.will_encrypt:
        return Part("No key from before the lock-out is active or prepublished.")
    commands = [nomad_command("operator root keyring remove", key_id) for key_id in keys.prepublished]
    sentences = [f"Nomad will activate the root key {key_id[:8]}." for key_id in keys.prepublished]
    details: list[Detail] = []
    if keys.active:
        commands.append(rotate_command)
        sentences.append(f"The root key {keys.active[0][:8]} is active.")
        details.append("Afterwards, change each secret that you have stored since the lock-out.")
    state = " ".join([*sentences, "A backup from before the lock-out can have such a key."])
    task = "Replace the root keys from before the lock-out."
    return Part(state, [task], [f"{state} Run:", Code.chain(*commands), *details], has_commands=True)


def reencryption_part(keys: OldKeys, rotate_command: str, accept_id: str, accepted: Collection[str]) -> Part:
    """Check that Nomad has re-encrypted the variables with a newer root key."""
    if not keys.variables:
        return Part("")
    state = f"Nomad has NOT re-encrypted {counted(len(keys.variables), 'variable')} with a new root key."
    if accept_id in accepted:
        return Part(f"{state} You have accepted that.")
    advice = "Nomad re-encrypts at most 100 a second. If the number does not fall, see the leader's log, and run:"
    if keys.empty_variables:
        advice = (
            f"Nomad stops at a variable without items, such as a lock: {listed(keys.empty_variables, MAX_NAMES)}. "
            "When no process holds its lock, remove it with `nomad var purge`, and run:"
        )
    details: list[Detail] = [
        f"{state} A leaked backup's keys can read them until they are stored again. {advice}",
        Code(rotate_command),
        f"To go on without that, add `{accept_id}` to `accepted`, and run all cells again.",
    ]
    return Part(state, ["Finish the re-encryption of the variables."], details, has_commands=True)


def differences_part(rows: Sequence[ListedDifference], accepted: Collection[str], baseline_name: str | None) -> Part:
    """Check the differences. There is no line to paste into `accepted`, because a ready list gets accepted unread."""
    if baseline_name is None:
        return Part("They are unknown without a baseline.", [SET_BASELINE])
    ordered = sorted(rows, key=lambda row: not row.authorship.is_by_leaked_token)
    unsettled = [row for row in ordered if row.difference.id not in accepted]
    settled = [row for row in ordered if row.difference.id in accepted]
    columns = ("Difference", "Reason", "By", "When (UTC)")
    accepted_table = Table("Accepted", columns, list(map(_difference_cells, settled)), collapsed=True)
    if not unsettled:
        state = "No difference from the baseline was found."
        if settled:
            state = f"You have accepted each difference from the baseline ({len(settled):,})."
        return Part(state, (), [accepted_table])
    undo_title = "How to undo a difference. With a clean baseline, recover's warning about the lock-out does not apply"
    undo_rows = [(f"`{row.difference.id}`", row.how_to_undo) for row in unsettled]
    details: list[Detail] = [
        Table("Not accounted for", columns, list(map(_difference_cells, unsettled)), always_open=True),
        "If you know who made a change and why, add its first column to `accepted`. Undo each of the others. Then run "
        "all cells again. For a binding rule, the first 8 characters of its ID are enough. Nomad records the author "
        "only for jobs.",
        Table(undo_title, ("Difference", "To undo it"), undo_rows, collapsed=True),
        accepted_table,
    ]
    count = counted(len(unsettled), "difference")
    task = f"Revert, remove or accept {count} from `{baseline_name}`."
    return Part(f"You have not settled {count} from the baseline.", [task], details, has_commands=True)


def _difference_cells(row: ListedDifference) -> tuple[str, ...]:
    return row.difference.id, row.difference.reason, row.authorship.by, row.authorship.when


def observations(rows: Sequence[ListedDifference]) -> Mapping[str, str]:
    """Return the differences for the timeline, which keeps them after they are undone."""
    texts = {}
    for difference, authorship, _ in rows:
        author = f"Author: {authorship.by}. Time: {authorship.when}."
        texts[difference.id] = f"`{difference.id}` differs from the baseline: {difference.reason}. {author}"
    return texts


def allocations_part(old: Sequence[OldAllocations], index: int, *, is_next: bool) -> Part:
    """Check the allocations from before an index. Unless this is next, a new one could start on a planted node."""
    if not old:
        return Part("No allocation from before the lock-out runs.")
    tasks = []
    if jobs := [each.name for each in old if each.can_reschedule]:
        verb = "Reschedule" if is_next else "Then reschedule"
        tasks.append(f"{verb} {counted(len(jobs), 'job')} with old allocations: {listed(jobs, MAX_NAMES)}.")
    for each in old:
        if each.is_blocked:
            tasks.append(f"Repair or stop the job {each.name}, which would not start again: {each.obstacle}.")
    if jobs := [each.name for each in old if each.needs_waiting]:
        tasks.append(f"Wait for the end of the old allocations of {listed(jobs, MAX_NAMES)}.")
    if jobs := [each.name for each in old if each.unknown]:
        tasks.append(f"Check the allocations of {listed(jobs, MAX_NAMES)}, for which Nomad's response is incomplete.")
    rows = [(each.name, each.type, each.total, each.next_step) for each in old]
    title = "Jobs with old allocations, whose identities may have been copied"
    details: list[Detail] = [Table(title, ("Job", "Type", "Allocations", "Next step"), rows, collapsed=not is_next)]
    to_replace = [JobToReplace(each.namespace, each.job, index, each.serving) for each in old if each.can_reschedule]
    has_commands = is_next and bool(to_replace)
    if has_commands:
        details += [
            _PUBLIC_KEYS,
            "First copy the local files that you need. If a deployment is running, let it end, and run all cells "
            "again. This block replaces the old allocations one at a time. After an interruption, paste it again:",
            Code(replace_commands(to_replace)),
        ]
    are = "are" if all(each.running or each.ending for each in old) else "may be"
    state = f"Allocations from before the lock-out {are} left in {counted(len(old), 'job')}."
    return Part(state, tasks, details, has_commands=has_commands)


def health_part(ran: int, down: Sequence[DownJob], accepted: Collection[str]) -> Part:
    """Check that the jobs that ran at the lock-out still do."""
    if not down:
        return Part(f"No job that ran at the lock-out, and should still run, is down ({ran:,} checked).")
    state = f"Down since the lock-out: {listed([job.name for job in down], MAX_NAMES)}."
    unaccepted = [job for job in down if job.id not in accepted]
    if not unaccepted:
        return Part(f"{state} You have accepted that.")
    names = listed([job.name for job in unaccepted], MAX_NAMES)
    task = f"Repair, stop or accept {counted(len(unaccepted), 'job')} that ran at the lock-out, and went down: {names}."
    rows = [(job.id, job.reason) for job in unaccepted]
    details: list[Detail] = [
        Table("Jobs that are down", ("Job", "Reason"), rows, always_open=True),
        "A job that calls Nomad's API may need its full policy, which the next step brings back. To leave a job down, "
        "stop it, or add its first column to `accepted`. Then run all cells again.",
    ]
    return Part(state, [task], details)


def nodes_part(names: Sequence[str], accept_id: str, accepted: Collection[str]) -> Part:
    """Check the nodes that have kept their secrets."""
    if not names:
        return Part("")
    state = (
        "A server runs Nomad 1.5.0 to 1.8.0, where a node's secret gives control of the cluster through the API. "
        f"The secret of {counted(len(names), 'node')} is from before the lock-out: {listed(names, MAX_NAMES)}."
    )
    if accept_id in accepted:
        return Part(f"{state} You have accepted that.")
    task = (
        f"{REPLACE_NODES} If no stranger can reach the API, you can add `{accept_id}` to `accepted` instead, "
        "and run all cells again."
    )
    return Part(state, [task], [state])


def newer_tokens_part(newer: Sequence[AclObject], record: LockOutRecord) -> Part:
    """Name the tokens that others have written since the lock-out. Its task is only a follow-up."""
    if not newer:
        return Part("")
    management = [f"{each.name} ({each.grant})" for each in newer if each.token.is_management]
    clients = [f"{each.name} ({each.grant})" for each in newer if not each.token.is_management]
    names = listed([*management, *clients], len(management) + MAX_CLIENT_TOKENS)
    count = counted(len(newer), "token")
    state = f"Since the lock-out, somebody other than this runbook has created or changed {count}: {names}."
    task = (
        f'Find out who has created or changed {count} since the lock-out. The step "{CHECK_LOCK_OUT}" has the list. '
        "If nobody knows, there is a NEW leak: lock out again."
    )
    return Part(state, [task], [newer_tokens_table([each.token for each in newer], record.index)])


def newer_tokens_table(tokens: Sequence[Token], index: int) -> Table:
    newer = [token for token in tokens if token.CreateIndex > index or not token.CreateIndex]
    rows = [(token.Name, token.AccessorID[:8], token.Type, created_at(token) or "unknown") for token in newer]
    title = "Tokens created since the lock-out, or changed, other than by this runbook. An unknown one shows a NEW leak"
    return Table(title, ("Name", "Accessor", "Type", "Created (UTC)"), rows)
