"""Draws the lifecycle of a job's allocations on a time axis."""

from __future__ import annotations

from contextlib import ExitStack
from typing import TYPE_CHECKING, Any

import pandas as pd

from snapkit.archive import Source
from snapkit.charts.chart import (
    BAD,
    INK,
    PALE,
    QUIET,
    ROW,
    STRONG,
    Chart,
    date_axis,
    empty_chart,
    label_rows,
    require_rows,
    short,
)
from snapkit.report.text import counted
from snapkit.snapshot import Snapshot, enter_snapshot

if TYPE_CHECKING:
    from matplotlib.axes import Axes

#: The colours of the newest versions of a job, the newest first. Older versions are grey.
VERSIONS = ("#4c8bf5", "#5fc2b0", "#b79ae8", "#e3b95c")
OLDER = "#999999"
FAILED = ("failed", "lost")
TERMINAL = (*FAILED, "complete")
COLUMNS = ["Name", "NodeName", "Job.Version", "ClientStatus", "CreateTime", "End", "Restarts", "ExitCode"]


def allocation_chart(snapshot: Source | Snapshot, job: str | None = None, *, most: int = 25) -> Chart:
    """Return a chart with a bar for each allocation of a job, from its creation to its end.

    The colour is the allocation's last job version. Markers show restarts and failures. Nomad keeps only the last 10
    events of a task, so the label of a row can count more restarts than the row shows.

    Args:
        snapshot: Any source that `open()` accepts, or an open Snapshot (which stays open).
        job: The job as `namespace/ID`. Default: the job with the most restarts and failures.
        most: The number of allocations to show. Those that failed or restarted are preferred, then the newest.

    Raises:
        NotInSnapshotError: The snapshot has no such job.
    """
    require_rows(most)
    with ExitStack() as stack:
        opened = enter_snapshot(stack, snapshot)
        allocs = _allocations(opened)
        if job is not None:
            key = tuple(job.split("/", 1))
            if key not in set(zip(allocs["Namespace"], allocs["JobID"], strict=True)):  # a purged job can have some
                key = opened.find("jobs", job)
        elif len(allocs):
            key = _least_stable_job(allocs)
        else:
            return empty_chart(
                "Allocations over time", "The cluster has no allocations.", allocs.reindex(columns=COLUMNS)
            )
        events = opened.table("task_events")
        taken = opened.meta.created
    title = f"Allocations of {short('/'.join(key), 50)} over time"
    allocs = allocs[(allocs["Namespace"] == key[0]) & (allocs["JobID"] == key[1]) & allocs["CreateTime"].notna()]
    if allocs.empty:
        return empty_chart(title, "The job has no allocations.", allocs.reindex(columns=COLUMNS))
    if len(allocs) > most:
        title += f": the {most} worst or newest of {len(allocs):,}"
    allocs = allocs.sort_values(["Failures", "CreateTime"], kind="stable").tail(most)
    allocs = allocs.sort_values(["Name", "CreateTime"], kind="stable")
    last = allocs["ModifyTime"].max() if taken is None else taken
    ends = allocs["FinishedAt"].fillna(allocs["ModifyTime"]).where(allocs["ClientStatus"].isin(TERMINAL), last)
    allocs = allocs.assign(Row=range(len(allocs)), End=ends.fillna(allocs["CreateTime"]))
    restarts = events[(events["Type"] == "Restarting") & events["AllocID"].isin(allocs.index)].dropna(subset="Time")

    def draw(axes: Axes) -> None:
        _draw_versions(axes, allocs)
        failed = allocs[allocs["ClientStatus"].isin(FAILED)]
        rows = restarts["AllocID"].map(allocs["Row"])
        if len(restarts):
            axes.plot(
                _naive(restarts["Time"]), rows.to_numpy(), "|", color=STRONG, markersize=9, label="recent restart"
            )
        if len(failed):
            axes.plot(_naive(failed["End"]), failed["Row"].to_numpy(), "X", color=BAD, label="failed or lost")
        if taken is not None:
            axes.axvline(_naive(pd.Series([taken]))[0], color=INK, linewidth=0.8, linestyle=":", label="snapshot")
        records = allocs.to_dict("records")
        label_rows(axes, [_name(each) for each in records], [_outcome(each) for each in records])
        axes.grid(axis="y", color=PALE)
        axes.set_axisbelow(True)
        date_axis(axes)
        axes.figure.legend(loc="outside lower left", ncols=8, handlelength=1.2, columnspacing=1.2)

    return Chart(draw, ROW * len(allocs) + 1.15, title, allocs[COLUMNS])


def _allocations(snapshot: Snapshot) -> pd.DataFrame:
    """Return all allocations by ID, with their job's version and the outcome of their tasks."""
    columns = ["Namespace", "JobID", "Name", "NodeName", "ClientStatus", "CreateTime", "ModifyTime", "Job.Version"]
    allocs = snapshot.table("allocs", columns)
    allocs = allocs[~allocs.index.duplicated(keep="last")]
    states = snapshot.table("task_states")
    states = states.assign(ExitCode=states["LastExitCode"].where(states["Failed"].fillna(False)))
    tasks = states.groupby("AllocID").agg({"Restarts": "sum", "FinishedAt": "max", "ExitCode": "max"})
    allocs = allocs.join(tasks).fillna(
        {"Restarts": 0, "Job.Version": 0, "Name": "", "NodeName": "", "ClientStatus": ""}
    )
    return allocs.assign(Failures=allocs["Restarts"] + allocs["ClientStatus"].isin(FAILED))


def _least_stable_job(allocs: pd.DataFrame) -> tuple[str, ...]:
    """Return the job with the most restarts and failures. If there are none, the one with the most allocations."""
    jobs = allocs.groupby(["Namespace", "JobID"], dropna=False)["Failures"].agg(["sum", "size"])
    return tuple(map(str, jobs.sort_values(["sum", "size"], kind="stable").index[-1]))


def _draw_versions(axes: Axes, allocs: pd.DataFrame) -> None:
    newest = sorted(allocs["Job.Version"].unique(), reverse=True)[: len(VERSIONS)]
    groups = [
        (f"version {version}", colour, allocs["Job.Version"] == version)
        for version, colour in zip(newest, VERSIONS, strict=False)
    ]
    groups.append(("older", OLDER, ~allocs["Job.Version"].isin(newest)))
    for label, colour, is_member in reversed(groups):
        bars = allocs[is_member]
        if len(bars):
            start, rows = _naive(bars["CreateTime"]), bars["Row"].to_numpy()
            axes.hlines(rows, start, _naive(bars["End"]), color=colour, linewidth=9, label=label)
            axes.plot(start, rows, "|", color=colour, markersize=9, markeredgewidth=2)  # if the bar is too short to see


def _naive(times: pd.Series[Any]) -> Any:
    """Return UTC times as a timezone-naive NumPy array."""
    return times.dt.tz_localize(None).to_numpy()


def _name(alloc: Any) -> str:
    """Return `front[0] on client2`."""
    name = alloc["Name"].removeprefix(f"{alloc['JobID']}.")
    return f"{short(name, 20)} on {short(alloc['NodeName'], 20) or '?'}"


def _outcome(alloc: Any) -> tuple[str, str]:
    """Return `v2, failed, exit code 137, 2 restarts`, and its colour."""
    parts = [f"v{alloc['Job.Version']}", short(alloc["ClientStatus"])]
    if pd.notna(alloc["ExitCode"]) and alloc["ExitCode"]:
        parts.append(f"exit code {alloc['ExitCode']}")
    if alloc["Restarts"]:
        parts.append(counted(int(alloc["Restarts"]), "restart"))
    colours = dict.fromkeys(FAILED, BAD) | {"complete": QUIET}
    return ", ".join(parts), colours.get(alloc["ClientStatus"], INK)
