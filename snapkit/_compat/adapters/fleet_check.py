"""Adds the JSON keys and the Prometheus gauges of the first release to the result of `fleet check`."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from types import SimpleNamespace
from typing import Any

from snapkit._compat.adapters.backups import (
    GAPS,
    NEWEST_GOOD,
    VERDICTS,
    frame_of,
    gaps_in,
    index_steps_back,
    is_outdated,
)
from snapkit._internal.display.frames import typed_frame
from snapkit._internal.display.html import plain_line
from snapkit.findings import SEVERITIES, Report
from snapkit.investigate.fleet.backup_metadata import Backup, created_at
from snapkit.investigate.fleet.cluster_backups import Cluster
from snapkit.investigate.fleet.nightly_check_output import FleetCheck
from snapkit.snapshot.export import records

OLD_VERDICTS = ("ok", "error", "unknown", "unread")  # `unknown` was for backups that were not verified
#: The lists that programs check for problems -> the kinds of problems in each.
LISTS = {
    "bad": ("damaged", "finding", "keys"),
    "gaps": ("missing",),
    "mixed": ("wrong-folder",),
    "stale": ("gone", "too-old"),
    "went_back": ("index",),
}
#: The gauges that only the first release had -> their help, and their labels after `cluster_id`.
GAUGES = {
    "archives": ("Backups by verdict.", "verdict"),
    "outdated_archives": ("Backups that another version of snapkit verified.",),
    "archive_bytes": ("Bytes of all backups.",),
    "gaps": ("Gaps in the series of backups.",),
    "newest_timestamp_seconds": ("When the newest backup was taken.",),
    "newest_good_findings": ("Findings of the newest good backup.", "severity"),
    "table_records": ("Records by table in the newest good backup.", "table"),
}
LABELLED_BY_ID = ("snapkit_fleet_newest_good_timestamp_seconds", "snapkit_fleet_table_bytes")


def _id_of(cluster: Cluster) -> str:
    return next((backup.cluster_id for backup in reversed(cluster.backups) if backup.cluster_id), "")


def _listed(result: FleetCheck) -> list[Backup]:
    return [backup for cluster in result.clusters for backup in cluster.listed]


# -- JSON


def to_json(call: Callable[..., dict[str, Any]], /, result: FleetCheck) -> dict[str, Any]:
    document, backups = call(result), _listed(result)
    verdicts = Counter(VERDICTS[backup.verdict] for backup in backups)
    good = [backup for cluster in result.clusters if (backup := cluster.newest_good)]
    lists = {name: [dict(p) for p in document["problems"] if p["kind"] in kinds] for name, kinds in LISTS.items()}
    _add_old_keys(lists, result)
    return document | {
        "archives": len(backups),
        "read": result.read,
        "verdicts": {verdict: verdicts[verdict] for verdict in OLD_VERDICTS},
        "outdated": {"archives": sum(map(is_outdated, backups)), "checks": []},  # a store does not list the checks
        "newest_good": list(records(frame_of(good)[NEWEST_GOOD])),
        "failures": document["errors"],
        **lists,
    }


def _add_old_keys(lists: dict[str, list[dict[str, Any]]], result: FleetCheck) -> None:
    """Add the keys that each problem had in its list."""
    backups = {plain_line(backup.file): backup for backup in _listed(result)}
    for problem in lists["bad"]:
        if backup := backups.get(problem["file"]):
            problem |= Report(backup.file, backup.findings, backup.target, version_range=backup.version).to_json()
    steps_back = {row["After"]: row for row in records(index_steps_back(backups.values()))}
    for problem in lists["went_back"]:
        problem |= steps_back.get(problem["file"], {})
    for cluster in result.clusters:
        gaps = [problem for problem in lists["gaps"] if problem["cluster"] == plain_line(cluster.name)]
        for problem, row in zip(gaps, records(typed_frame(GAPS, _gap_rows(cluster))), strict=False):
            problem |= row
        for problem in (problem for problem in lists["mixed"] if problem["cluster"] == plain_line(cluster.name)):
            problem |= {
                "Source": problem["file"],
                "Folder": problem["file"].rpartition("/")[0],
                "Usual": _id_of(cluster),
            }


def _gap_rows(cluster: Cluster) -> Iterator[tuple[Any, ...]]:
    files = {created_at(backup): backup.file for backup in cluster.backups}
    for gap in (gap for gap in cluster.gaps if not gap.open):
        lengths = gap.end - gap.start, cluster.interval
        ends = files.get(gap.start, ""), files.get(gap.end, "")
        yield _id_of(cluster), gap.start, gap.end, *lengths, gap.missing, len(gap.taken), *ends


# -- metrics


def to_prometheus(call: Callable[..., bytes], /, result: FleetCheck) -> bytes:
    text = call(result).decode()  # first, because it reports a missing package
    from prometheus_client import generate_latest
    from prometheus_client.core import GaugeMetricFamily
    from prometheus_client.parser import text_string_to_metric_families

    ids = {cluster.name: _id_of(cluster) for cluster in result.clusters}
    families = list(text_string_to_metric_families(text))
    for sample in (sample for family in families if family.name in LABELLED_BY_ID for sample in family.samples):
        sample.labels["cluster_id"] = ids.get(sample.labels["cluster"], "")
    gauges = {
        name: GaugeMetricFamily(f"snapkit_fleet_{name}", f"{help_} Deprecated.", labels=["cluster_id", *labels])
        for name, (help_, *labels) in GAUGES.items()
    }
    for name, labels, value in _samples(result):
        gauges[name].add_metric(labels, value)
    collector: Any = SimpleNamespace(collect=lambda: [*families, *gauges.values()])
    return bytes(generate_latest(collector))


def _samples(result: FleetCheck) -> Iterator[tuple[str, Sequence[str], float]]:
    """Yield the name, the labels and the value of each sample of `GAUGES`."""
    by_id: dict[str, list[Backup]] = defaultdict(list)
    for backup in _listed(result):
        by_id[backup.cluster_id].append(backup)
    keep = next((cluster.keep for cluster in result.clusters), None)
    gaps = Counter(gaps_in(_listed(result), None, result.now, keep)["ClusterID"])
    for cluster_id, backups in sorted(by_id.items()):
        verdicts = Counter(VERDICTS[backup.verdict] for backup in backups)
        yield from (("archives", [cluster_id, verdict], verdicts[verdict]) for verdict in OLD_VERDICTS)
        yield "outdated_archives", [cluster_id], sum(map(is_outdated, backups))
        yield "archive_bytes", [cluster_id], sum(backup.size or 0 for backup in backups)
        yield "gaps", [cluster_id], gaps[cluster_id]
        cluster = Cluster(cluster_id, tuple(backups), result.now)
        if cluster.dated:
            yield "newest_timestamp_seconds", [cluster_id], max(map(created_at, cluster.dated)).timestamp()
        if good := cluster.newest_good:
            findings = Counter(finding.severity for finding in good.findings)
            yield from (("newest_good_findings", [cluster_id, level], findings[level]) for level in SEVERITIES)
            yield from (("table_records", [cluster_id, table.name], table.count) for table in good.tables)
