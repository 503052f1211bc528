"""Checks the Ed25519 signatures that evidence in the format of `evidence_folder.py` can have.

`NUMBER….json.sig` has the signature of an entry's line. `head.json` has the number and the hash of the newest entry
with their signature, which shows if entries were removed from the end.
"""

from __future__ import annotations

import base64
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from cryptography.hazmat.primitives.serialization import load_pem_public_key

from snapkit._internal.files import open_regular, path_exists, read_errors
from snapkit._internal.formats import EVIDENCE
from snapkit._internal.hash_chain import as_written, canonical, parse_canonical, parse_chain
from snapkit._internal.key_paths import shown_key_path
from snapkit.checks import evidence_folder
from snapkit.checks.recorded_files import Problem
from snapkit.errors import SnapshotError, SourceError


def signature_problems(
    path: Path, log: Path, last: tuple[int, str], public_key: str | os.PathLike[str]
) -> Iterator[Problem]:
    """Yield what the key has not signed. `last` is the number and the hash of the newest entry."""
    key, folder = _load_key(public_key), log.parent
    data = as_written(log.read_bytes()) if path_exists(log) else evidence_folder.as_log(path)
    files = {file.name.partition(".")[0].partition("-")[0]: file for file in folder.glob(evidence_folder.SIGNATURES)}
    for entry, line in zip(parse_chain(data, EVIDENCE, str(path)).lines, data.splitlines(keepends=True), strict=False):
        file = files.get(f"{entry['number']:06d}")
        yield from _check(key, line, _read(file) if file else b"", f"{folder}, entry {entry['number']}")

    head_file = folder / evidence_folder.HEAD
    head, signature = parse_canonical(as_written(_read(head_file))) or {}, b""
    with suppress(KeyError, TypeError, ValueError):
        signature = base64.b64decode(head.pop("signature"), validate=True)
    if problems := list(_check(key, canonical(head), signature, str(head_file))):
        yield from problems
    elif (head["number"], head["sha256"]) != last:
        message = f"The newest signed entry is {head['number']}, and the evidence ends with entry {last[0]}."
        yield "entry-missing" if head["number"] > last[0] else "head-altered", str(head_file), message


def _load_key(path: str | os.PathLike[str]) -> Ed25519PublicKey:
    try:
        with read_errors(Path(shown_key_path(path))):
            data = Path(path).read_bytes()
    except SnapshotError as error:
        raise error from None  # Its cause can repeat a key.
    with suppress(ValueError, UnsupportedAlgorithm):  # their messages may quote the key
        if isinstance(key := load_pem_public_key(data), Ed25519PublicKey):
            return key
    advice = "`openssl pkey -pubout` prints the public key of a private one."
    raise SnapshotError("The file is not a public Ed25519 key in PEM format.", os.fspath(path), advice)


def _check(key: Ed25519PublicKey, data: bytes, signature: bytes, place: str) -> Iterator[Problem]:
    if not signature:
        yield "signature-missing", place, "It is not signed."
        return
    try:
        key.verify(signature, data)
    except InvalidSignature:
        yield "signature-wrong", place, "It was altered, or another key signed it."


def _read(path: Path) -> bytes:
    """Return the content of a regular file, or nothing."""
    with suppress(OSError, SourceError), open_regular(path) as file:
        return file.read()
    return b""
