"""The files that a lock-out keeps in the work directory."""

from __future__ import annotations

import json
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path

from snapkit._internal.files import atomic, lock, open_regular, path_exists, read_errors
from snapkit._internal.formats import LOCK_OUT
from snapkit.errors import SnapshotError, SourceError
from snapkit.restore.planning.lock_out_warning import RECORD_FILE

TOKEN_FILE = "management-token"
NEW_TOKENS_FILE = "new-tokens.tsv"  # the secrets of the tokens that were brought back
EVIDENCE_FILE = "evidence.snap"  # Later ones are numbered.


@dataclass(frozen=True, slots=True)
class LockOutRecord:
    """The latest lock-out of a work directory. A token's name proves nothing, because an intruder can choose it."""

    cluster_id: str
    run: str = field(default_factory=lambda: secrets.token_hex(4))  # part of the names of its tokens
    finished: str = ""  # the time in UTC; empty if it has not finished
    index: int = 0  # the Raft index at which its last token was created. All that is older may have been copied
    # The records of snapkit 0.9.0 lack the fields below.
    began: int = 0  # the Raft index of the first evidence that a lock-out has saved in this directory
    can_rotate_key: bool = True  # False if the server has no keyring, or is a served snapshot
    returning: str = ""  # the ID of the object that the way back is about to write
    returned: tuple[str, ...] = ()  # the IDs of those that it has brought back, also after earlier lock-outs
    new_tokens: tuple[str, ...] = ()  # the accessor IDs of the tokens that it has created
    # The records up to snapkit 0.10.0 lack this one.
    writes: tuple[int, ...] = ()  # the Raft indexes at which it has brought back binding rules and policies
    # The records up to snapkit 0.10.0 lack this one.
    own_tokens: tuple[str, ...] = ()  # the accessor IDs of the tokens that the token file had when a lock-out began


def read_record(work: Path, cluster_id: str) -> LockOutRecord | None:
    """Return the record of this cluster's lock-out, if one has begun."""
    path = work / RECORD_FILE
    with read_errors(path):
        if not path_exists(path):
            return None
        with open_regular(path) as file:
            content = file.read()
    try:
        stored = json.loads(content)
        LOCK_OUT.require_known(LOCK_OUT.number_of(stored["schema"]) or 0, str(path))
        record = LockOutRecord(
            cluster_id=stored["cluster_id"],
            run=str(stored["run"]),
            finished=str(stored["finished"]),
            index=int(stored["index"]),
            began=int(stored.get("began", 0)),
            can_rotate_key=stored.get("can_rotate_key") is not False,
            returning=str(stored.get("returning", "")),
            returned=tuple(map(str, stored.get("returned", ()))),
            new_tokens=tuple(map(str, stored.get("new_tokens", ()))),
            writes=tuple(map(int, stored.get("writes", ()))),
            own_tokens=tuple(map(str, stored.get("own_tokens", ()))),
        )
    except (ValueError, KeyError, TypeError, OverflowError, RecursionError) as error:
        raise SourceError("The record of the lock-out is damaged.", str(path), "Move it aside.") from error
    return record if record.cluster_id == cluster_id else None


def refuse_other_cluster(work: Path, cluster_id: str) -> None:
    """Raise an error if the token file may have another cluster's only token. A tunnel can give both one address."""
    if read_record(work, cluster_id) is None and path_exists(work / RECORD_FILE):
        message = "The work directory has the lock-out of another cluster, and may have its only token."
        raise SnapshotError(message, str(work), "Set `work` to another directory, and run all cells again.")


def write_record(work: Path, record: LockOutRecord) -> None:
    with atomic(work / RECORD_FILE, overwrite=True) as file:
        file.write(json.dumps({"schema": LOCK_OUT.schema, **asdict(record)}).encode())


def evidence_files(work: Path) -> list[Path]:
    """Return the states that were saved before deletions, the oldest first."""
    files = [*work.glob(EVIDENCE_FILE), *work.glob("evidence-[0-9]*.snap")]
    return sorted(files, key=lambda path: (len(path.name), path.name))


@contextmanager
def token_file_lock(work: Path) -> Iterator[None]:
    """Keep other notebooks from replacing the token file. Two people on one host can have the same directory."""
    try:
        file = (work / f"{TOKEN_FILE}.lock").open("ab")
    except OSError as error:
        message = f"The work directory can't be written ({error.strerror})."
        raise SourceError(message, str(work), "Set `work` to another directory, and run all cells again.") from error
    with file:
        with read_errors(file.name):
            is_locked = lock(file.fileno())
        if not is_locked:
            advice = "When it has ended, run all cells again."
            raise SnapshotError("Another notebook is writing tokens to this directory.", str(work), advice)
        yield
