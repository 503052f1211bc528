"""The forms in which people keep a backup, the kinds of damage, and its possible neighbours. Each is one line."""

import base64
import bz2
import gzip
import io
import lzma
import tarfile
import zipfile
from pathlib import Path

import pyarrow
import pyrage

from snapkit.archive.model import GO_GZIP, META, STATE, SUMS
from tests.conftest import DATA

KEY = pyrage.x25519.Identity.generate()


def files_in(folder):
    paths = [path for path in Path(folder).rglob("*") if path.is_file()]
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in paths}


def write(folder, files):
    for name, content in files.items():
        path = Path(folder, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        path.chmod(0o600)
    return folder


def below(folder, files):
    return {f"{folder}/{name}": content for name, content in files.items()}


def without(files, name):
    return {other: content for other, content in files.items() if other != name}


def tar(files):
    """Return a tar as Nomad writes it, without the padding of `tarfile`."""
    data = b""
    for name, content in files.items():
        member = tarfile.TarInfo(name)
        member.size = len(content)
        data += member.tobuf() + content + bytes(-len(content) % 512)
    return data + bytes(1024)


def zipped(files):
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for name, content in files.items():
            archive.writestr(name, content)
    return buffer.getvalue()


def packed(members):
    return GO_GZIP + gzip.compress(tar(members))[len(GO_GZIP) :]


def age(content):
    return pyrage.encrypt(content, [KEY.to_public()])


def _members(day):
    with tarfile.open(Path(__file__).parent / f"scripts/wiped/prod/nomad-{day}.snap") as archive:
        return {member.name: archive.extractfile(member).read() for member in archive}


MEMBERS = _members("20261103")
OLDER_MEMBERS = _members("20261102")
OLDER = packed(OLDER_MEMBERS)
RAFT_NAME = "2-48-1797500111880"
RAFT_PATH = f"server/raft/snapshots/{RAFT_NAME}"
RAFT_MEMBERS = files_in(DATA / "who-did-it" / RAFT_PATH)
SERVER = below("server", files_in(DATA / "who-did-it/server"))

#: Damage to the members of a snapshot.
IN_MEMBERS = {
    "intact": lambda files: files,
    "altered state": lambda files: files | {STATE: files[STATE].replace(b"Default node pool", b"Default node tool")},
    "altered meta": lambda files: files | {META: files[META].replace(b"127.0.0.1", b"127.0.0.2")},
    "no state": lambda files: without(files, STATE),
    "no meta": lambda files: without(files, META),
    "no sums": lambda files: without(files, SUMS),
}
#: Damage to the innermost file: the archive, or else state.bin.
IN_FILE = {
    "truncated": lambda content: content[: len(content) * 2 // 3],
    "empty": lambda content: b"",
    "error page": lambda content: b"<html>502 Bad Gateway</html>\n",
}
DAMAGES = [name for name in (*IN_MEMBERS, *IN_FILE) if name not in ("intact", "no sums")]


def loose(damage, members=MEMBERS):
    if damage in IN_FILE:
        return members | {STATE: IN_FILE[damage](members[STATE])}
    return IN_MEMBERS[damage](members)


def snap(damage):
    if damage in IN_FILE:
        return IN_FILE[damage](packed(MEMBERS))
    return packed(loose(damage))


def server(damage):
    others = {name: content for name, content in SERVER.items() if RAFT_NAME not in name}
    return others | below(RAFT_PATH, loose(damage, RAFT_MEMBERS))


#: A form in one file -> the file's name, and its content for a kind of damage.
FILES = {
    "plain": ("x.snap", snap),
    "gzip": ("x.snap.gz", lambda damage: gzip.compress(snap(damage))),
    "xz": ("x.snap.xz", lambda damage: lzma.compress(snap(damage), preset=0)),
    "bzip2": ("x.snap.bz2", lambda damage: bz2.compress(snap(damage))),
    "zstd": ("x.snap.zst", lambda damage: pyarrow.compress(snap(damage), "zstd", asbytes=True)),
    "base64": ("x.snap", lambda damage: base64.encodebytes(snap(damage))),
    "age": ("x.snap.age", lambda damage: age(snap(damage))),
    "HTTP headers": ("x.snap", lambda damage: b"HTTP/1.1 200 OK\r\nServer: x\r\n\r\n" + snap(damage)),
    "CRLF": ("x.snap", lambda damage: snap(damage).replace(b"\n", b"\r\n")),
    "tar of members": ("x.tar", lambda damage: tar(loose(damage))),
    "zip of members": ("x.zip", lambda damage: zipped(below("out", loose(damage)))),
    "bundle": ("x.tgz", lambda damage: gzip.compress(tar({"web.nomad": b"job", "x.snap": snap(damage)}))),
    "bundle of age": ("x.tar", lambda damage: tar({"x.snap.age": age(snap(damage))})),
}
#: A form in the directory `x` -> the path to pass, and the directory's files.
DIRECTORIES = {
    "unpacked": ("x", loose),
    "state.bin of unpacked": ("x/state.bin", loose),
    "Raft snapshot": ("x", lambda damage: loose(damage, RAFT_MEMBERS)),
    "state.bin of Raft": ("x/state.bin", lambda damage: loose(damage, RAFT_MEMBERS)),
    "Raft snapshots": ("x/server/raft/snapshots", server),
    "Raft data directory": ("x", server),
}
FORMS = FILES | DIRECTORIES
#: The members of a bundle with an intact older backup, given the content of the newer one.
BUNDLES = {
    "dates": lambda newer: {"1108.snap": OLDER, "1109.snap": newer},
    "upper case": lambda newer: {"MON.SNAP": OLDER, "TUE.SNAP": newer},
    "tgz": lambda newer: {"nomad-1108.tgz": OLDER, "nomad-1109.tgz": newer},
    "rotated": lambda newer: {"nomad.snap.1.gz": gzip.compress(OLDER), "nomad.snap": newer},
    "gzip beside plain": lambda newer: {"1108.snap": OLDER, "1109.snap.gz": gzip.compress(newer)},
    "age": lambda newer: {"1108.snap.age": age(OLDER), "1109.snap.age": age(newer)},
    "unpacked": lambda newer: below("out", OLDER_MEMBERS) | {"1109.snap": newer},
}
#: The intact files that can be in the same directory as a backup.
NEIGHBOURS = {
    "archive": {"good.snap": OLDER},
    "unpacked": below("zz", OLDER_MEMBERS),
    "unpacked under a date": below("2026-11-02", OLDER_MEMBERS),
    "unpacked in place": OLDER_MEMBERS,
    "unpacked without sums": below("zz", without(OLDER_MEMBERS, SUMS)),
    "Raft snapshot": below(RAFT_NAME, RAFT_MEMBERS),
    "data directory": below("s1", SERVER),
}


def write_form(folder, form, damage):
    """Write a backup into a directory, and return the path to pass."""
    name, make = FORMS[form]
    write(folder, {name: make(damage)} if form in FILES else below("x", make(damage)))
    return f"{folder}/{name}"
