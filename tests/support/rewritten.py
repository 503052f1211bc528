"""Writes a real snapshot again, with other records or another time."""

import json

import snapkit
from snapkit._internal.schema.codec import pack, unpack
from snapkit._internal.schema.types import BY_TABLE
from tests.support import forge


def rewritten(source, target, *, seconds_later=0, **changes):
    """Write a copy. `changes` has a function for some tables, which changes a record, or returns False to drop it."""
    files = {member.name: content for member, content in forge.untar(source.read_bytes())}
    state = files["state.bin"]
    with snapkit.open(source) as snapshot:
        for table, change in changes.items():
            byte = bytes([BY_TABLE[table].byte])
            for _, packed in snapshot.raw(table):
                record = unpack(packed)
                new = b"" if change(record) is False else byte + pack(record)
                state = state.replace(byte + bytes(packed), new, 1)
    meta = json.loads(files["meta.json"])
    start, _, time = meta["ID"].rpartition("-")
    meta |= {"ID": f"{start}-{int(time) + 1000 * seconds_later}", "Size": len(state)}
    target.write_bytes(forge.archive(state, json.dumps(meta).encode()))
    return target


def setting(where, **values):
    """Return a change that sets some fields in the records that have the fields of `where`."""

    def change(record):
        if all(record.get(name.encode()) == value.encode() for name, value in where.items()):
            record.update({name.encode(): unpack(pack(value)) for name, value in values.items()})

    return change
