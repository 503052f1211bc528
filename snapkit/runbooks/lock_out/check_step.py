"""The step of the runbook lost-token that checks a lock-out."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from snapkit._internal.display.text import counted, listed
from snapkit._internal.parameters import as_list
from snapkit.analysis.access.rotation import rotate_key_command
from snapkit.analysis.health.cluster_health import ClusterHealth
from snapkit.client.polling import poll
from snapkit.restore.planning.preflight_inputs import oldest_release, region_servers, release
from snapkit.runbooks.backups import ListedBackup
from snapkit.runbooks.live_tokens import live_tokens
from snapkit.runbooks.lock_out import check_details, differences, jobs, leftovers, root_keys
from snapkit.runbooks.lock_out.check_details import ListedDifference, Part
from snapkit.runbooks.lock_out.situation import Situation
from snapkit.runbooks.lock_out.steps import CHECK_LOCK_OUT, LOCK_OUT, MAX_NAMES, SET_BASELINE, LockOutSteps
from snapkit.runbooks.lock_out.work_files import LockOutRecord, evidence_files
from snapkit.runbooks.runbook import TLS_VARIABLES, step
from snapkit.runbooks.tokens import Token
from snapkit.runbooks.verdict import Code, Detail, Table, Verdict
from snapkit.snapshot import open_snapshot

SAVE_BACKUP = "Save a new backup, because a restore of an older one brings deleted tokens back."
FOLLOWER_LAG = 3.0  # seconds for which a follower may still accept a deleted token
REENCRYPTION_WAIT = 3.0  # seconds, which are enough for 300 variables
_INHERITED_VARIABLES = (*TLS_VARIABLES.values(), "NOMAD_CAPATH")  # The command is shown, so none may hold a secret.
_REOPEN_API = "Open the API to others again."
_NO_NEW_SECRETS = "Do NOT store new secrets yet."
_NEW_SECRETS = "You may store new secrets now."
_UNSEEN = Table(
    "What this check can't see",
    ("It does not know",),
    [
        ("whether somebody read your new token as it was created",),
        ("whether somebody has a shell on a host, a node's secret, or an old root key",),
        ("who has access to your identity provider, backups, Consul or Vault",),
        ("changes of variables, payloads of dispatched jobs, and the contents of images and artifacts",),
    ],
    collapsed=True,
)


class CheckStep(LockOutSteps):
    """The part of `LostToken` that finds what is left after the lock-out."""

    _checked: Sequence[tuple[str, str]] = ()  # the subjects of the latest check with their states, for the summary
    _may_store_secrets = False  # according to that check

    @step(CHECK_LOCK_OUT, after=LOCK_OUT)
    def check_lock_out(self, baseline: str | os.PathLike[str] = "", accepted: str | Sequence[str] = ()) -> Verdict:
        """List what could still receive or read a new secret, and the jobs that have gone down. This only reads.

        Args:
            baseline: A backup from before the leak. Default: the run's parameter.
            accepted: The differences from it that somebody has accounted for, such as `jobs/shop/web@502`.
        """
        self._checked = ()
        if not self._needs_lock_out:
            return self.ok("There is no lock-out to check.")
        backup = self._baseline(baseline)
        poll(lambda: root_keys.is_reencrypting(self.client), min(REENCRYPTION_WAIT, self.timeout))
        with self._situation(backup, accepted) as situation:
            compared = self._compare(situation, backup)
            if situation.record is not None:
                return self._check(situation, situation.record, compared)
        text = f"No lock-out is known to have finished since the leak. {_NO_NEW_SECRETS}"
        return self.ok(text, *compared.details, _UNSEEN, warn=True, outcome=_NO_NEW_SECRETS, todo=compared.tasks)

    @contextmanager
    def _situation(self, backup: ListedBackup | None, accepted: str | Sequence[str]) -> Iterator[Situation]:
        """Open the baseline, the evidence and the current state."""
        record = self._finished_lock_out() if self.verdicts[LOCK_OUT].status == "ok" else None
        files = evidence_files(self.work)
        if backup is not None:
            is_evidence = Path(backup.source).resolve() in map(Path.resolve, files)
            if is_evidence or (record and (backup.index or 0) >= record.index):
                self.fail("The baseline was saved during or after the lock-out.", SET_BASELINE)
        mask_key = "sample" if self.practice and not self.backup else None
        with ExitStack() as stack:
            live = stack.enter_context(self.client.snapshot(key=mask_key))
            clean = stack.enter_context(self.open_backup(backup)) if backup else None
            opened = [stack.enter_context(open_snapshot(file, key=mask_key)) for file in files]
            saved = [state for state in opened if state.meta.cluster_id == live.meta.cluster_id]
            leaked = self._leaked.accessor if self._leaked else ""
            yield Situation(clean, saved, live, record, set(as_list(accepted)), leaked)

    def _compare(self, situation: Situation, backup: ListedBackup | None) -> Part:
        if backup is None:
            return check_details.differences_part([], (), None)
        found = differences.differences(situation)
        authorships = differences.authorships(situation, found)
        rows = []
        for each in found:
            how_to_undo = differences.how_to_undo(each, situation, backup.name)
            rows.append(ListedDifference(each, authorships[each.id], how_to_undo))
        self._saw(check_details.observations(rows))
        return check_details.differences_part(rows, situation.accepted, backup.name)

    def _check(self, situation: Situation, record: LockOutRecord, compared: Part) -> Verdict:
        """Return the verdict on a lock-out that has finished."""
        rejected, without_token = self._test_access(situation, record)
        keys, reencryption = _check_keys(situation, record)
        health = ClusterHealth(situation.live)
        old = leftovers.old_allocations(self.client, record.index, jobs.restart_obstacles(health))
        _, servers = region_servers(self.client)
        is_next = not keys.tasks and not compared.tasks
        allocations = check_details.allocations_part(old, release(oldest_release(servers)), is_next=is_next)
        running = _check_jobs(situation, health)

        self._may_store_secrets = not (keys.tasks or compared.tasks or allocations.tasks)
        secrets = _NEW_SECRETS if self._may_store_secrets else _NO_NEW_SECRETS
        self._checked = [
            ("Old tokens", f"{rejected} {without_token}"),
            ("Root keys", f"{keys.state} {reencryption.state}".strip()),
            ("Differences", compared.state),
            ("Jobs", f"{running.state} {allocations.state}"),
        ]
        parts = (keys, running, compared, allocations, reencryption)
        todo = [task for part in parts for task in part.tasks]
        details: list[Detail] = []
        if any(part.has_commands for part in parts):
            details += ["For the commands below, prepare a shell:", self._shell_setup()]
        details += [detail for part in parts for detail in part.details]
        others = [token for token in live_tokens(self.client) if token.AccessorID not in record.new_tokens]
        details += [check_details.newer_tokens_table(others, record.index), _UNSEEN]
        text = f"{secrets} {rejected} {without_token}"
        if todo:
            return self.ok(text, *details, warn=True, outcome=secrets, todo=todo)
        follow_ups = [*self._rotation_tasks, SAVE_BACKUP, _REOPEN_API]
        passed = Table("What has passed", ("Subject", "State"), self._checked[1:])
        return self.ok(text, passed, *details, outcome=secrets, todo=follow_ups)

    def _test_access(self, situation: Situation, record: LockOutRecord) -> tuple[str, str]:
        """Try the old tokens, and requests without one. Return a sentence on each, or fail if an old token works."""
        tokens: set[Token] = set()
        for state in (situation.live, situation.baseline, *situation.saved):
            if state is not None:
                tokens |= leftovers.old_tokens(state, record.index)
        working = self.wait_until_empty(lambda: leftovers.accepted_tokens(self.client, tokens), FOLLOWER_LAG)
        if working:
            names = listed(sorted(map(str, working)), MAX_NAMES)
            message = f"The cluster accepts {counted(len(working), 'old token')}: {names}. {_NO_NEW_SECRETS}"
            self.fail(message, "Run all cells, and start the lock-out again.")
        lists = ", ".join(leftovers.anonymous_lists(self.client)) or "no job, variable, node or namespace"
        return f"The cluster rejects all old tokens ({len(tokens):,} tried).", f"Without a token, one can list {lists}."

    def _shell_setup(self) -> Code:
        """Return the command that gives a new shell this run's address, certificates and token."""
        environment = {} if self.practice else os.environ
        inherited = {name: environment[name] for name in _INHERITED_VARIABLES if environment.get(name)}
        variables = {"NOMAD_ADDR": self.client.address, **inherited, **self._tls}
        words = [f"{name}={shlex.quote(value)}" for name, value in variables.items()]
        if self._token_file.exists():
            words.append(f'NOMAD_TOKEN="$(cat {shlex.quote(str(self._token_file))})"')
        return Code(f"export {' '.join(words)}")


def _check_keys(situation: Situation, record: LockOutRecord) -> tuple[Part, Part]:
    """Return the parts on new secrets and on old variables."""
    if not record.can_rotate_key:
        return Part("They were not checked, because this server can't rotate a root key."), Part("")
    keys = root_keys.old_keys(situation.live, record.index)
    rotate = rotate_key_command(situation.live)
    if keys.active:  # The rotation that replaces this key also re-encrypts the variables.
        return check_details.keys_part(keys, rotate), Part("")
    reencryption = check_details.reencryption_part(keys, rotate, f"root_keys/old@{record.index}", situation.accepted)
    return check_details.keys_part(keys, rotate), reencryption


def _check_jobs(situation: Situation, health: ClusterHealth) -> Part:
    if not situation.evidence:
        return Part("Which jobs ran at the lock-out is unknown, because the work directory has no evidence.")
    ran = jobs.jobs_that_ran(situation.evidence)
    return check_details.health_part(len(ran), jobs.down_jobs(ran, health), situation.accepted)
