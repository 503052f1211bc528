"""Redacts records in batches of one type, in this process or in a worker."""

from __future__ import annotations

import gc
import hashlib
import pickle
from collections import defaultdict
from collections.abc import Callable, Mapping
from collections.abc import Set as AbstractSet
from functools import lru_cache, partial
from typing import Any, NamedTuple

from snapkit._internal.opaque import hides_fields
from snapkit._internal.schema.codec import Buffer, pack, text, unpack
from snapkit._internal.schema.task_events import EventMasker
from snapkit._internal.schema.types import BY_BYTE, type_name
from snapkit.errors import RecordError
from snapkit.investigate.redact.events import EventRedactor
from snapkit.investigate.redact.known_secrets import KnownSecrets
from snapkit.investigate.redact.profiles import Profile
from snapkit.investigate.redact.pseudonyms import Pseudonyms
from snapkit.investigate.redact.service_names import ServiceName, without_value
from snapkit.investigate.redact.structs import StructRedactor
from snapkit.investigate.redact.values import ValueRedactor


@hides_fields
class Batch(NamedTuple):
    """Consecutive records of one type."""

    byte: int  # the type byte
    records: list[bytes]


class Redacted(NamedTuple):
    """A part of the new state."""

    content: bytes
    size: int = 0  # the size of the part of the original state that it replaces
    counts: tuple[tuple[tuple[str, str], int], ...] = ()  # table and `Struct.Field`, and the number of replaced values
    unknown: AbstractSet[tuple[str, str]] = frozenset()  # as `ValueRedactor.unknown`


class RecordRedactor:
    """Redacts records. It can be sent to a worker process."""

    def __init__(
        self,
        profile: Profile,
        key: bytes,
        known: KnownSecrets,
        service_names: Mapping[bytes, ServiceName],
        algorithm: int,
        namespaces: tuple[str, ...] = (),
    ) -> None:
        self._arguments = pickle.dumps((profile, key, known, service_names, algorithm, namespaces))
        self._service_names = service_names
        self._known = known
        # The prefix provides domain separation from other hashes of the key. Changing it would change all pseudonyms.
        pseudonym_key = hashlib.sha256(b"snapkit redact\0" + key).digest()
        self.names = Pseudonyms(pseudonym_key, algorithm, renames_claims=profile == "strict", namespaces=namespaces)
        self.values = ValueRedactor(profile, self.names)
        self._structs = StructRedactor(self.values)
        self._quotes = EventRedactor(profile)
        self._events = EventMasker(self._replace_quote, credentials=False)  # `values` replaces the credentials

    def __reduce__(self) -> tuple[Callable[[bytes], RecordRedactor], tuple[bytes]]:
        # A worker gets this with each batch. It creates only one redactor, because the packed arguments are the same.
        return _redactor_in_worker, (self._arguments,)

    def redact(self, batch: Batch | Redacted) -> Redacted:
        """Redact a batch, unless it is already redacted."""
        if isinstance(batch, Redacted):
            return batch
        redact_record = partial(self._structs.record, batch.byte)
        if BY_BYTE[batch.byte].table == "allocs":
            return self.redact_with(lambda alloc: redact_record(self._without_quotes(alloc)), batch)
        if BY_BYTE[batch.byte].table == "services" and self._service_names:
            renamed = partial(without_value, names=self._service_names, replace=self._replace_visibly)
            return self.redact_with(lambda service: redact_record(renamed(service)), batch)
        return self.redact_with(redact_record, batch)

    def _replace_visibly(self, value: bytes) -> bytes:
        """Replace a value so that a check can tell. A short one can be its own pseudonym by chance."""
        pseudonym = self.names.secret(value)
        return self.names.secret(value, recognisable=True) if pseudonym == value else pseudonym

    def _without_quotes(self, alloc: Buffer) -> Buffer:
        """Replace what task events quote from the job: first whole values, then the parts that errors show."""
        return self._events.record(self._quotes.record(alloc, self._replace_visibly))

    def _replace_quote(self, secret: bytes) -> str:
        return text(self.names.secret(secret))

    def redact_with(self, redact_record: Callable[[Buffer], Buffer], batch: Batch) -> Redacted:
        """Redact a batch with a function for its packed records."""
        self.values.counts = defaultdict(int)
        try:
            records = [redact_record(record) for record in batch.records]
        except RecordError as error:
            raise error.at(f"a record of type {type_name(batch.byte)}") from error
        type_byte = batch.byte.to_bytes()
        content = type_byte.join([b"", *records])
        if self._known.find(content):
            content = type_byte.join([b"", *map(self._without_copies, records)])
        table = BY_BYTE[batch.byte].table
        counts = tuple(((table, qualname), count) for qualname, count in self.values.counts.items())
        return Redacted(content, sum(map(len, batch.records)) + len(records), counts, self.values.unknown)

    def _without_copies(self, packed: Buffer) -> Buffer:
        """Return a packed record without the known secrets, which may be copied into any string."""
        if self._known.find(packed):
            return pack(self.replace_copies(unpack(packed)))
        return packed

    def replace_copies(self, value: Any) -> Any:
        """Return an unpacked value with the copies of known secrets replaced."""

        def replacement(secret: bytes) -> bytes:
            self.values.counts["copies of secrets"] += 1
            return self.names.secret(secret, recognisable=True)

        return self._known.replace(value, replacement)


@lru_cache(1)
def _redactor_in_worker(arguments: bytes) -> RecordRedactor:
    gc.disable()  # as in redact()
    return RecordRedactor(*pickle.loads(arguments))
