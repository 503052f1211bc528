"""The steps that lock out somebody who may have every secret of a cluster. `rotation_list.py` adds their objects.

Tokens can't be replaced one by one, because each management token reads the secrets of all others, including new ones.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from snapkit.analysis.access.rotation import rotate_key_command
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
    """A step of the lock-out, or the rotation of one kind of secret."""

    title: str
    text: str
    command: str = ""  # ready to paste
    forms: Sequence[str] = ()  # commands for objects that a person chooses. A shell rejects an unset placeholder
    rows: Sequence[RotationRow] = ()  # its objects
    stops_jobs: bool = False  # whether the intruder's jobs are stopped in this step


def _switch_token(name: str) -> str:
    """Return the command that creates a management token, and uses it.

    It appends to the file, so that a second attempt can't destroy the only token. Nomad 1.4 has no `-json` here.
    """
    return (
        f"(umask 077 && nomad acl token create -type=management -name={name} >>{TOKEN_FILE})"
        f" && export NOMAD_TOKEN=$(awk '/^Secret ID/ {{print $4}}' {TOKEN_FILE} | tail -n 1)"
    )


#: It asks the cluster which token to keep, so it can't delete the one in use. Management tokens are deleted first.
#: It needs the evidence, because a pasted block goes on after a failed save.
_DELETE_OTHER_TOKENS = (
    "ls evidence-*.snap >/dev/null"
    " && me=$(nomad acl token self | awk '/^Accessor ID/ {print $4}' | grep .)"
    " && nomad acl token list -t '{{range .}}{{println .Type .AccessorID}}{{end}}' | sort -r"
    " | awk -v me=\"$me\" 'NF && $2 != me {print $2}' | xargs -r -n 1 nomad acl token delete"
)
_STOP_JOB = 'nomad job stop -detach -namespace="${NAMESPACE:?}" "${JOB:?}"'
_REVERT_OBJECT = 'snapkit recover "${BASELINE:?}" "${OBJECT:?}" --overwrite'

_ANNOUNCE = RotationStep(
    "All automation stops: tell its owners",
    "CI, autoscalers and all users lose access until they get new tokens. Close the API to everybody but you, because "
    "an attacker who polls it can read each new token. If this lists several regions, stop here: in a federated "
    "cluster, the steps also delete the replication token and all global tokens.",
    "nomad server members",
)
_SAVE_EVIDENCE = RotationStep(
    "Save the evidence",
    "The next steps destroy traces, and the deletion of all tokens needs this file. Run all of them in one shell.",
    '(umask 077 && nomad operator snapshot save "evidence-$(date +%Y%m%d-%H%M%S).snap")',
)
_SWITCH = RotationStep(
    "Switch to a new management token",
    f"This saves it in `{TOKEN_FILE}`. Go on only if it works.",
    _switch_token("incident-1"),
)
_SWEEP = RotationStep(
    "Delete all other tokens",
    "The list comes from the live cluster, so it includes tokens that no snapshot has.",
    _DELETE_OTHER_TOKENS,
)
_CLOSE = RotationStep(
    "Close what needs no token",
    "Decide on each object: keep it, revert it, or delete it. Take `snapshot-save` from every job, because a snapshot "
    "has your new token. `BASELINE` is a snapshot that you know to be clean, and `OBJECT` a path such as "
    "`acl_policies/NAME`. `KIND` is `policy`, `role`, `auth-method` or `binding-rule`; roles and rules go by ID.",
    forms=(_REVERT_OBJECT, 'nomad acl "${KIND:?}" delete "${NAME:?}"', _STOP_JOB),
    stops_jobs=True,
)
_SWEEP_AGAIN = RotationStep(
    "Delete all tokens again",
    "Until now, your token could be read, and logins could create others. The list must end up with only "
    f"`incident-2`, the last token in `{TOKEN_FILE}`. Otherwise, go back one step.",
    f"{_switch_token('incident-2')} && {_DELETE_OTHER_TOKENS} && nomad acl token list",
)
_END_IDENTITIES = RotationStep(
    "End the copied workload identities",
    "A copy works until its allocation ends, even after a new root key and a restart in place. So reschedule each "
    "running job, once its deployment has ended. For a sysbatch job, or before Nomad 1.5.4, use `nomad alloc stop`.",
    forms=('nomad job restart -yes -on-error=fail -reschedule -namespace="${NAMESPACE:?}" "${JOB:?}"',),
)
_RECOVER_TOKENS = RotationStep(
    "Recover the tokens that are needed",
    "`TOKEN` is a name or an accessor ID. The token gets the rights of the baseline, and a new secret for its owner. "
    "Run it once for each. Leave out the leaked token, those of people who have left, and those from a login.",
    forms=('snapkit recover "${BASELINE:?}" "acl_tokens/${TOKEN:?}" --reveal',),
)
_ENABLE_ACLS = RotationStep(
    "Restrict access to the API, and enable ACLs",
    "All automation stops until it has tokens. Without ACLs, anybody who reaches the API can run jobs, and read the "
    "new secrets too.",
)
_STOP_JOBS = RotationStep(
    "Stop or revert the jobs that nobody knows",
    "`BASELINE` is a snapshot that you know to be clean, and `OBJECT` a path such as `jobs/NAMESPACE/JOB`.",
    forms=(_REVERT_OBJECT, _STOP_JOB),
    stops_jobs=True,
)


def lock_out_steps(rows: Sequence[RotationRow], last: Snapshot | None, *, has_acls: bool) -> list[RotationStep]:
    """Return the steps in order. `rows` are the tokens, the other ACL objects and the root keys."""
    tokens = [row for row in rows if row.kind == "token"]
    keys = [row for row in rows if row.kind == "root key"]
    others = [row for row in rows if row.kind not in ("token", "root key")]
    end_identities = _END_IDENTITIES._replace(command="" if last is None else rotate_key_command(last), rows=keys)
    if not has_acls:
        return [_ENABLE_ACLS, _SAVE_EVIDENCE, _STOP_JOBS._replace(rows=[*tokens, *others]), end_identities]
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
