"""Damaged files, each with a part of the error that a command prints for it."""

from __future__ import annotations

from tests.conftest import path_of
from tests.support import forge

MONDAY, FRIDAY = path_of("v2.0.5/monday"), path_of("v2.0.5/friday")
STATE = forge.state(forge.record(2, {"Key": "jobs", "Value": 7}), forge.record(0, {"ID": "n1", "Name": "client1"}))
MEMBERS = forge.members(STATE)

#: Kinds of damage, each with the content of the file and a part of the error.
DAMAGED: dict[str, tuple[bytes, str]] = {
    "an empty file": (b"", "the file is empty"),
    "no gzip": (b"\xfehello" * 100, "it begins with fe 68 65 6c"),
    "an HTML page": (b"<!DOCTYPE html><html>502 Bad Gateway</html>", "it looks like HTML"),
    "JSON": (b'{"errors": ["permission denied"]}', "it looks like JSON"),
    "an error message": (b"Permission denied", "Set NOMAD_TOKEN"),
    "a truncated download": (MONDAY.read_bytes()[:20_000], "The file is truncated. Fetch it again"),
    "gzip's header alone": (MONDAY.read_bytes()[:10], "The file is truncated. Fetch it again"),
    "an extra member": (forge.gzipped(forge.tar([*MEMBERS, ("../../etc/passwd", b"x")])), "passwd"),
    "a hash that differs": (
        forge.gzipped(forge.tar([MEMBERS[0], ("state.bin", STATE[:-1] + b"2"), MEMBERS[2]])),
        "state.bin",
    ),
    "a Size that differs": (forge.archive(STATE, forge.meta_json(len(STATE) + 1)), "state.bin"),
    "a state.bin that ends inside a record": (forge.archive(STATE[:-3]), "state.bin"),
    "a state.bin without its header": (forge.archive(b"\x00" + STATE), "state.bin"),
    "a meta.json that is no JSON": (forge.archive(STATE, b"{"), "meta.json"),
    "no meta.json": (forge.gzipped(forge.tar(MEMBERS[1:])), "meta.json"),
}
