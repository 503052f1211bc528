"""Describes a write in the Raft log in one sentence."""

from __future__ import annotations

from collections.abc import Mapping

from snapkit._internal.display.text import key_text
from snapkit._internal.raftlog.verbs import Phrase, Verb, with_object
from snapkit._internal.schema.codec import EMPTY_MAP, Mask, pick, text_field
from snapkit._internal.schema.credentials import mask_credentials
from snapkit.analysis.log.authors import Authors
from snapkit.analysis.log.versions import ObjectWrite
from snapkit.analysis.records.changed_fields import describe_changes, noun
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
        return str(write.action)
    verb = _ATTEMPTS.get(write.attempt, write.action)
    sentence = mask_credentials(with_object(verb, _name(write, before, authors)), mask)
    if detail := write.detail + (write.message.shown(mask, MAX_MESSAGE_LENGTH) if write.message else ""):
        sentence += f", {detail}"
    if write.verdict.outcome == "rejected":
        return f"{sentence}, {write.verdict.reason}"
    if write.record and before and (changes := describe_changes(write.table, before, write.record, mask)):
        sentence += f": {changes}"
    if write.verdict.outcome == "undecidable":
        sentence += f" ({write.verdict.reason})"
    return sentence


def _name(write: ObjectWrite, before: bytes | None, authors: Authors) -> str:
    """Return the display name of an object: `node client1`, or `node 1b2c3d4e` if its name is unknown."""
    key = key_text(write.key)
    if write.table == "jobs":
        return key
    name = key
    if write.key and UUID.fullmatch(str(write.key[-1])):
        fields = pick(write.record or before or EMPTY_MAP, {"Name": None})
        name = text_field(fields.get(b"Name")) or authors.names.get(write.table, {}).get(key) or key
    if UUID.fullmatch(name):
        name = name[:8]
    return f"{noun(write.table)} {name}".strip()
