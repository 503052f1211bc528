"""Identifies the senders of the requests in a Raft log: users, tasks, nodes, or the servers themselves.

Each entry has the secret of the token that its request was sent with. The owner of the secret is looked up in snapshots
and in the log itself. `docs/reference/actions.md` has the rule for what counts as a user write.

Source: Nomad's nomad/auth/auth.go, nomad/leader.go, nomad/alloc_endpoint.go, nomad/structs/identity.go.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import cached_property
from typing import Any, Literal, NamedTuple, TypeAlias

from snapkit._internal.raftlog.entries import Entry
from snapkit._internal.raftlog.requests import RequestType, field_of, fields_of, request_type_of
from snapkit._internal.schema.codec import EMPTY_LIST, EMPTY_MAP, NIL, Buffer, pick, split_list, split_map, text_field
from snapkit._internal.schema.credentials import Mask, mask_credentials
from snapkit._internal.time_units import MINUTE
from snapkit.analysis.log.write_verdicts import lock_of
from snapkit.analysis.records.packed import REPLICATED, number
from snapkit.errors import SnapshotError
from snapkit.snapshot import Snapshot

#: The sender: an ACL token, a task by its workload identity, a node or a server by themselves, or `unknown` if the log
#: does not record it.
Kind: TypeAlias = Literal["token", "task", "node", "server", "unknown"]

#: The triggers of the evaluations in AllocUpdateDesiredTransition if a user stopped allocations, or ran `job eval`.
_USER_TRIGGERS = ("alloc-stop", "job-register")
#: The first words of the description in DeploymentStatusUpdate if a user paused, resumed or failed a deployment.
_USER_DESCRIPTIONS = ("Deployment is paused", "Deployment is running", "Deployment marked as failed")
#: Nomad's own requests that users can also send with their token.
_ALSO_WITH_TOKENS = ("EvalDelete", "ServiceRegistrationDeleteByID")
_REKEYING_WINDOW = MINUTE  # the time after a full rotation in which an unknown secret is the leader's
#: The tables whose records have a secret -> the kind of sender, and the field with the ID.
_OWNERS: Mapping[str, tuple[Kind, str]] = {"acl_tokens": ("token", "AccessorID"), "nodes": ("node", "ID")}


class Author(NamedTuple):
    """The sender of a request."""

    kind: Kind  # `token`, `task`, `node`, `server` or `unknown`
    id: str = ""  # the AccessorID of a token, or the ID of an allocation or node; empty if unknown
    name: str = ""  # the name of a token or node, or `namespace/job` for a task; empty if unknown


SERVER, UNKNOWN = Author("server"), Author("unknown")
NOMAD = "Nomad"  # the name of the servers as an author


def sender_of(author: Author) -> str:
    """Return the name of an author that is no token: `task of shop/deployer`, `node c1` or `Nomad`. Else return ""."""
    if author.kind == "task":
        return f"task of {author.name}"
    if author.kind == "node":
        return f"node {author.name or author.id[:8]}"
    if author.kind == "server":
        return NOMAD
    return ""


def name_of_author(author: Author) -> str:
    """Return the name of any author, as the column Author has it."""
    return sender_of(author) or author.name or author.id[:8] or "unknown"


def is_user_write(author: Author, request: RequestType) -> bool:
    """Whether a request is a decision of its sender, and not the routine work of a server or a client.

    A task needs a policy to write, like a token. A client reports all the time, but it can also drain itself.
    """
    if author.kind == "node":
        return request.sender == "people"
    return author.kind != "server"


class Authors:
    """The owners of all secrets in a log and its snapshots."""

    def __init__(self, entries: Iterable[Entry], snapshots: Iterable[Snapshot], mask: Mask) -> None:
        self._mask = mask
        self.names: dict[str, dict[str, str]] = {table: {} for table in _OWNERS}  # by table and ID
        self._secrets: dict[str, Author] = {}
        self._entries = {entry.index: entry for entry in entries}
        self._registrations: dict[str, int] = {}  # ID of an evaluation -> index of the job's registration before it
        self._scalings: set[str] = set()  # the IDs of the evaluations of scaling events
        for entry in entries:
            if (request := request_type_of(entry)) is not None:
                with suppress(SnapshotError):  # the entry is reported as damaged when it is read
                    self._add_from_request(request, fields_of(entry))
        for snapshot in snapshots:
            for table, (_, key) in _OWNERS.items():
                for record in snapshot.objects(table, dict.fromkeys((key, "Name", "SecretID")), reveal=True):
                    self._add(table, record)
        self._add_rekeying_leaders()

    def _add_rekeying_leaders(self) -> None:
        """Add the secrets with which leaders re-encrypted variables, right after `keyring rotate -full`."""
        rekeying_until = 0
        for entry in self._entries.values():
            request = request_type_of(entry)
            if request is None or request.table not in ("root_keys", "root_key_meta", "variables") or not entry.time:
                continue
            with suppress(SnapshotError):
                fields = fields_of(entry)
                secret = str(field_of(fields, "AuthToken") or "")
                is_rekeying_step = request.table != "variables" or field_of(fields, "Op") == "cas"
                if field_of(fields, "Rekey"):
                    rekeying_until = entry.time + _REKEYING_WINDOW
                elif entry.time <= rekeying_until and is_rekeying_step and secret and "." not in secret:
                    self._secrets.setdefault(secret, SERVER)

    @cached_property
    def scaled_versions(self) -> set[int]:
        """The indexes of the job registrations that are the first half of a scaling."""
        return {self._registrations[evaluation] for evaluation in self._scalings & self._registrations.keys()}

    def _add_from_request(self, request: RequestType, fields: Mapping[str, Buffer]) -> None:
        value = fields.get(request.field, NIL)
        if request.name in ("NodeRegister", "ACLTokenUpsert", "ACLTokenBootstrap"):
            for item in split_list(value) if request.name == "ACLTokenUpsert" else [value]:
                record = split_map(item)
                names = _OWNERS[request.table][1], "Name", "SecretID"
                self._add(request.table, {name: field_of(record, name) for name in names})
        elif request.name == "ScalingEventRegister":
            event = pick(fields.get("ScalingEvent", EMPTY_MAP), {"EvalID": None})
            self._scalings.add(text_field(event.get(b"EvalID")))
        elif request.name == "EvalUpdate":
            for item in split_list(value):
                evaluation = pick(item, {"ID": None, "JobModifyIndex": None})
                self._registrations[text_field(evaluation.get(b"ID"))] = number(evaluation, "JobModifyIndex")
        # No table has the secrets of leaders. They are found in requests that only leaders send.
        secret = str(field_of(fields, "AuthToken") or "")
        if request.sender == "nomad" and request.name not in _ALSO_WITH_TOKENS and "." not in secret:
            self._secrets.setdefault(secret, SERVER)  # a JWT has dots, and identifies its owner

    def _add(self, table: str, record: Mapping[str, Any]) -> None:
        """Add a token or a node."""
        kind, key = _OWNERS[table]
        identity, name, secret = (str(record.get(field) or "") for field in (key, "Name", "SecretID"))
        name = self.names[table][identity] = mask_credentials(name, self._mask)
        if secret:
            self._secrets[secret] = Author(kind, identity, name)

    def owner_of(self, secret: str) -> Author | None:
        return self._secrets.get(secret)

    def of(self, request: RequestType, fields: Mapping[str, Buffer]) -> Author:
        """Return the sender of a request."""
        if secret := str(field_of(fields, "AuthToken") or ""):
            author = self._secrets.get(secret) or _from_jwt(secret) or UNKNOWN
            # A leader also uses its own secret to create a token when a user logs in with single sign-on.
            if author is SERVER and request.name == "ACLTokenUpsert":
                return UNKNOWN
            if author.kind == "node" and not author.name:  # its identity has only the ID
                return author._replace(name=self.names["nodes"].get(author.id, ""))
            return author
        if request.name == "ScalingEventRegister":
            return self._of_scaling(fields)
        if request.name == "OneTimeTokenUpsert":  # only the owner of a token can request its one-time secret
            accessor = str(field_of(fields, "AccessorID") or "")
            return Author("token", accessor, self.names["acl_tokens"].get(accessor, ""))
        return SERVER if _is_from_server(request, fields) else UNKNOWN

    def _of_scaling(self, fields: Mapping[str, Buffer]) -> Author:
        """Return who scaled a job: the sender of the registration that caused the event's evaluation."""
        event = pick(fields.get("ScalingEvent", EMPTY_MAP), {"EvalID": None})
        entry = self._entries.get(self._registrations.get(text_field(event.get(b"EvalID")), 0))
        if entry is not None and (request := request_type_of(entry)) is not None and request.name == "JobRegister":
            return self.of(request, fields_of(entry))
        return UNKNOWN


def _is_from_server(request: RequestType, fields: Mapping[str, Buffer]) -> bool:
    """Whether a server sent a request without a token by itself."""
    if request.name == "AllocUpdateDesiredTransition":
        if not field_of(fields, "Evals"):
            return True
        evals = (pick(item, {"TriggeredBy": None}) for item in split_list(fields.get("Evals", EMPTY_LIST)))
        return not any(text_field(each.get(b"TriggeredBy")) in _USER_TRIGGERS for each in evals)
    if request.name == "DeploymentStatusUpdate":
        update = pick(fields.get("DeploymentUpdate", EMPTY_MAP), {"StatusDescription": None})
        return not text_field(update.get(b"StatusDescription")).startswith(_USER_DESCRIPTIONS)
    if request.name == "EvalDelete":
        return not field_of(fields, "UserInitiated")
    if request.name == "ServiceRegistrationDeleteByID":
        return False  # A client sends its secret, also without ACLs.
    if request.sender == "nomad":
        return True
    if request.name == "VarApplyState" and field_of(fields, "Op") == "lock-release":
        return not lock_of(fields.get("Var"))  # A server releases an expired lock without its ID.
    # Requests from outside must specify a region. A server leaves it empty in its own requests.
    return "Region" in fields and not field_of(fields, "Region") and request.table not in REPLICATED


def _from_jwt(secret: str) -> Author | None:
    """Return the task or node that a JWT identifies; None if it is not a Nomad JWT.

    The signature is not checked, because a server did that before it accepted the request.
    """
    parts = secret.split(".")
    if len(parts) != 3:
        return None
    try:
        claims = json.loads(base64.urlsafe_b64decode(parts[1] + "=" * (-len(parts[1]) % 4)))
        if "nomad_node_id" in claims:
            return Author("node", str(claims["nomad_node_id"]))
        job = f"{claims['nomad_namespace']}/{claims['nomad_job_id']}"
        return Author("task", str(claims["nomad_allocation_id"]), job)
    except (ValueError, KeyError, TypeError, RecursionError):
        return None
