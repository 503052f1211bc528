"""List the differences between snapshots of a new Nomad release and snapkit's schema.

    python -m tests.tools.schema_gaps [--before SNAPSHOT] SNAPSHOT...

It prints names and msgpack types, and no values. The exit status is 1 if there is a difference.

Some structs, such as Allocation, omit their empty fields. Only a snapshot from before the upgrade shows that one of
these fields was removed.
"""

from __future__ import annotations

import argparse
import sys
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import snapkit
from snapkit._internal.display.html import plain_line
from snapkit._internal.display.text import counted, wrapped
from snapkit._internal.schema.codec import items_of, unpack
from snapkit._internal.schema.types import BY_BYTE, OMIT_EMPTY, TYPES, Type, fields, record_type, releases
from snapkit.archive import Source
from snapkit.snapshot.release import format_release, parse

#: Nomad writes strings, bytes and times with the same msgpack type.
MSGPACK_TYPES = {bytes: "string, bytes or time", dict: "struct or map", type(None): "nil"}


class Survey:
    """Collects the record types and fields that snapshots have."""

    def __init__(self, files: Iterable[Source]) -> None:
        self.unknown_types: Counter[str] = Counter()  # the number of records, by the name of their type
        self.unknown_fields: dict[str, set[str]] = defaultdict(set)  # the msgpack types, by `Struct.Field`
        self.seen_fields: dict[str, set[str]] = defaultdict(set)  # by struct
        for file in files:
            with snapkit.open(file) as snapshot:
                self._add(snapshot)

    def _add(self, snapshot: snapkit.Snapshot) -> None:
        for byte, packed in snapshot.raw():
            kind = record_type(byte)
            if byte in BY_BYTE:
                self._visit(unpack(packed), kind.type)
            else:
                self.unknown_types[kind.name] += 1
                self._visit(unpack(packed), Type("struct", struct=kind.name))

    def _visit(self, value: Any, type_: Type) -> None:
        is_struct = bool(type_.struct) and isinstance(value, dict)
        for item in items_of(value, type_):
            if is_struct:
                self.seen_fields[type_.struct].add(item.name)
            if is_struct and item.field is None:
                msgpack_type = MSGPACK_TYPES.get(type(item.value), type(item.value).__name__)
                self.unknown_fields[f"{type_.struct}.{item.name}"].add(msgpack_type)
            elif item.type.nested:
                self._visit(item.value, item.type)

    def absent_fields(self, before: Survey, release: tuple[int, ...]) -> Iterator[str]:
        """Yield the fields that the schema expects in a release, and that no record has."""
        for struct, seen in self.seen_fields.items():
            expected = {name for name, field in fields(struct).items() if field.exists_in(release)}
            if struct in OMIT_EMPTY:
                expected &= before.seen_fields.get(struct, set())
            yield from (f"{struct}.{name}" for name in expected - seen)

    def unseen_structs(self) -> set[str]:
        """Return the structs that a record can contain, but of which the snapshots have no example."""
        reachable = set()
        pending = [kind.type for kind in TYPES]
        while pending:
            type_ = pending.pop()
            if type_.element:
                pending.append(type_.element)
            elif type_.struct and type_.struct not in reachable:
                reachable.add(type_.struct)
                pending += [field.type for field in fields(type_.struct).values() if not field.last]
        return reachable - self.seen_fields.keys()

    def differences(self, before: Survey, release: tuple[int, ...]) -> Iterator[str]:
        """Yield the differences from the schema of a release. `before` has the same cluster before its upgrade."""
        for name, count in sorted(self.unknown_types.items()):
            yield f"The schema lacks the record type {name} ({counted(count, 'record')})."
        for name, types in sorted(self.unknown_fields.items()):
            yield f"The schema lacks the field {name} ({'; '.join(sorted(types))})."
        for name in sorted(self.absent_fields(before, release)):
            yield f"The snapshots lack the field {name}, which the schema expects in {format_release(release)}."


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("snapshots", nargs="+", metavar="SNAPSHOT")
    parser.add_argument("--before", action="append", default=[], metavar="SNAPSHOT", help="one from before the upgrade")
    options = parser.parse_args(arguments)
    try:
        before, survey = Survey(options.before), Survey(options.snapshots)
    except snapkit.SnapshotError as error:
        parser.error(str(error))
    differences = list(survey.differences(before, parse(releases()[-1])))
    for line in differences or ["No difference was found."]:
        print(plain_line(line))
    if unseen := survey.unseen_structs():
        note = f"These structs are in none of the snapshots, so they were not compared: {', '.join(sorted(unseen))}"
        print("", *wrapped(note), sep="\n")
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
