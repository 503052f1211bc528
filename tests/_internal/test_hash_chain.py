"""Logs open after an editor or a file transfer changed how their lines end. Every other change is found."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from pathlib import Path

import pytest

import snapkit
from snapkit._internal.formats import EVIDENCE
from snapkit._internal.hash_chain import ChainError, ChainWriter, read_chain
from snapkit.checks import evidence
from snapkit.errors import SnapshotError, SourceError

BOM = b"\xef\xbb\xbf"
HARMLESS: dict[str, Callable[[bytes], bytes]] = {
    "CRLF": lambda data: data.replace(b"\n", b"\r\n"),
    "CR": lambda data: data.replace(b"\n", b"\r"),
    "byte order mark": lambda data: BOM + data,
    "empty lines at the end": lambda data: data + b"\r\n \n",
    "no last line end": lambda data: data.removesuffix(b"\n"),
    "all of Windows": lambda data: BOM + data.replace(b"\n", b"\r\n").removesuffix(b"\r\n"),
}


@pytest.fixture
def case(tmp_path: Path) -> snapkit.Case:
    case = snapkit.Case(tmp_path / "case.jsonl")
    for text in ("first", "second", "third"):
        case.note(text)
    return case


def notes(case: snapkit.Case) -> list[str]:
    return [entry["note"] for entry in case.entries]


@pytest.mark.parametrize("change", HARMLESS.values(), ids=HARMLESS)
def test_a_case_file_opens_and_goes_on_with_other_line_ends(
    change: Callable[[bytes], bytes], case: snapkit.Case
) -> None:
    case.path.write_bytes(change(case.path.read_bytes()))
    assert notes(case) == ["first", "second", "third"]
    case.note("fourth")
    assert notes(case) == ["first", "second", "third", "fourth"]


@pytest.mark.parametrize("copy_too", [False, True])
@pytest.mark.parametrize("change", HARMLESS.values(), ids=HARMLESS)
def test_evidence_opens_and_goes_on_with_other_line_ends(
    change: Callable[[bytes], bytes], copy_too: bool, tmp_path: Path
) -> None:
    log = tmp_path / "evidence.jsonl"
    for number in range(3):
        with ChainWriter(log, EVIDENCE, keep_copy=True) as writer:
            writer.append({"sources": [], "n": number})
    for path in (log, tmp_path / "evidence.jsonl.head")[: 1 + copy_too]:
        path.write_bytes(change(path.read_bytes()))
    newest = evidence.check(log)
    assert newest == ([], evidence.EvidenceEntry(3, read_chain(log, EVIDENCE).hashes[-1]))
    with ChainWriter(log, EVIDENCE, keep_copy=True) as writer:
        writer.append({"sources": []})
    problems, newest_entry = evidence.check(log, anchor=newest[1].sha256)
    assert (problems, newest_entry.number) == ([], 4)


def test_every_other_character_is_protected(case: snapkit.Case) -> None:
    data = case.path.read_bytes()
    protected = len(b"".join(data.splitlines(keepends=True)[:2]))
    for position in range(protected):
        for new in (b" ", b"", data[position : position + 1] + b"\n"):
            changed = data[:position] + new + data[position + 1 :]
            case.path.write_bytes(changed)
            with pytest.raises(ChainError):
                notes(case)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("cut", [2, 30, 200])
def test_a_case_file_without_its_end_is_not_shown_as_whole(cut: int, case: snapkit.Case) -> None:
    case.path.write_bytes(case.path.read_bytes()[:-cut])
    with pytest.raises(SnapshotError, match="The last entry is incomplete"):
        notes(case)


@pytest.mark.runs("always")
def test_a_case_file_without_its_beginning_is_not_shown_as_whole(case: snapkit.Case) -> None:
    case.path.write_bytes(b"".join(case.path.read_bytes().splitlines(keepends=True)[1:]))
    with pytest.raises(SnapshotError, match="The entries before number 2 are missing"):
        notes(case)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("other", [b"hello\nworld\n", b"hello", b'{"a":1}\n', b"\x1f\x8b\x00\n\x01", BOM])
def test_a_file_of_another_kind_is_not_reported_as_altered(other: bytes, case: snapkit.Case) -> None:
    case.path.write_bytes(other)
    with pytest.raises(ChainError, match=r"The file is not in the snapkit\.case format\. Specify another file\."):
        notes(case)


@pytest.mark.runs("always")
def test_a_log_whose_first_line_was_altered_is_reported_as_altered(case: snapkit.Case) -> None:
    case.path.write_bytes(case.path.read_bytes().replace(b"first", b"other"))
    with pytest.raises(ChainError, match="This line or the one before it was altered"):
        notes(case)
    case.path.write_bytes(case.path.read_bytes().replace(b'"note"', b'"text" '))
    with pytest.raises(ChainError, match="line 1: This line or the one before it was altered"):
        notes(case)


@pytest.mark.runs("always")
def test_a_log_goes_on_after_the_disk_was_full_at_its_first_line(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log, write = tmp_path / "evidence.jsonl", os.write

    def write_a_part(handle: int, data: memoryview) -> int:
        if os.fstat(handle).st_size:
            raise OSError(errno.ENOSPC, "No space left on device")
        return write(handle, data[:30])

    with monkeypatch.context() as full, ChainWriter(log, EVIDENCE) as writer:
        full.setattr(os, "write", write_a_part)
        with pytest.raises(SourceError, match="No space left on device"):
            writer.append({"sources": []})
    with ChainWriter(log, EVIDENCE) as writer:
        writer.append({"sources": []})
    assert len(read_chain(log, EVIDENCE).lines) == 1
