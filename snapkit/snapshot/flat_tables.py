"""Declares the flat tables, which have one row for each task, event, port and so on inside the stored records.

To add one, add an entry to `FLAT_TABLES`. Missing or empty strings are NaN, and all integers are Int64.
The store of `fleet` caches their rows, so a change of a table needs a migration of `formats.STORE`.
It computes them for many snapshots at once. So each table has the hidden column `_snapshot`, and a join on IDs or
names must include it. Numbers such as `_alloc` are unique across the snapshots.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from itertools import product
from typing import Any

import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc

from snapkit._internal.display.dataframe import STR
from snapkit._internal.model.reservations import BEFORE_POSTSTART, HOOKS, PHASES, phases_of
from snapkit._internal.model.statuses import CLIENT_TERMINAL, SYSTEM_TYPES
from snapkit._internal.schema.codec import Buffer, Mask
from snapkit._internal.schema.credentials import mask_credentials
from snapkit._internal.schema.task_events import with_masked_events
from snapkit._internal.schema.types import BY_TABLE, RecordType, fields
from snapkit.errors import RecordError
from snapkit.snapshot.arrow_frames import to_frame
from snapkit.snapshot.nested_columns import Own, Reader, Selection, dotted_columns, type_of_item
from snapkit.snapshot.tables import TEXT
from snapkit.snapshot.template_references import references
from snapkit.snapshot.versions_in_use import VersionsInUse

KEY, NUMBER, SNAPSHOT, VALUE = Own.KEY, Own.NUMBER, Own.SNAPSHOT, Own.VALUE
COUNTS = ("Running", "Starting", "Failed", "Queued")  # of a task group, in its job's summary
#: The columns with the key of the record that a row comes from, by the first of the `sources` of its table.
KEY_COLUMNS = {"jobs": ("Namespace", "JobID"), "allocs": ("AllocID",), "nodes": ("NodeID",), "evals": ("EvalID",)}


@dataclass(frozen=True, slots=True)
class FlatTable:
    """A table that is computed from stored records."""

    row: str  # what one row is
    selections: tuple[Selection, ...]
    #: Takes one DataFrame for each selection, and returns the table. Columns that begin with `_` are then dropped.
    combine: Callable[..., pd.DataFrame] = lambda frame: frame
    #: The column that `combine` derives from secrets. It gets them unmasked, and credentials in it are masked.
    from_secrets: str = ""
    has_messages: bool = False  #: Whether it shows the messages of task events
    counts_resources: bool = False  #: Whether `combine` also takes `counts_poststart`, which depends on the release
    #: Whether its rows are the items of the first selection, in their order. Then it has their other fields too
    has_item_fields: bool = False
    has_versions_in_use: bool = False  #: Whether its selections of `jobs` also get the versions that allocations run

    @property
    def sources(self) -> list[str]:
        """The stored tables that it is computed from."""
        selected = list(dict.fromkeys(selection.table for selection in self.selections))
        return [*selected, "allocs"] if self.has_versions_in_use else selected

    @property
    def fields_of_item(self) -> list[str]:
        """The names that `item_fields()` takes, apart from longer paths."""
        if not self.has_item_fields:
            return []
        return list(fields(type_of_item(*self._items).struct))

    @property
    def _items(self) -> tuple[RecordType, list[str]]:
        """The records of the first selection, and the nested lists and maps that lead to its rows."""
        selection = self.selections[0]
        return BY_TABLE[selection.table], [path for path, _ in selection.levels[1:]]

    def frame(self, records_of: Callable[[RecordType], Iterable[Buffer]], mask: Mask) -> pd.DataFrame:
        """Compute the table."""
        reader = FlatReader([self], mask)
        for source in self.sources:
            reader.take(source, records_of(BY_TABLE[source]))
        if self.counts_resources:
            reader.take(BEFORE_POSTSTART, records_of(BY_TABLE[BEFORE_POSTSTART]))
        frame = reader.frame(self)
        del frame["_snapshot"]
        return frame

    def item_fields(
        self, records_of: Callable[[RecordType], Iterable[Buffer]], paths: Iterable[str], mask: Mask
    ) -> pd.DataFrame:
        """Return more columns for the rows of `frame()`: fields of each row's task, group or node, by their paths."""
        kind, items = self._items
        records = with_masked_events(kind.table, records_of(kind), mask)
        columns = {}
        for path, values in dotted_columns(kind, records, paths, mask, items).items():
            if isinstance(values, list):
                columns[path] = pd.Series(values, dtype="object")
            else:
                columns[path] = _plain_frame(pa.table({path: values}))[path]
        return pd.DataFrame(columns)


class FlatReader:
    """Computes some flat tables from records that arrive in batches. Each record is decoded once."""

    def __init__(self, tables: Collection[FlatTable], mask: Mask) -> None:
        self._mask = mask
        self._counts_poststart = True
        self._mask_of_events = mask if any(table.has_messages for table in tables) else None
        self._versions_in_use = VersionsInUse()
        by_source = defaultdict(list)
        for table in tables:
            for selection in table.selections:
                by_source[selection.table, table.has_versions_in_use].append(selection)
        #: By the stored table, and by whether the reader also gets the versions in use.
        self._readers = {key: Reader(BY_TABLE[key[0]], selections) for key, selections in by_source.items()}

    def take(self, source: str, records: Iterable[Buffer], snapshot: int = 0) -> None:
        """Decode the next records of a stored table, if a flat table needs them.

        `snapshot` numbers several snapshots. Either all of them have the table `BEFORE_POSTSTART`, or none.
        """
        if source == BEFORE_POSTSTART and any(True for _ in records):
            self._counts_poststart = False
            return
        records = list(records)
        for key in self._readers.keys() & {(source, False), (source, True)}:
            self._readers[key].take(with_masked_events(source, records, self._mask_of_events), snapshot)
        if source == "allocs" and ("jobs", True) in self._readers:
            self._readers["jobs", True].take(self._versions_in_use.take(records, snapshot), snapshot)

    def frame(self, table: FlatTable) -> pd.DataFrame:
        """Return one of the tables with its column `_snapshot`, after the last record."""
        mask_of_parts = None if table.from_secrets else self._mask
        readers = [self._readers[each.table, table.has_versions_in_use] for each in table.selections]
        parts = [reader.table(each, mask_of_parts) for reader, each in zip(readers, table.selections, strict=True)]
        options = {"counts_poststart": self._counts_poststart} if table.counts_resources else {}
        frame = table.combine(*map(_plain_frame, parts), **options)
        columns = [name for name in frame.columns if not name.startswith("_")]
        frame = frame[[*columns, "_snapshot"]].reset_index(drop=True)
        if table.from_secrets:
            names = frame[table.from_secrets]
            shown = {name: mask_credentials(name, self._mask, free_text=True) for name in names.dropna().unique()}
            frame[table.from_secrets] = names.map(shown).astype(STR)
        return frame


def _plain_frame(table: pa.Table) -> pd.DataFrame:
    """Return a DataFrame without empty strings and unsigned integers, whose differences would wrap around."""
    columns = {}
    for name, column in zip(table.column_names, table.columns, strict=True):
        columns[name] = column
        if column.type == TEXT:
            columns[name] = pc.if_else(pc.equal(column, ""), None, column)
        elif pa.types.is_integer(column.type):
            try:
                columns[name] = column.cast(pa.int64())
            except pa.ArrowInvalid as error:
                advice = "Run `snapkit verify FILE` to find the record. `get()` shows complete records."
                raise RecordError(f"A value of {name} is too large.", "", advice) from error
    return to_frame(pa.table(columns))


def _with_text_columns(frame: pd.DataFrame, **values: Any) -> pd.DataFrame:
    """Return a DataFrame with more string columns. They have that dtype even without rows."""
    return frame.assign(**{name: pd.Series(value, frame.index, dtype=STR) for name, value in values.items()})


def _holds_resources(allocs: pd.DataFrame) -> pd.Series[Any]:
    return (~allocs["ClientStatus"].isin(CLIENT_TERMINAL)).astype("boolean")


# -- how the selections of a table are combined


def _job_counts(groups: pd.DataFrame, summaries: pd.DataFrame) -> pd.DataFrame:
    """Add the summary that `nomad job status` prints to each group, and derive what the scheduler wants to run."""
    is_parameterized = groups["_parameterized"].notna() & ~groups["_dispatched"].fillna(False)
    is_parent = is_parameterized | groups["_periodic"].notna()  # only its children run
    is_system = groups["_type"].isin(SYSTEM_TYPES)  # no record has the number of feasible nodes
    desired = groups["Desired"].mask(is_system)
    desired = desired.mask(is_parent | groups["_stopped"].fillna(False), 0)
    key = ["_snapshot", "Namespace", "JobID", "TaskGroup"]
    counts = groups.assign(Desired=desired).merge(summaries.drop_duplicates(key, keep="last"), how="left", on=key)
    return counts.fillna(dict.fromkeys(COUNTS, 0))


def _task_states(states: pd.DataFrame, events: pd.DataFrame, tasks: pd.DataFrame) -> pd.DataFrame:
    exits = events[events["Type"] == "Terminated"].drop_duplicates("_state", keep="last")
    states = states.merge(exits[["_state", "LastExitCode"]], how="left", on="_state")
    task = ["_alloc", "TaskGroup", "Task"]
    return states.merge(tasks.drop_duplicates(task), how="left", on=task)


def _task_events(events: pd.DataFrame) -> pd.DataFrame:
    is_exit = events["Type"] == "Terminated"  # all other events have zeros
    out_of_memory = (events["OOMKilled"] == "true").astype("boolean")
    return events.assign(
        ExitCode=events["ExitCode"].where(is_exit), Signal=events["Signal"].where(is_exit), OOMKilled=out_of_memory
    )


def _alloc_resources(
    allocs: pd.DataFrame, tasks: pd.DataFrame, lifecycles: pd.DataFrame, *, counts_poststart: bool
) -> pd.DataFrame:
    """Count as the scheduler does: tasks that never run at the same time share their CPU and memory."""
    tasks = tasks.merge(lifecycles.dropna(subset="Hook"), how="left", on=["_alloc", "Task"])
    hooks = tasks["Hook"].where(tasks["Hook"].isin(HOOKS), "")
    sidecars = tasks["Sidecar"].fillna(False)
    in_phase = {phase: pd.Series(False, tasks.index) for phase in PHASES}
    for hook, is_sidecar in product(("", *HOOKS), (False, True)):
        for phase in phases_of(hook, is_sidecar=is_sidecar, counts_poststart=counts_poststart):
            in_phase[phase] |= (hooks == hook) & (sidecars == is_sidecar)
    phases = list(in_phase.values())
    has_cores = tasks["FirstCore"].notna()  # reserved cores are never shared

    def total(name: str, counted: list[pd.Series[Any]]) -> pd.Series[Any]:
        amounts = pd.DataFrame({number: tasks[name].where(each, 0) for number, each in enumerate(counted)})
        largest = amounts.groupby(tasks["_alloc"]).sum().astype("int64").max(axis="columns")
        return largest.reindex(allocs.index).astype("Int64")

    allocs.insert(allocs.columns.get_loc("DiskMB"), "CPU", total("CPU", [each | has_cores for each in phases]))  # type: ignore[arg-type]
    allocs.insert(len(allocs.columns) - 1, "MemoryMB", total("MemoryMB", phases))
    memory_max = tasks["MemoryMaxMB"].fillna(0)
    tasks["MemoryMaxMB"] = memory_max.where(memory_max > 0, tasks["MemoryMB"])
    has_no_limit = allocs.index.isin(tasks["_alloc"][memory_max < 0])  # `memory_max = -1`
    limits = total("MemoryMaxMB", phases).mask(has_no_limit)
    return allocs.assign(HoldsResources=_holds_resources(allocs), MemoryMaxMB=limits)


def _node_resources(nodes: pd.DataFrame, *of_allocs: pd.DataFrame, counts_poststart: bool) -> pd.DataFrame:
    allocs = _alloc_resources(*of_allocs, counts_poststart=counts_poststart)
    by_node = allocs[allocs["HoldsResources"]].groupby(["_snapshot", "NodeID"])
    keys = pd.MultiIndex.from_frame(nodes[["_snapshot", "NodeID"]])

    def of_nodes(amounts: pd.Series[Any]) -> pd.Series[Any]:
        return amounts.reindex(keys, fill_value=0).set_axis(nodes.index).astype("Int64")

    nodes["Allocs"] = of_nodes(by_node.size())
    for name in ("CPU", "MemoryMB"):
        capacity, reserved = nodes.pop(f"Capacity{name}"), nodes.pop(f"Reserved{name}").fillna(0)
        allocated = of_nodes(by_node[name].sum())
        nodes[f"Capacity{name}"], nodes[f"Reserved{name}"] = capacity, reserved
        nodes[f"Allocated{name}"], nodes[f"Free{name}"] = allocated, capacity - reserved - allocated
    is_eligible = (nodes["Status"] == "ready") & (nodes["_eligibility"] != "ineligible") & nodes["_drain"].isna()
    return nodes.assign(Schedulable=is_eligible.astype("boolean"))


def _ports_frame(allocs: pd.DataFrame, shared: pd.DataFrame, *of_networks: pd.DataFrame) -> pd.DataFrame:
    """List each port once. Nomad stores most twice, and only Shared.Ports has the address of each host network.

    `of_networks` has the reserved ports of some networks, then their dynamic ports, and so on.
    """
    key = ["_alloc", "Label", "Port"]
    static = pd.concat(of_networks[::2])[key].drop_duplicates()
    ports = pd.concat([shared, *of_networks]).drop_duplicates(key)
    ports["To"] = ports["To"].where(ports["To"].fillna(0) > 0)
    ports = allocs.merge(ports, on="_alloc").merge(static, how="left", on=key, indicator="_found")
    is_static = (ports["_found"] == "both").astype("boolean")
    return ports.assign(HoldsResources=_holds_resources(ports), Static=is_static).drop(columns="ClientStatus")


def _job_references(
    volumes: pd.DataFrame,
    group_services: pd.DataFrame,
    task_services: pd.DataFrame,
    upstreams: pd.DataFrame,
    secrets: pd.DataFrame,
    templates: pd.DataFrame,
) -> pd.DataFrame:
    written = templates[["_text", "_left", "_right"]].fillna("").itertuples(index=False)
    found = [(row, *reference) for row, template in enumerate(written) for reference in references(*template)]
    rows, kinds, names = zip(*found, strict=True) if found else ((), (), ())
    providers = secrets["_provider"].map({"nomad": "variable", "vault": "Vault path"})
    parts = [
        _with_text_columns(volumes, Kind="volume", Via="volume"),
        _with_text_columns(group_services, Kind="service", Via="service"),
        _with_text_columns(task_services, Kind="service", Via="service"),
        _with_text_columns(upstreams, Kind="service", Via="upstream"),
        _with_text_columns(secrets, Kind=providers, Via="secret").dropna(subset="Kind"),
        _with_text_columns(templates.iloc[list(rows)].reset_index(drop=True), Kind=kinds, Name=names, Via="template"),
    ]
    columns = ["Namespace", "JobID", "TaskGroup", "Task", "Kind", "Name", "Via"]
    ordered = pd.concat(parts).sort_values("_job", kind="stable")
    return ordered[[*columns, "_snapshot"]].astype(dict.fromkeys(columns, STR)).drop_duplicates()


def _placement_failures(
    evals: pd.DataFrame,
    groups: pd.DataFrame,
    filtered: pd.DataFrame,
    exhausted: pd.DataFrame,
    quotas: pd.DataFrame,
    datacenters: pd.DataFrame,
) -> pd.DataFrame:
    """List the reasons that `nomad job status` prints, without the counts by node class."""
    no_nodes = groups[groups["Nodes"] == 0]
    empty = datacenters[datacenters["Nodes"] == 0]
    parts = [
        _with_text_columns(no_nodes, Kind="no nodes", Reason="no nodes were eligible for evaluation"),
        _with_text_columns(empty, Kind="no nodes", Reason="no nodes are available in datacenter " + empty["Reason"]),
        _with_text_columns(filtered, Kind="constraint"),
        _with_text_columns(exhausted, Kind="exhausted"),
        _with_text_columns(quotas, Kind="quota"),
    ]
    reasons = pd.concat(parts).dropna(subset="_source")
    blocked = evals[evals["_status"] == "blocked"]
    # In old releases, only the evaluation that created the blocked one has the reasons.
    key = ["_snapshot", "_source"]
    with_reasons = pd.MultiIndex.from_frame(reasons[key])
    has_reasons = pd.MultiIndex.from_frame(blocked[["_snapshot", "EvalID"]]).isin(with_reasons)
    source = blocked["EvalID"].where(has_reasons, blocked["_previous"])
    rows = blocked.assign(_source=source).merge(reasons, how="left", on=key)
    rows = _with_text_columns(
        rows, Kind=rows["Kind"].fillna("unknown"), Reason=rows["Reason"].fillna(rows["_description"])
    )
    return rows[["EvalID", "Namespace", "JobID", "TaskGroup", "Kind", "Reason", "Nodes", "_snapshot"]]


# -- the tables

_JOBS = Selection.of("jobs", _snapshot=SNAPSHOT, _job=NUMBER, Namespace="Namespace", JobID="ID")
_GROUPS = _JOBS.each("TaskGroups", TaskGroup="Name")
_TASKS = _GROUPS.each("Tasks", Task="Name")
_ALLOC_NUMBERS = Selection.of("allocs", _alloc=NUMBER)
_ALLOCS = _ALLOC_NUMBERS.plus(_snapshot=SNAPSHOT).plus(
    AllocID="ID", Namespace="Namespace", JobID="JobID", TaskGroup="TaskGroup", NodeID="NodeID", NodeName="NodeName"
)
_ALLOCS_WITH_STATUS = _ALLOCS.plus(ClientStatus="ClientStatus")
_AMOUNTS = (
    _ALLOC_NUMBERS.each(
        "AllocatedResources.Tasks",
        Task=KEY,
        CPU="Cpu.CpuShares",
        FirstCore="Cpu.ReservedCores[0]",
        MemoryMB="Memory.MemoryMB",
        MemoryMaxMB="Memory.MemoryMaxMB",
    ),
    _ALLOC_NUMBERS.each("AllocatedResources.TaskLifecycles", Task=KEY, Hook="Hook", Sidecar="Sidecar"),
)
_RESOURCES = (_ALLOCS_WITH_STATUS.plus(JobVersion="Job.Version", DiskMB="AllocatedResources.Shared.DiskMB"), *_AMOUNTS)
_NETWORKS = (
    _ALLOC_NUMBERS.each("AllocatedResources.Shared.Networks", Address="IP"),
    _ALLOC_NUMBERS.each("AllocatedResources.Tasks").each("Networks", Address="IP"),
)
_FAILED_GROUPS = Selection.of("evals", _snapshot=SNAPSHOT, _source="ID").each("FailedTGAllocs", TaskGroup=KEY)

FLAT_TABLES: Mapping[str, FlatTable] = {
    "task_groups": FlatTable(
        "a task group of a job",
        (_GROUPS.plus(Count="Count", NetworkMode="Networks[0].Mode", DiskMB="EphemeralDisk.SizeMB"),),
        has_item_fields=True,
    ),
    "job_counts": FlatTable(
        "a task group of a job, with its numbers of allocations",
        (
            _JOBS.plus(
                _type="Type",
                _stopped="Stop",
                _periodic="Periodic",
                _parameterized="ParameterizedJob",
                _dispatched="Dispatched",
            ).each("TaskGroups", TaskGroup="Name", Desired="Count"),
            Selection.of("job_summaries", _snapshot=SNAPSHOT, Namespace="Namespace", JobID="JobID").each(
                "Summary", TaskGroup=KEY, **{name: name for name in COUNTS}
            ),
        ),
        _job_counts,
        has_item_fields=True,
    ),
    "tasks": FlatTable(
        "a task of a job",
        (
            _TASKS.plus(
                Driver="Driver",
                Image="Config.image",
                Command="Config.command",
                User="User",
                CPU="Resources.CPU",
                Cores="Resources.Cores",
                MemoryMB="Resources.MemoryMB",
                MemoryMaxMB="Resources.MemoryMaxMB",
                VaultRole="Vault.Role",
                Lifecycle="Lifecycle.Hook",
            ),
        ),
        has_item_fields=True,
    ),
    "task_states": FlatTable(
        "a task of an allocation",
        (
            _ALLOCS_WITH_STATUS.each(
                "TaskStates",
                _state=NUMBER,
                Task=KEY,
                State="State",
                Restarts="Restarts",
                Failed="Failed",
                StartedAt="StartedAt",
                FinishedAt="FinishedAt",
            ),
            Selection.of("allocs")
            .each("TaskStates", _state=NUMBER)
            .each("Events", Type="Type", LastExitCode="ExitCode"),
            _ALLOC_NUMBERS.each("Job.TaskGroups", TaskGroup="Name").each(
                "Tasks", Task="Name", AllocImage="Config.image", AllocCommand="Config.command"
            ),
        ),
        _task_states,
        has_item_fields=True,
    ),
    "task_events": FlatTable(
        "an event of a task",
        (
            _ALLOCS.each("TaskStates", Task=KEY).each(
                "Events",
                Time="Time",
                Type="Type",
                ExitCode="ExitCode",
                Signal="Signal",
                OOMKilled="Details.oom_killed",
                Message="DisplayMessage",
            ),
        ),
        _task_events,
        has_messages=True,
        has_item_fields=True,
    ),
    "alloc_resources": FlatTable(
        "an allocation", _RESOURCES, _alloc_resources, counts_resources=True, has_item_fields=True
    ),
    "node_resources": FlatTable(
        "a node",
        (
            Selection.of(
                "nodes",
                _snapshot=SNAPSHOT,
                NodeID="ID",
                Name="Name",
                Datacenter="Datacenter",
                NodePool="NodePool",
                NodeClass="NodeClass",
                Status="Status",
                _eligibility="SchedulingEligibility",
                _drain="DrainStrategy",
                CapacityCPU="NodeResources.Cpu.CpuShares",
                ReservedCPU="ReservedResources.Cpu.CpuShares",
                CapacityMemoryMB="NodeResources.Memory.MemoryMB",
                ReservedMemoryMB="ReservedResources.Memory.MemoryMB",
            ),
            *_RESOURCES,
        ),
        _node_resources,
        counts_resources=True,
        has_item_fields=True,
    ),
    "ports": FlatTable(
        "a port of an allocation",
        (
            _ALLOCS_WITH_STATUS,
            _ALLOC_NUMBERS.each(
                "AllocatedResources.Shared.Ports", Label="Label", Address="HostIP", Port="Value", To="To"
            ),
            *(
                networks.each(ports, Label="Label", Port="Value", To="To")
                for networks in _NETWORKS
                for ports in ("ReservedPorts", "DynamicPorts")
            ),
        ),
        _ports_frame,
    ),
    "job_references": FlatTable(
        "a variable, volume, service or Vault path that a job uses",
        (
            _GROUPS.each("Volumes", Name="Source"),
            _GROUPS.each("Services", Name="Name"),
            _TASKS.each("Services", Name="Name"),
            _GROUPS.each("Services").each("Connect.SidecarService.Proxy.Upstreams", Name="DestinationName"),
            _TASKS.each("Secrets", _provider="Provider", Name="Path"),
            _TASKS.each("Templates", _text="EmbeddedTmpl", _left="LeftDelim", _right="RightDelim"),
        ),
        _job_references,
        from_secrets="Name",
        has_versions_in_use=True,
    ),
    "placement_failures": FlatTable(
        "a reason why an evaluation is blocked",
        (
            Selection.of(
                "evals",
                _snapshot=SNAPSHOT,
                EvalID="ID",
                Namespace="Namespace",
                JobID="JobID",
                _status="Status",
                _description="StatusDescription",
                _previous="PreviousEval",
            ),
            _FAILED_GROUPS.plus(Nodes="NodesEvaluated"),
            _FAILED_GROUPS.each("ConstraintFiltered", Reason=KEY, Nodes=VALUE),
            _FAILED_GROUPS.each("DimensionExhausted", Reason=KEY, Nodes=VALUE),
            _FAILED_GROUPS.each("QuotaExhausted", Reason=VALUE),
            _FAILED_GROUPS.each("NodesAvailable", Reason=KEY, Nodes=VALUE),
        ),
        _placement_failures,
    ),
}
