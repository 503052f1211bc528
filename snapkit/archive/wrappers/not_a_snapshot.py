"""Identifies a file that is not a snapshot, and advises how to get the snapshot."""

from __future__ import annotations

import re
import zlib
from contextlib import suppress
from pathlib import Path

from snapkit._internal.files import open_regular
from snapkit._internal.raftlog.boltdb import MAGIC, BoltFile
from snapkit._internal.raftlog.other_directories import CLIENT_STATE, DEBUG_BUNDLE, SOURCE_ADVICE, is_client_state
from snapkit._internal.schema.credentials import mask_credentials
from snapkit._internal.shortening import shorten_to_range
from snapkit.archive.model import BLOCK, GZIP_HEADER, GZIP_MAGIC, GZIP_WBITS
from snapkit.errors import ArchiveError, SnapshotError

ADVICE = "A snapshot is a gzipped tar archive, as `nomad operator snapshot save` writes it."
STATE_DUMP = rb'(?:\xef\xbb\xbf)?\s*\{\s*"ACLPolicies"\s*:'
_BUNDLE_MEMBER = re.compile(rb"(?:\./)?nomad-debug-\d{4}-[\w-]+/")
_BOLT_MAGIC = slice(16, 20)
_AS_LOG = "with `snapkit log`, or with the option `--log` of commands such as `search`"
_AS_BYTES = "Save it again with `nomad operator snapshot save FILE` or `curl -o FILE`, which preserve all bytes."

_ENCRYPTIONS = (
    (
        # ASCII armor, or a packet with a session key: for a passphrase (version 4 or 5) or for a public key (3).
        rb"-----BEGIN PGP MESSAGE|[\x8c\xc3].[\x04\x05]|[\x84\xc1].\x03|[\x85\xc1]..\x03",
        "encrypted with GnuPG",
        "Decrypt it: `gpg -o backup.snap -d FILE`. Or verify it without a copy: `gpg -d FILE | snapkit verify -`.",
    ),
    (
        rb"Salted__|U2FsdGVkX1",  # the second is the first in base64
        "encrypted with OpenSSL",
        "Decrypt it with the cipher and options that encrypted it: `openssl enc -d … -in FILE -out backup.snap`.",
    ),
)
#: The signature of a file, its description, and the advice.
_FORMATS: tuple[tuple[bytes, str, str], ...] = (
    (rb"7z\xbc\xaf\x27\x1c", "a 7-Zip archive", "Unpack it: `7z x FILE`."),
    (rb"PK\x03\x04", "a zip file with other files", "Unpack it, and use the snapshot in it: `unzip FILE`."),
    (rb"Rar!", "a RAR archive", "Unpack it: `unrar x FILE`."),
    *_ENCRYPTIONS,
    # gzip's 1f 8b as UTF-16, or as UTF-8 with a U+FFFD for the 8b.
    (rb"\xff\xfe\x1f\0|\x1f\xef\xbf\xbd", "an archive that a program saved as text, which loses bytes", _AS_BYTES),
    (rb"\x1f\xc2\x8b", "an archive as UTF-8", "Convert it back: `iconv -f UTF-8 -t LATIN1 FILE > backup.snap`."),
    (rb"(?i:1f8b08)", "an archive in hexadecimal", "Convert it back: `xxd -r -p FILE > backup.snap`."),
    (rb"[0-9a-f]{8}: 1f8b 08", "a hex dump of an archive", "Convert it back: `xxd -r FILE > backup.snap`."),
    (rb"version https://git-lfs", "a Git LFS pointer, not the file itself", "Get the file: `git lfs pull`."),
    (
        STATE_DUMP,
        "the JSON that `nomad operator snapshot state` prints, which lacks variables and other tables",
        "Nomad can't restore it. Back up the snapshot that the command read.",
    ),
    (rb"%PDF", "a PDF", ADVICE),
    (rb"SQLite format 3", "an SQLite database", ADVICE),
)

#: An error message from a server, proxy or client that was saved instead of a snapshot, and the advice.
_SAVED_ERRORS: tuple[tuple[str, str], ...] = (
    (r"permission denied|\b403\b", "Set NOMAD_TOKEN to a management token, and save it again."),
    (r"acl token|\b401\b", "Set NOMAD_TOKEN to a token of this cluster, and save it again."),
    (r"no cluster leader|not ready to serve", "Wait until a leader is elected, and save it again."),
    (r"curl: \(\d+\)|connection refused", "Check NOMAD_ADDR, and save it again."),
    (r"^HTTP/\S+ 3\d\d|sign in|log ?in", "Use the address of a Nomad server, without a login page in front of it."),
    (r"written to", "This is the command's output. The snapshot is in the file that it names."),
)

#: Only text with one of these words is quoted. Other text may be a secret, such as a key in the wrong place.
_ERROR = re.compile(
    r"error|denied|fail|refused|forbidden|unauthori[sz]ed|unavailable|invalid|not found|no cluster leader|not ready"
    r"|time[d ]*out|gateway|curl:|HTTP/|sign in|log ?in|written to",
    re.IGNORECASE,
)
_LONG_WORD = re.compile(r"[\w+/=-]{24,}")  # a token or a key


def foreign_encryption(head: bytes) -> str:
    """Return why a file is not checked if snapkit can't decrypt its format, with advice. Otherwise ""."""
    for signature, description, advice in _ENCRYPTIONS:
        if re.match(signature, head, re.DOTALL):
            return f"Not checked, because it is {description}. {advice}"
    return ""


def not_a_snapshot(head: bytes) -> ArchiveError:
    """Return the error for a file that is not a snapshot."""
    return _rejection_error(head, *describe_content(head))


def _rejection_error(head: bytes, description: str, advice: str) -> ArchiveError:
    go_error = "gzip: invalid header"
    if len(head) < GZIP_HEADER:
        go_error = "unexpected EOF"
    if not head:
        go_error = "EOF"
    nomad = f"failed to decompress snapshot: {go_error}"
    return ArchiveError(
        f"This is not a Nomad snapshot ({description}).", "byte 0", advice, nomad, "archive.not-a-snapshot"
    )


def reject_other_nomad_file(head: bytes, path: Path | None) -> None:
    """Raise the error for a debug bundle or a BoltDB file. A bundle has gzip files that look like backups."""
    tar = head
    if head.startswith(GZIP_MAGIC):
        with suppress(zlib.error):
            tar = zlib.decompressobj(GZIP_WBITS).decompress(head, 3 * BLOCK)
    if any(_BUNDLE_MEMBER.match(tar, start) for start in (0, 2 * BLOCK)):  # a PAX header can come first
        raise _rejection_error(head, DEBUG_BUNDLE, SOURCE_ADVICE)
    if head[_BOLT_MAGIC] == MAGIC.to_bytes(4, "little"):
        raise _rejection_error(head, *_describe_boltdb(path))


def _describe_boltdb(path: Path | None) -> tuple[str, str]:
    if path is not None:
        with suppress(OSError, SnapshotError), open_regular(path, follow_links=True) as file:
            buckets = BoltFile(file).buckets
            if isinstance(buckets, dict) and is_client_state(buckets):
                return CLIENT_STATE, SOURCE_ADVICE
            if isinstance(buckets, dict) and b"logs" in buckets:
                return (
                    "the Raft log of a server",
                    f"Read it {_AS_LOG}. For the state, pass the server's data directory.",
                )
    return "a BoltDB file, such as a server's raft.db or a client's state.db", SOURCE_ADVICE


def describe_content(head: bytes) -> tuple[str, str]:
    """Return a description of a file, and the advice."""
    if not head.strip():
        return "the file is empty", ADVICE
    if not head.strip(b"\0"):
        return "it begins with zeros", ADVICE
    if head[_BOLT_MAGIC] == MAGIC.to_bytes(4, "little"):  # `reject_other_nomad_file()` sees only the outer file
        return "a BoltDB file, such as a server's raft.db", f"Unpack a Raft log first, and read it {_AS_LOG}."
    if head[257:262] == b"ustar":
        return "a tar that is not gzipped", ADVICE
    for signature, description, advice in _FORMATS:
        if re.match(signature, head, re.DOTALL):
            return description, advice
    text = one_line(head)
    if not text:
        return f"it begins with {head[:4].hex(' ')} and not with gzip's 1f 8b", ADVICE
    advice = next((advice for pattern, advice in _SAVED_ERRORS if re.search(pattern, text, re.IGNORECASE)), ADVICE)
    if text.startswith("<"):
        return f"it looks like HTML, perhaps a proxy's page{_quoted_error(_without_tags(text))}", advice
    if text.startswith(("{", "[")):
        return f"it looks like JSON{_quoted_error(text)}", advice
    return f"it is text{_quoted_error(text)}", advice


def _quoted_error(text: str) -> str:
    """Return the text as a quotation if it looks like an error message, or else ""."""
    if _ERROR.search(text):
        return f": {quoted(text)}"
    return ""


def one_line(head: bytes) -> str:
    """Return the start of a text file as one line, or "" for a binary file."""
    text = head.removeprefix(b"\xef\xbb\xbf").decode("utf-8", "ignore")
    if re.search(r"[\x00-\x08\x0e-\x1a\x1c-\x1f]", text) or len(text.encode()) < len(head) * 0.9:
        return ""
    return " ".join(text.split())


def _without_tags(html: str) -> str:
    return " ".join(re.sub(r"<[^>]*>?", " ", html).split())


def quoted(text: str) -> str:
    """Return a string from a file for a message, shortened and without credentials."""
    text = _LONG_WORD.sub("…", mask_credentials(text, lambda _: "…", free_text=True))
    return f"“{shorten_to_range(text, end=120)}”"
