"""The lock-out as rows of `rotation_list()`, for scripts that run its commands. People use the runbook lost-token.

Tokens can't be replaced one by one, because each management token reads the secrets of all others, including new ones.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import NamedTuple

from snapkit.analysis.access.rotation import delete_command, remove_prepublished_command, rotate_key_command
from snapkit.investigate.triage.leak_review.replace_allocations import replace_commands
from snapkit.snapshot import Snapshot

TOKEN_FILE = "incident-token.txt"


class RotationRow(NamedTuple):
    """A row of `rotation_list()`."""

    step: str
    kind: str
    name: str
    what: str
    when: str
    why: str
    how: str  # the instruction with its commands, which can have placeholders
    instruction: str  # `how` without the commands
    command: str  # with its arguments. Empty if there is none
    label: str  # `name` without the ID


class RotationStep(NamedTuple):
    """A step of the lock-out."""

    title: str
    text: str
    command: str = ""  # ready to paste
    forms: Sequence[str] = ()  # commands for objects that a person chooses. A shell rejects an unset placeholder
    rows: Sequence[RotationRow] = ()  # its objects
    next_command: str = ""  # follows `command`. Scripts run that one without a shell, so it can't have both


def _switch_token(name: str) -> str:
    """Return the command that creates a management token, and uses it.

    It appends to the file, so that a second attempt can't destroy the only token. Nomad 1.4 has no `-json` here.
    """
    return (
        f"(umask 077 && nomad acl token create -type=management -name={name} >>{TOKEN_FILE})"
        f" && export NOMAD_TOKEN=$(awk '/^Secret ID/ {{print $4}}' {TOKEN_FILE} | tail -n 1)"
    )


def _after_evidence(command: str) -> str:
    """Return a command that runs only in the shell that has saved the evidence.

    A script that starts a process for each command can't receive a new token, and so must keep its own.
    """
    skipped = "Skipped a step of the lock-out: this shell has not saved the evidence. Unlisted tokens still work."
    return f'if [ "${{snapkit_lock_out-}}" = $$ ]; then {command}; else echo {shlex.quote(skipped)} >&2; fi'


def unless_in_use(accessor: str) -> str:
    """Return the command that deletes a token, unless the shell uses it.

    Scripts select deletions by their first words. So it begins with one that only asks for help, and succeeds.
    Without a shell, nothing can tell which token is in use, so the command must fail. That is why `-h>` has no space:
    Nomad then gets an unknown option.
    """
    skipped = shlex.quote(f"Skipped the token {accessor}: it is in use, and still works.")
    is_in_use = f'[ "$me" = {shlex.quote(accessor)} ]'
    guarded = f"{_FIND_OWN_TOKEN} && if {is_in_use}; then echo {skipped} >&2; else {delete_command(accessor)}; fi"
    return f"nomad acl token delete -h>/dev/null 2>&1 && {guarded}"


_FIND_OWN_TOKEN = "me=$(nomad acl token self | awk '/^Accessor ID/ {print $4}' | grep .)"
#: It asks the cluster which token to keep, so it can't delete the one in use. Management tokens are deleted first.
_DELETE_OTHER_TOKENS = (
    f"{_FIND_OWN_TOKEN}"
    " && nomad acl token list -t '{{range .}}{{println .Type .AccessorID}}{{end}}' | sort -r"
    " | awk -v me=\"$me\" 'NF && $2 != me {print $2}' | xargs -r -n 1 nomad acl token delete"
)
_STOP_JOB = 'nomad job stop -detach -namespace="${NAMESPACE:?}" "${JOB:?}"'
_REVERT_OBJECT = 'snapkit recover "${BASELINE:?}" "${OBJECT:?}" --overwrite'

_ANNOUNCE = RotationStep(
    "All automation stops: tell its owners",
    "Prefer the runbook lost-token, which performs these steps and checks the result. Logins, CI and backups stop. "
    "Close the API to others: somebody who polls it can read each new token. Also close the servers' RPC port. Keep "
    "both closed afterwards, and restart every agent: assume that everything that these steps don't revoke still "
    "works. If this lists several regions, stop here, because the steps delete the replication token.",
    "nomad server members",
)
_SAVE_EVIDENCE = RotationStep(
    "Save the evidence",
    "The next steps destroy traces. Those that replace all tokens run only in the same shell.",
    'snapkit_lock_out=$(umask 077 && nomad operator snapshot save "evidence-$(date +%Y%m%d-%H%M%S).snap" >&2'
    " && echo $$)",
)
_SWITCH = RotationStep(
    "Switch to a new management token",
    f"This saves it in `{TOKEN_FILE}`. Go on only if it works.",
    _after_evidence(_switch_token("incident-1")),
)
_SWEEP = RotationStep(
    "Delete all other tokens",
    "The list comes from the live cluster, so it includes tokens that no snapshot has.",
    _after_evidence(_DELETE_OTHER_TOKENS),
)
_CLOSE = RotationStep(
    "Close what needs no token",
    "Decide on each object: keep it, revert it, or delete it. Take `snapshot-save` from every job, because a snapshot "
    "has your new token. `BASELINE` is a snapshot that you know to be clean, and `OBJECT` a path such as "
    "`acl_policies/NAME`. `KIND` is `policy`, `role`, `auth-method` or `binding-rule`; roles and rules go by ID.",
    forms=(_REVERT_OBJECT, 'nomad acl "${KIND:?}" delete "${NAME:?}"', _STOP_JOB),
)
_SWEEP_AGAIN = RotationStep(
    "Delete all tokens again",
    f"Until now, your token could be read, and logins could create others. Yours is the last in `{TOKEN_FILE}`.",
    _after_evidence(f"{_switch_token('incident-2')} && {_DELETE_OTHER_TOKENS} && nomad acl token list"),
)
_END_IDENTITIES = RotationStep(
    "End the copied workload identities",
    "Rotate the root key, and remove each prepublished key, which would become active later. A copy of an identity "
    "works until its allocation ends, even after a new root key and a restart in place. So reschedule each service "
    "and system job, once its deployment has ended. Let batch and sysbatch jobs finish: a stop repeats or abandons "
    "their work. If the block is interrupted, run `nomad job eval`, and let the job recover before you repeat it.",
    forms=(replace_commands(),),
)
_RECOVER_TOKENS = RotationStep(
    "Recover the tokens that are needed",
    "`TOKEN` is a name or an accessor ID. The token gets the rights of the baseline, and a new secret for its owner. "
    "Run it once for each. Leave out the leaked token, those of people who have left, and those from a login.",
    forms=('snapkit recover "${BASELINE:?}" "acl_tokens/${TOKEN:?}" --reveal',),
)
_RESTRICT = RotationStep("Restrict access to the API", "Without ACLs, anybody who reaches it can run jobs.")
_ENABLE_ACLS = RotationStep(
    "Enable ACLs, and bootstrap them",
    "All automation stops until it has tokens. Set `NOMAD_TOKEN` to the Secret ID that this prints.",
    forms=("nomad acl bootstrap",),
)
_STOP_JOBS = RotationStep(
    "Stop or revert the jobs that nobody knows",
    "`BASELINE` is a snapshot that you know to be clean, and `OBJECT` a path such as `jobs/NAMESPACE/JOB`.",
    forms=(_REVERT_OBJECT, _STOP_JOB),
)


def lock_out_steps(rows: Sequence[RotationRow], last: Snapshot | None, *, has_acls: bool) -> list[RotationStep]:
    """Return the steps in order. `rows` are the tokens, the other ACL objects and the root keys."""
    tokens = [row for row in rows if row.kind == "token"]
    keys = [row for row in rows if row.kind == "root key"]
    others = [row for row in rows if row.kind not in ("token", "root key")]
    end_identities = _end_identities(keys, last)
    if not has_acls:
        return [_RESTRICT, _SAVE_EVIDENCE, _STOP_JOBS._replace(rows=[*tokens, *others]), _ENABLE_ACLS, end_identities]
    return [
        _ANNOUNCE,
        _SAVE_EVIDENCE,
        _SWITCH,
        _SWEEP._replace(rows=tokens),
        _CLOSE._replace(rows=others),
        _SWEEP_AGAIN,
        end_identities,
        _RECOVER_TOKENS,
    ]


def _end_identities(keys: Sequence[RotationRow], last: Snapshot | None) -> RotationStep:
    """Return the step with the root keys. The first has the rotation, and the second the removal that follows it."""
    if last is None:
        return _END_IDENTITIES
    removal = remove_prepublished_command(last)
    rows = list(keys[:1])
    rows += [key._replace(command=removal) for key in keys[1:2]]
    rows += [key._replace(command="") for key in keys[2:]]
    return _END_IDENTITIES._replace(command=rotate_key_command(last), next_command=removal, rows=rows)
