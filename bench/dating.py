"""Measures how well Raft indexes date records: each table's times are hidden, and compared with the result.

    python -m bench.dating                        # print the results
    python -m bench.dating --write bench/dating.md # and save them

It uses all real archives in data/, and a generated week with known times. In that week, the leaders' clocks differ, one
is ten minutes ahead for two hours, some records keep an old time, and others come from another region. The archive
data/every-table is left out, because its times do not fit its indexes.
"""

from __future__ import annotations

import argparse
import random
import tempfile
from bisect import bisect
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np
import pandas as pd

import snapkit
from snapkit import archive
from snapkit._internal.schema.codec import UNIX_EPOCH, pack
from snapkit._internal.schema.types import BY_TABLE
from snapkit.analysis.actions.clock import INDEX_TIME_PAIRS, TOLERANCE, Clock, IndexTimePair, read_pairs, times

if TYPE_CHECKING:
    from numpy.typing import NDArray

DATA = Path(__file__).parent.parent / "data"
MADE_UP = "every-table"
ENOUGH = 0.95  # the share of true times that must be inside their window in every archive

SECOND = 1_000_000_000
DAY = 86_400 * SECOND
MONDAY = 1_795_392_000 * SECOND  # 2026-11-23


#: Pairs that look reliable but are not, because a write can set one field without the other.
UNTRUSTED: tuple[IndexTimePair, ...] = (
    IndexTimePair(
        "allocs", "ModifyIndex", "ModifyTime", "transitions, promotions and successors change only the index"
    ),
    IndexTimePair("deployments", "ModifyIndex", "ModifyTime", "the time may be that of an allocation, or an old one"),
    IndexTimePair(
        "host_volumes", "CreateIndex", "CreateTime", "taken before the client creates the volume, maybe by minutes"
    ),
    IndexTimePair("host_volumes", "ModifyIndex", "ModifyTime", "a node that reports the volume changes only the index"),
    IndexTimePair(
        "csi_volumes", "CreateIndex", "CreateTime", "taken before the plugin creates the volume, maybe by minutes"
    ),
    IndexTimePair("csi_volumes", "ModifyIndex", "ModifyTime", "no test snapshot of a real cluster shows it"),
    IndexTimePair(
        "root_keys", "CreateIndex", "CreateTime", "the key's own age, which it keeps when it moves into this table"
    ),
    IndexTimePair(
        "root_key_meta", "CreateIndex", "CreateTime", "the key's own age, which it keeps when it is replicated"
    ),
    IndexTimePair(
        "periodic_launches", "ModifyIndex", "Launch", "when it was due; for a new job, the time of registration"
    ),
    IndexTimePair("nodes", "ModifyIndex", "StatusUpdatedAt", "whole seconds, and drains change only the index"),
)


def name_of(pair: IndexTimePair) -> str:
    """Return the time of a pair with its table, such as `evals.CreateTime`."""
    return f"{pair.table}.{pair.time}"


class Share(NamedTuple):
    """The number of hidden times inside their windows, and the width of these windows."""

    pairs: int
    inside: int
    width: float  # the median in seconds, including both tolerances

    @property
    def share(self) -> float:
        return self.inside / self.pairs


def hidden(
    clock: Clock, snapshots: Sequence[snapkit.Snapshot], stamp: IndexTimePair, truth: Mapping[int, int] | None = None
) -> Share | None:
    """Hide the times of a table, and date its indexes with the other tables. Return None if it has no times.

    Args:
        clock: The clock of the snapshots.
        snapshots: Snapshots of one cluster.
        stamp: The time field of the table.
        truth: The true time of each index in Unix nanoseconds. By default, the hidden times count as true.
    """
    pairs = dict.fromkeys(pair[:2] for snapshot in snapshots for pair in read_pairs(snapshot, [stamp]))
    if not pairs:
        return None
    rest = Clock([pair for pair in clock.pairs if pair.Table != stamp.table])
    indexes = [index for index, _ in pairs]
    return share(rest, indexes, [time if truth is None else truth[index] for index, time in pairs])


def share(clock: Clock, indexes: Sequence[int], true: Sequence[int] | NDArray[np.int64]) -> Share:
    """Count the true times (in Unix nanoseconds) inside the windows of their indexes."""
    early, late = (pd.Series(times(side)) for side in clock.windows(indexes))
    moments = pd.Series(pd.to_datetime(np.asarray(true), utc=True))
    inside = (early.isna() | (early <= moments)) & (late.isna() | (moments <= late))
    return Share(len(inside), int(inside.sum()), float((late - early).dt.total_seconds().median()))


# -- a generated week with known times


@dataclass(frozen=True, slots=True)
class Entry:
    """An entry of the Raft log."""

    index: int
    moment: int  # the true time
    stamp: int  # the time by the leader's clock


def make_week(target: Path, seed: int = 0, entries: int = 6_000) -> dict[int, int]:
    """Write the archive of a generated week.

    Returns:
        The true time of each index, in Unix nanoseconds.
    """
    chosen = random.Random(seed)
    log = list(_log(chosen, entries))
    state = b"".join([b"\x80", *_records(chosen, log)])
    end = log[-1].moment + 60 * SECOND
    meta = {"Version": 1, "ID": f"2-{log[-1].index}-{end // 1_000_000}", "Index": log[-1].index, "Term": 2}
    archive.write(target, meta, [state], len(state), overwrite=True)
    return {entry.index: entry.moment for entry in log}


def _log(chosen: random.Random, entries: int) -> Iterator[Entry]:
    """Generate entries, many by day and few by night, with the times of the current leader's clock."""
    moments = sorted(
        MONDAY + day * DAY + int(chosen.triangular(0, 24, 14) * 3_600 * SECOND)
        for day in range(7)
        for _ in range(entries // 7)
    )
    terms = sorted(chosen.randrange(len(moments)) for _ in range(9))  # Another server becomes leader at these entries.
    skews = [chosen.gauss(0, 0.1) for _ in range(3)]  # the error of each server's clock, in seconds
    ahead = range(MONDAY + 2 * DAY + 14 * 3_600 * SECOND, MONDAY + 2 * DAY + 16 * 3_600 * SECOND)
    for index, moment in enumerate(moments, start=8):
        skew = skews[bisect(terms, index) % 3]
        if moment in ahead:
            skew += 600  # until somebody sets it back
        delay = min(chosen.expovariate(1 / 0.02), 0.5)
        yield Entry(index, moment, moment + int((skew - delay) * SECOND))


def _records(chosen: random.Random, log: Sequence[Entry]) -> Iterator[bytes]:
    """Yield a record for each entry, in a random table. Older evaluations are deleted, so their indexes are unknown."""
    yield _record("cluster_metadata", {"ClusterID": "made-up", "CreateTime": MONDAY})
    yield _record("indexes", {"Key": "acl_token_bootstrap", "Value": 8})  # otherwise, all tokens would be copies
    for number, entry in enumerate(log):
        table = chosen.choices(
            ("evals", "allocs", "job_versions", "variables", "acl_tokens", "acl_policies", "deployments", "nodes"),
            (40, 20, 5, 8, 1, 6, 5, 15),
        )[0]
        old = entry.stamp - int(chosen.expovariate(1 / 3_600) * SECOND)  # the time of an earlier write
        name = f"{table}-{entry.index}"
        made: dict[str, Any] = {"CreateIndex": entry.index, "ModifyIndex": entry.index, "Namespace": "default"}
        match table:
            case "evals" if number < len(log) * 0.7:
                continue
            case "evals":
                earlier = log[max(0, number - chosen.randrange(1, 6))]
                made |= {"ID": name, "Status": "complete", "CreateIndex": earlier.index, "CreateTime": earlier.stamp}
                made["ModifyTime"] = old if chosen.random() < 0.03 else entry.stamp
            case "allocs":
                made |= {"ID": name, "CreateTime": entry.stamp, "ModifyTime": old}
            case "job_versions":
                stop = chosen.random() < 0.1
                made |= {"ID": name, "Version": 0, "Stop": stop, "JobModifyIndex": entry.index}
                made["SubmitTime"] = old if stop else entry.stamp
            case "variables":
                made |= {"Path": name, "CreateTime": entry.stamp, "ModifyTime": entry.stamp}
            case "acl_tokens":  # Some are copies of older tokens from another region.
                stamp = entry.stamp - (400 * DAY if chosen.random() < 0.1 else 0)
                made |= {"AccessorID": name, "Name": name, "CreateTime": _go_time(stamp)}
            case "deployments":
                made |= {
                    "ID": name,
                    "CreateTime": entry.stamp - int(chosen.expovariate(20) * SECOND),
                    "ModifyTime": old,
                }
            case "acl_policies":
                made |= {"Name": name}
            case "nodes":
                made |= {"ID": name, "Name": name}
        yield _record(table, made)


def _record(table: str, fields: Mapping[str, Any]) -> bytes:
    return bytes([BY_TABLE[table].byte]) + pack(fields)


def _go_time(nanoseconds: int) -> bytes:
    """Encode a time as Go's time.Time.MarshalBinary does."""
    seconds, rest = divmod(nanoseconds, SECOND)
    return b"\1" + (seconds + UNIX_EPOCH).to_bytes(8, "big") + rest.to_bytes(4, "big") + b"\xff\xff"


# -- the page


def real_archives() -> list[Path]:
    return sorted(path for path in DATA.glob("*/*.snap") if path.parent.name != MADE_UP)


def report() -> str:
    """Return the page of results."""
    named: dict[str, list[Path]] = {str(p.relative_to(DATA).with_suffix("")): [p] for p in real_archives()}
    named["v2.0.5, the week"] = [path for path in real_archives() if path.parent.name == "v2.0.5"]
    found: dict[str, dict[str, Share]] = {}
    for name, paths in named.items():
        snapshots = [snapkit.open(path) for path in paths]
        clock = Clock.of(*snapshots)
        for stamp in (*INDEX_TIME_PAIRS, *UNTRUSTED):
            if (one := hidden(clock, snapshots, stamp)) is not None:
                found.setdefault(name_of(stamp), {})[name] = one
    about = __doc__.split("\n\n")
    lines = [
        "# Dating by Raft index\n",
        about[0] + "\n",
        about[2].rstrip() + "\n",
        f"The tolerance is {TOLERANCE / 10**9:g} s on either side, and in the widths.",
        f"What has less than {ENOUGH:.0%} of its true times inside their windows on any archive is no clock.\n",
        "## Trusted\n",
        *_table(found, INDEX_TIME_PAIRS),
        "\n## Not trusted\n",
        "Some would pass on these archives; what speaks against them is in `bench/dating.py`.\n",
        *_table(found, UNTRUSTED),
        "\n## By archive\n",
        *_by_archive(found, list(named)),
        "\n## A made week\n",
        *_made(),
    ]
    return "\n".join(lines) + "\n"


def _table(found: Mapping[str, Mapping[str, Share]], stamps: Sequence[IndexTimePair]) -> Iterator[str]:
    yield "| time | archives | pairs | inside, at least | median width |\n| --- | --- | --- | --- | --- |"
    for stamp in stamps:
        shares = found.get(name_of(stamp), {})
        least = f"{min(one.share for one in shares.values()):.0%}" if shares else "none has it"
        width = f"{_median([one.width for one in shares.values()])}"
        yield f"| {name_of(stamp)} | {len(shares)} | {sum(one.pairs for one in shares.values())} | {least} | {width} |"


def _by_archive(found: Mapping[str, Mapping[str, Share]], names: Sequence[str]) -> Iterator[str]:
    """Yield a table with the times inside their windows, and the median width of the windows."""
    yield "Times inside of those hidden, and the median width.\n"
    yield f"| time | {' | '.join(names)} |\n| --- |{' --- |' * len(names)}"
    for stamp in INDEX_TIME_PAIRS:
        shares = found.get(name_of(stamp), {})
        cells = [
            f"{one.inside}/{one.pairs}, {_median([one.width])}" if (one := shares.get(name)) else "" for name in names
        ]
        yield f"| {name_of(stamp)} | {' | '.join(cells)} |"


def _made() -> Iterator[str]:
    with tempfile.TemporaryDirectory() as folder:
        target = Path(folder) / "week.snap"
        truth = make_week(target)
        with snapkit.open(target) as snapshot:
            clock = Clock.of(snapshot)
            yield f"{len(truth):,} entries of Raft's log; {clock.note}.\n"
            yield "| what | indexes | inside | median width |\n| --- | --- | --- | --- |"
            for table in "acl_policies", "nodes":
                indexes = snapshot[table]["ModifyIndex"].tolist()
                yield _made_row(f"{table}, which have no times", share(clock, indexes, [truth[i] for i in indexes]))
            for stamp in INDEX_TIME_PAIRS:
                if (one := hidden(clock, [snapshot], stamp, truth)) is not None:
                    yield _made_row(f"{name_of(stamp)}, hidden", one)


def _made_row(what: str, one: Share) -> str:
    return f"| {what} | {one.pairs} | {one.share:.1%} | {_median([one.width])} |"


def _median(widths: Sequence[float]) -> str:
    known = [width for width in widths if width == width]
    return f"{np.median(known):.2f} s" if known else ""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", type=Path)
    options = parser.parse_args()
    page = report()
    print(page, end="")
    if options.write:
        options.write.write_text(page, encoding="utf-8")


if __name__ == "__main__":
    main()
