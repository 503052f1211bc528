"""Describes a write in the Raft log in one sentence.

Audit logs store the text of `describe_write()`, so it is frozen. `write_text()` builds what people read.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from snapkit._internal.display.text import key_text
from snapkit._internal.raftlog.verbs import Phrase, Verb, with_object
from snapkit._internal.schema.codec import EMPTY_MAP, Mask, pick, text_field
from snapkit._internal.schema.credentials import mask_credentials
from snapkit.analysis.access.acl_lines import COVERED_FIELDS, acl_lines, policy_notes
from snapkit.analysis.log.authors import Authors
from snapkit.analysis.log.log_write import LogWrite
from snapkit.analysis.log.written_objects import ObjectWrite, requested_scaling
from snapkit.analysis.records.changed_fields import changes_of, describe_changes, noun
from snapkit.analysis.records.field_labels import change_lines, kind_of
from snapkit.analysis.records.preserved_values import unknown_values_note
from snapkit.errors import SnapshotError
from snapkit.snapshot.ids import UUID

MAX_MESSAGE_LENGTH = 61  # characters of the message of a scaling event
#: The verb for a rejected write, by the requested action.
_ATTEMPTS: Mapping[Phrase, str] = {
    Verb.DELETED: "tried to delete",
    Verb.LOCKED: "tried to lock",
    Verb.UNLOCKED: "tried to unlock",
    Verb.TAGGED: "tried to tag a version of",
    Verb.UNTAGGED: "tried to remove a tag of",
}


def describe_write(write: ObjectWrite, before: bytes | None, authors: Authors, mask: Mask) -> str:
    """Return a sentence without its subject, such as `registered shop/web, version 4: image 1.4.2 → 1.5.0`."""
    if not write.table:
        return _describe_request(write)
    verb = _ATTEMPTS.get(write.attempt, write.action)
    sentence = mask_credentials(with_object(verb, _object_display_name(write, before, authors)), mask)
    if detail := write.detail + (write.message.shown(mask, MAX_MESSAGE_LENGTH) if write.message else ""):
        sentence += f", {detail}"
    if write.verdict.outcome == "rejected":
        return f"{sentence}, {write.verdict.reason}"
    if write.record and before and (changes := describe_changes(write.table, before, write.record, mask)):
        sentence += f": {changes}"
    if write.verdict.outcome == "undecidable":
        sentence += f" ({write.verdict.reason})"
    return sentence


def _describe_request(write: ObjectWrite) -> str:
    """Return the sentence for a request whose object is in no table."""
    if write.verdict.outcome == "rejected":
        return f"{write.action} {str(write.attempt).partition(' ')[2]}, {write.verdict.reason}"
    return f"{write.phrase} ({write.verdict.reason})" if write.verdict.reason else write.phrase


def write_text(row: LogWrite, authors: Authors, mask: Mask) -> tuple[str, list[str]]:
    """Return what the author did, such as `registered version 4 of job shop/web`, and the lines with its details."""
    write = row.write
    if not row.is_by_user or not write.table:
        return row.summary, []
    name = _display_name(row, authors)
    sentence = mask_credentials(with_object(_ATTEMPTS.get(write.attempt, write.action), name), mask)
    details = [] if write.verdict.outcome == "rejected" else _describe_changes(row, name, authors, mask)
    if write.message is not None:
        is_tag = row.type == "JobVersionTagRequestType"
        details.append(replace(write.message, words='Tag: "{}"' if is_tag else 'Message: "{}"').shown(mask))
    if write.verdict.outcome != "accepted":
        details.append(f"Result: {write.verdict.reason}")
    if row.entry.index in authors.scaled_versions:
        details.append("This version is part of the scaling that follows.")
    return sentence, details


def _display_name(row: LogWrite, authors: Authors) -> str:
    write = row.write
    name = _bare_name(write, row.before, authors)
    if write.table == "acl_tokens":
        return f'token "{name}"'
    name = f"{kind_of(write.table)} {name}".strip()
    if row.type == "ScalingEventRegisterRequestType":
        group, count = requested_scaling(write.request)
        return f'group "{group}" of {name}' if count is None else f'group "{group}" of {name} to {count}'
    return name if write.version is None else f"version {write.version} of {name}"


def _describe_changes(row: LogWrite, name: str, authors: Authors, mask: Mask) -> list[str]:
    table, before, after = row.write.table, row.before, row.write.record
    if after is None:
        return []
    covered = COVERED_FIELDS.get(table, ())
    try:
        lines = acl_lines(table, before, after, name, authors.names.get("acl_roles", {}), mask) if covered else []
        fields = () if before is None else changes_of(table, before, after)
        lines += change_lines((field for field in fields if not field.path.startswith(covered)), mask)
        if table == "jobs" and (note := unknown_values_note(before, after)):
            lines.append(note)
        elif table == "acl_policies":
            lines += [mask_credentials(note, mask) for note in policy_notes(key_text(row.write.key), before, after)]
    except SnapshotError:
        return ["The changes can't be read, because the request is damaged."]
    return lines


def _object_display_name(write: ObjectWrite, before: bytes | None, authors: Authors) -> str:
    """Return the display name of an object: `node client1`, or `node 1b2c3d4e` if its name is unknown."""
    name = _bare_name(write, before, authors)
    return name if write.table == "jobs" else f"{noun(write.table)} {name}".strip()


def _bare_name(write: ObjectWrite, before: bytes | None, authors: Authors) -> str:
    key = key_text(write.key)
    if write.table == "jobs":
        return key
    name = key
    if write.key and UUID.fullmatch(str(write.key[-1])):
        fields = pick(write.record or before or EMPTY_MAP, {"Name": None})
        name = text_field(fields.get(b"Name")) or authors.names.get(write.table, {}).get(key) or key
    return name[:8] if UUID.fullmatch(name) else name
