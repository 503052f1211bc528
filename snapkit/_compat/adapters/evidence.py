"""Signs evidence with an Ed25519 key, and checks the signatures.

Signed evidence is a directory. `NUMBER….json.sig` has the signature of an entry's line. `head.json` has the number and
the hash of the newest entry with their signature, which shows if entries were removed from the end.
"""

from __future__ import annotations

import base64
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, TypeAlias

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.serialization import load_pem_private_key, load_pem_public_key

from snapkit._internal.files import atomic, lock, open_regular, path_exists, path_is_dir, read_errors, refuse_windows
from snapkit._internal.formats import EVIDENCE
from snapkit._internal.hash_chain import GENESIS, as_written, canonical, digest, parse_canonical, parse_chain
from snapkit._internal.key_paths import shown_key_path
from snapkit.checks import evidence, evidence_folder
from snapkit.checks.evidence import EvidenceEntry, EvidenceProblem
from snapkit.errors import SnapshotError, SourceError

StrPath: TypeAlias = str | os.PathLike[str]
Checked: TypeAlias = tuple[Sequence[EvidenceProblem], EvidenceEntry]


def newest(folder: StrPath) -> EvidenceEntry:
    """Return the newest entry. Its number is 0 if there is none."""
    entries = _entries(Path(folder))
    if not entries:
        return EvidenceEntry(0, GENESIS)
    return EvidenceEntry(max(entries), digest(entries[max(entries)]))


def _entries(path: Path) -> dict[int, bytes]:
    """Return the lines of the evidence by number, up to the first one that was altered."""
    log = evidence.log_of(path)
    if path_is_dir(path) and not path_exists(log):
        data = evidence_folder.as_log(path)
    else:
        with read_errors(log), open_regular(log, follow_links=True) as file:
            data = as_written(file.read())
    chain = parse_chain(data, EVIDENCE, str(path))
    return {entry["number"]: line for entry, line in zip(chain.lines, data.splitlines(keepends=True), strict=False)}


# -- signing


def record_signed(
    record: Callable[..., EvidenceEntry], /, reports: Any, path: StrPath, *, sign_key: StrPath | None, **options: Any
) -> EvidenceEntry:
    """Add an entry, and sign it with the private key in a PEM file."""
    if sign_key is None:
        return record(reports, path, **options)
    key = _load_key(sign_key, Ed25519PrivateKey, lambda data: load_pem_private_key(data, password=None))
    folder = Path(path)
    with _locked(folder):
        entry = record(reports, folder, **options)
        with atomic(folder / f"{entry.number:06d}.json.sig", overwrite=True) as file:
            file.write(key.sign(_entries(folder)[entry.number]))
        head = {"schema": "snapkit.evidence-head/1", "number": entry.number, "sha256": entry.sha256}
        signature = base64.b64encode(key.sign(canonical(head))).decode()
        with atomic(folder / evidence_folder.HEAD, overwrite=True) as file:
            file.write(canonical(head | {"signature": signature}))
    return entry


@contextmanager
def _locked(folder: Path) -> Iterator[None]:
    """Create the directory, and lock it against other signers, so that `head.json` names the newest entry."""
    refuse_windows("Writing signed evidence")
    try:
        folder.mkdir(0o700, parents=True, exist_ok=True)
        handle = os.open(folder, os.O_RDONLY)
    except OSError as error:
        message = f"Signed evidence needs a directory ({error.strerror})."
        raise SourceError(message, str(folder), "Specify a writable directory.") from error
    try:
        if not lock(handle, evidence.TIMEOUT):
            raise SnapshotError("Another process is writing to this directory.", str(folder), "Wait for it to finish.")
        yield
    finally:
        os.close(handle)


def _load_key(path: StrPath, kind: type, load: Callable[[bytes], Any]) -> Any:
    try:
        with read_errors(Path(shown_key_path(path))):
            data = Path(path).read_bytes()
    except SnapshotError as error:
        raise error from None  # Its cause can repeat a key.
    with suppress(ValueError, TypeError, UnsupportedAlgorithm):  # their messages may quote the key
        if isinstance(key := load(data), kind):
            return key
    advice = "`openssl genpkey -algorithm ed25519` creates a private key, and `openssl pkey -pubout` its public key."
    raise SnapshotError(f"The file is not an unencrypted {kind.__name__} in PEM format.", os.fspath(path), advice)


# -- checking


def check_signed(
    check: Callable[..., Checked], /, path: StrPath, *, public_key: StrPath | None, **options: Any
) -> Checked:
    """Check the evidence, and that the key in a PEM file has signed each entry."""
    if public_key is None:
        return check(path, **options)
    key = _load_key(public_key, Ed25519PublicKey, load_pem_public_key)
    problems, last = check(path, **options)
    folder = evidence.log_of(path).parent
    others = [problem for problem in problems if problem.kind != "signature-unchecked"]
    return [*_check_entries(key, folder, _entries(Path(path))), *_check_head(key, folder, last), *others], last


def find_signed_problems(_: Callable[..., Any], /, path: StrPath, **options: Any) -> Sequence[EvidenceProblem]:
    """Return the problems of `check_signed()`."""
    return check_signed(evidence.check, path, **options)[0]


def _check_entries(key: Ed25519PublicKey, folder: Path, entries: dict[int, bytes]) -> Iterator[EvidenceProblem]:
    files = {file.name.partition(".")[0].partition("-")[0]: file for file in folder.glob(evidence.SIGNATURES)}
    for number, line in entries.items():
        file = files.get(f"{number:06d}")
        yield from _check_signature(key, line, _read(file) if file else b"", f"{folder}, entry {number}")


def _check_head(key: Ed25519PublicKey, folder: Path, last: EvidenceEntry) -> Iterator[EvidenceProblem]:
    path = folder / evidence_folder.HEAD
    head = parse_canonical(as_written(_read(path))) or {}
    signature = b""
    with suppress(KeyError, TypeError, ValueError):
        signature = base64.b64decode(head.pop("signature"), validate=True)
    if problems := list(_check_signature(key, canonical(head), signature, str(path))):
        yield from problems
    elif (head["number"], head["sha256"]) != last:
        kind = "entry-missing" if head["number"] > last.number else "head-altered"
        message = f"The newest signed entry is {head['number']}, and the evidence ends with entry {last.number}."
        yield EvidenceProblem(kind, "error", str(path), message)


def _check_signature(key: Ed25519PublicKey, data: bytes, signature: bytes, place: str) -> Iterator[EvidenceProblem]:
    if not signature:
        yield EvidenceProblem("signature-missing", "error", place, "It is not signed.")
        return
    try:
        key.verify(signature, data)
    except InvalidSignature:
        yield EvidenceProblem("signature-wrong", "error", place, "It was altered, or another key signed it.")


def _read(path: Path) -> bytes:
    """Return the content of a regular file, or nothing."""
    with suppress(OSError, SourceError), open_regular(path) as file:
        return file.read()
    return b""
