"""Lists the secrets that the holder of a leaked token could read, and that must therefore be rotated."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from datetime import datetime
from hashlib import sha256
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from snapkit._internal.display.frames import typed_frame
from snapkit._internal.display.text import key_text
from snapkit._internal.parameters import normalize_arguments
from snapkit._internal.schema.codec import MSGSPEC_ERRORS, Buffer, split_map
from snapkit.analysis.access.acl import Acl
from snapkit.analysis.access.holder_permissions import Access
from snapkit.analysis.access.holders import Holder
from snapkit.analysis.records.packed import Key, json_of
from snapkit.archive import Source
from snapkit.archive.io.age_encryption import Identity
from snapkit.errors import SnapshotError
from snapkit.snapshot import Snapshot, enter_snapshot, opens_snapshots

if TYPE_CHECKING:
    import pandas as pd

#: With one of these, a token can run code in a task or read its files, and so gets what the task's identity can read.
_TASK_ACCESS = ("submit-job", "register-job", "alloc-exec", "read-fs", "read-logs")
#: Tables with secrets that only a management token or a snapshot reveals -> the kind, and how to rotate it.
_CLUSTER_SECRETS = {
    "acl_auth_methods": ("auth method", "Rotate the client secret at the identity provider, and update the method."),
    "csi_volumes": ("CSI volume", "Rotate the credentials at the storage provider, and register the volume again."),
}
_ROTATE_VALUE = "Rotate each value where it was issued."
_REPLACE_TOKEN = "Delete all exposed tokens before their owners get new ones"
_ROTATE_KEY = "nomad operator root keyring rotate -full"
_NOW_SINCE = "1.8.3"  # the release that added `-now`, and refuses to rotate a key without it
#: A rotation leaves the key that Nomad has prepared as the next one, which a backup has too. The list comes from the
#: live cluster. `sh -c` makes it one command, which also runs without a shell.
_REMOVE_PREPUBLISHED = (
    "sh -c 'keys=$(nomad operator root keyring list -verbose)"
    ' && echo "$keys" | sed -n "s/ *prepublished.*//p" | xargs -r -n 1 nomad operator root keyring remove\''
)
_HOW = {
    "token": f"{_REPLACE_TOKEN}: nomad acl token delete ACCESSOR",
    "root key": (
        f"First delete the tokens. Then: {_ROTATE_KEY} -now (before {_NOW_SINCE}, omit -now). "
        f"Then remove the prepublished keys, or one becomes active: {_REMOVE_PREPUBLISHED}"
    ),
    "variable": f"{_ROTATE_VALUE} Don't store it until the root key and the nodes' secrets are new.",
    "job": "Rotate the passwords and keys in these fields, if there are any. If the job should run, submit it again.",
    "node": (
        "First save the data of its sticky disks and host volumes: it returns as a new node, without its sticky disks "
        "and dynamic host volumes. Then drain it, stop its agent, purge it, move `DATA_DIR/client` aside, and start "
        "the agent."
    ),
}
NOT_LISTED = (
    "The list omits job files with their variables, the metadata of objects other than jobs, the leader's own token, "
    "and what a job could read on a client's host, in Consul or in Vault."
)
#: Fields in which the same version of a job differs between snapshots and tables. None of them is secret.
_STATUS = ("Status", "Stable", "ModifyIndex")
_BY_MANAGEMENT = "a management token can read it"
_COLUMNS = ("Kind", "Name", "What", "Why", "How")


class Secret(NamedTuple):
    """An object with secrets that a leaked token exposes."""

    kind: str
    name: str
    what: str  # the secret, or the fields that may have one
    why: str
    how: str
    key: tuple[str, ...] = ()  # of a token or a job
    fields: frozenset[str] = frozenset()  # the masked fields of a job
    label: str = ""  # `name` without its ID, if it has one
    instruction: str = ""  # `how` without its command, if it has one
    command: str = ""  # with its arguments


@normalize_arguments
@opens_snapshots
def secrets_to_rotate(
    src: Source | Snapshot,
    token: str | None = None,
    *,
    rights_from: Snapshot | None = None,
    now: datetime | None = None,
    identity: Identity | None = None,
) -> pd.DataFrame:
    """List the secrets that a leaked token could read. No secret is shown.

    A management token, or one that may save snapshots, exposes every secret: a snapshot has all tokens, and since
    Nomad 1.9 the root keys. The list has every masked field of a job. `rotation_list()` has only the probable secrets,
    after the steps of a lock-out. Both omit job files with their variables, the metadata of objects other than jobs,
    the leader's own token, and what a job could read on a client's host, in Consul or in Vault.

    Args:
        src: The state of the cluster, as recent as possible.
        token: The leaked token's accessor ID, a prefix of it, or its name. Default: a management token or a backup.
        rights_from: An earlier snapshot that has the token and its policies, if `src` no longer does.
        now: Tokens that have expired at this time are omitted. Default: the time of `src`.
        identity: The age identity that decrypts `src`.

    Returns:
        Kind (str; token, root key, variable, job, auth method, CSI volume or node), Name (str), What (str; the secret
        or its fields), Why (str), How (str; how to rotate it). Rotate them in the order of the rows, but give the nodes
        new secrets before you store any new value.

    Raises:
        NotInSnapshotError: There is no such token.
    """
    with ExitStack() as stack:
        snapshot = enter_snapshot(stack, src, identity=identity)
        return _secrets_frame(exposed(snapshot, token, snapshot if rights_from is None else rights_from, now))


def all_secrets(snapshots: Iterable[Snapshot]) -> pd.DataFrame:
    """Return what `secrets_to_rotate()` lists for any of several snapshots, each secret once."""
    rows: dict[tuple[str, str], Secret] = {}
    seen: set[bytes] = set()
    for snapshot in snapshots:
        for row in _all_secrets(Access(snapshot, None, strict=False), _BY_MANAGEMENT, seen):
            rows.setdefault((row.kind, row.name), row)
    kinds = list(dict.fromkeys(kind for kind, _ in rows))
    return _secrets_frame(sorted(rows.values(), key=lambda row: kinds.index(row.kind)))


def _secrets_frame(secrets: Iterable[Secret]) -> pd.DataFrame:
    return typed_frame(_COLUMNS, [secret[: len(_COLUMNS)] for secret in secrets], main=("Kind", "Name", "What"))


def exposed(
    snapshot: Snapshot, token: str | None, rights_from: Snapshot, now: datetime | None, seen: set[bytes] | None = None
) -> Iterator[Secret]:
    """Return the secrets of a snapshot that a token of `rights_from` can read. For `seen`, see `unseen_jobs()`."""
    access = Access(snapshot, now, strict=False)
    if token is None:
        return _all_secrets(access, _BY_MANAGEMENT, seen)
    token_access = access if rights_from is snapshot else Access(rights_from, None, strict=False)
    holder = token_access.holders.named("token", token)
    if holder.management:
        return _all_secrets(access, _BY_MANAGEMENT, seen)
    acl = token_access.acl(holder.policies)
    if acl.allow_operator("snapshot-save"):
        return _all_secrets(access, "the token can save a snapshot", seen)
    return _readable_secrets(access, holder, acl, seen)


def _all_secrets(access: Access, why: str, seen: set[bytes] | None) -> Iterator[Secret]:
    snapshot = access.snapshot
    for holder in access.holders.all:
        if holder.subject.kind == "token" and holder.validity(access.holders.now) != "expired":
            yield _token_secret(holder, why)
    yield from _root_keys(snapshot, why)
    for key in snapshot.records("variables"):
        yield Secret("variable", key_text(key), "all items", why, _HOW["variable"])
    for key, fields in _job_fields(snapshot, seen).items():
        yield _job_secret(key, fields, why)
    for table, (kind, how) in _CLUSTER_SECRETS.items():
        for record in snapshot.objects(table):
            if names := sorted(set(_masked_fields(record))):
                name = key_text(filter(None, (record.get("Namespace"), record.get("ID") or record.get("Name"))))
                yield Secret(kind, name, ", ".join(names), why, how)
    for node in snapshot.objects("nodes", {"ID": None, "Name": None}):
        name = str(node.get("Name"))
        yield Secret("node", f"{name} ({node.get('ID')})", "SecretID", why, _HOW["node"], label=name)


def _readable_secrets(access: Access, holder: Holder, acl: Acl, seen: set[bytes] | None) -> Iterator[Secret]:
    """Yield the secrets that a client token can read directly, or through the tasks that it controls."""
    yield _token_secret(holder, "it leaked")
    namespaces = {"default", *(str(name) for (name,) in access.snapshot.records("namespaces"))}
    controlled = {
        name for name in namespaces if any(acl.allow_namespace(name, capability) for capability in _TASK_ACCESS)
    }
    workloads = [each for each in access.holders.all if each.subject.kind == "workload"]
    workload_acls = [access.acl(each.policies) for each in workloads if each.subject.id.partition("/")[0] in controlled]
    if any(each.allow_operator("snapshot-save") for each in workload_acls):
        rows = _all_secrets(access, "the token controls a task that can save a snapshot", seen)
        yield from (row for row in rows if row.key != (holder.subject.id,))
        return
    for key in access.snapshot.records("variables"):
        namespace, path = map(str, key)
        is_for_tasks = namespace in controlled and f"{path}/".startswith("nomad/jobs/")
        if acl.allow_variable(namespace, path, "read"):
            yield Secret("variable", key_text(key), "all items", "the token can read it", _ROTATE_VALUE)
        elif is_for_tasks or any(each.allow_variable(namespace, path, "read") for each in workload_acls):
            why = "the token controls a task that can read it"
            yield Secret("variable", key_text(key), "all items", why, _ROTATE_VALUE)
    for key, fields in _job_fields(access.snapshot, seen).items():
        if key[0] in controlled or acl.allow_namespace(key[0], "read-job"):
            yield _job_secret(key, fields, "the token can read the job")


def _token_secret(holder: Holder, why: str) -> Secret:
    kind = "management" if holder.management else "client"
    accessor = holder.subject.id
    return Secret(
        kind="token",
        name=f"{holder.name} ({accessor})",
        what=f"SecretID of a {kind} token",
        why=why,
        how=_HOW["token"],
        key=(accessor,),
        label=holder.name or accessor[:8],
        instruction=f"{_REPLACE_TOKEN}.",
        command=delete_command(accessor),
    )


def delete_command(accessor: str) -> str:
    """Return the command that deletes a token. Empty if its ID can't be shown, and so can't be pasted."""
    if not accessor or not accessor.isprintable():
        return ""
    words = ["nomad", "acl", "token", "delete"]
    if accessor.startswith("-"):  # it would be parsed as an option
        words.append("--")
    return shlex.join([*words, accessor])


def rotate_key_command(snapshot: Snapshot) -> str:
    """Return the command that rotates the root key at once. Empty if the cluster has no key."""
    if _prepublishes_keys(snapshot):  # `-now` came with that
        return f"{_ROTATE_KEY} -now"
    return _ROTATE_KEY if _root_key_records(snapshot) else ""


def remove_prepublished_command(snapshot: Snapshot) -> str:
    """Return the command that has to follow a rotation. Empty if the cluster's release prepublishes no keys."""
    return _REMOVE_PREPUBLISHED if _prepublishes_keys(snapshot) else ""


def _prepublishes_keys(snapshot: Snapshot) -> bool:
    # Nomad Enterprise also does so in older releases, so the version can't tell.
    return any("PublishTime" in dict(split_map(record)) for record in _root_key_records(snapshot).values())


def _root_key_records(snapshot: Snapshot) -> dict[Key, Buffer]:
    return {**snapshot.records("root_keys"), **snapshot.records("root_key_meta")}


def _root_keys(snapshot: Snapshot, why: str) -> Iterator[Secret]:
    command = rotate_key_command(snapshot)
    for key in _root_key_records(snapshot):
        yield _root_key(key_text(key), command, why)


def _root_key(key_id: str, command: str, why: str) -> Secret:
    return Secret(
        kind="root key",
        name=key_id,
        what="decrypts variables, signs identities",
        why=why,
        how=_HOW["root key"],
        label=key_id[:8],
        instruction="First delete the tokens. Then rotate the root key, and remove each prepublished key.",
        command=command,
    )


def _job_secret(key: tuple[str, str], fields: set[str], why: str) -> Secret:
    return Secret("job", key_text(key), ", ".join(sorted(fields)), why, _HOW["job"], key, frozenset(fields))


def _job_fields(snapshot: Snapshot, seen: set[bytes] | None) -> dict[tuple[str, str], set[str]]:
    """Return the masked fields, per job with its older versions and its child jobs."""
    fields: dict[tuple[str, str], set[str]] = {}
    for key, job in unseen_jobs(snapshot, set() if seen is None else seen):
        if names := set(_masked_fields(job)):
            fields.setdefault(key, set()).update(names)
    return dict(sorted(fields.items()))


def unseen_jobs(
    snapshot: Snapshot, seen: set[bytes], *, reveal: bool = False
) -> Iterator[tuple[tuple[str, str], dict[str, Any]]]:
    """Yield each version of each job with its key. A child job has the key of its parent.

    `seen` has the digests of the records to skip, and receives those of the others.
    """
    for table in ("jobs", "job_versions"):
        for position, (_, record) in enumerate(snapshot.raw(table)):
            if not _is_new(sha256(record).digest(), seen):
                continue
            if not _is_new(_content_digest(record), seen):
                continue
            job = json_of("jobs", bytes(record)) if reveal else {}  # much faster, but it can't mask
            if not job:
                [job] = snapshot.objects(table, positions=[position], reveal=reveal)
            yield (str(job.get("Namespace")), str(job.get("ParentID") or job.get("ID"))), job


def _is_new(digest: bytes, seen: set[bytes]) -> bool:
    """Add a digest to `seen`, and return whether it was missing."""
    if digest in seen:
        return False
    seen.add(digest)
    return True


def _content_digest(job: Buffer) -> bytes:
    """Return a digest of a job that ignores its status, and the order of maps, which differs in each snapshot."""
    try:
        fields = dict(split_map(job))
        payload = bytes(fields.pop("Payload", b""))  # It is not UTF-8, so the decoder would reject it.
        content = {name: msgspec.msgpack.decode(value) for name, value in fields.items() if name not in _STATUS}
        canonical = msgspec.msgpack.encode([content, payload], order="deterministic")
    except (*MSGSPEC_ERRORS, SnapshotError, TypeError):
        canonical = bytes(job)
    return sha256(b"content" + canonical).digest()


def _masked_fields(record: Any) -> Iterator[str]:
    return (field for field, text in text_fields(record) if "masked:" in text)


def text_fields(record: Any) -> Iterator[tuple[str, str]]:
    """Yield each string that is not empty with the last two names on its path, such as `Env.DB_PASSWORD`.

    A list of strings counts as one, because an option and its value are separate arguments.
    """
    pending = [("", "", record)]
    while pending:
        parent, name, value = pending.pop()
        if isinstance(value, list) and all(isinstance(item, str) for item in value):
            value = " ".join(value)
        if isinstance(value, str):
            yield f"{parent}.{name}".lstrip("."), value
        elif isinstance(value, dict):
            pending += [(name, str(key), item) for key, item in value.items() if item]
        elif isinstance(value, list):
            pending += [(parent, name, item) for item in value if item]
