"""Small user programs, and a recorder for the output that a release gives.

To record a release, run this file with that release's package, which is all that it imports from this project:

    mkdir -p /tmp/release tests/released/VERSION
    git archive COMMIT snapkit | tar -x -C /tmp/release
    PYTHONPATH=/tmp/release python tests/released/programs.py > tests/released/VERSION/outputs.json

Programs that the release can't run are left out. `test_outputs.py` runs the recorded ones, so never change or remove a
helper that they use.
"""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import os
import re
import shlex
import shutil
import sqlite3
import sys
import tarfile
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import chdir, closing, contextmanager, redirect_stderr, redirect_stdout
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest import mock

import duckdb
import pandas as pd
from prometheus_client.parser import text_string_to_metric_families

import snapkit
from snapkit import cli

DATA = Path(__file__).parents[2] / "data"
NOW = "--now 2026-11-10T08:00:00Z"  # the morning after the last of `nightly/`
#: Python expressions. `cli()` returns the exit status and the JSON of a command; `status()` only the status.
#: `week/` is data/v2.0.5. `nightly/` is a series with a gap, a restore and a truncated file.
PROGRAMS = f"""
cli("inspect week/friday.snap --json")
cli("show week/friday.snap --json")
cli("show week/friday.snap acl_policies anonymous --json")
cli("show week/friday.snap jobs --columns Status,Type,Version,Stop --json")
cli("show week/friday.snap allocs --where \\"ClientStatus == 'failed'\\" --columns JobID,ClientStatus --json")
cli("show week/friday.snap jobs --where \\"ID.str.startswith('enc') & (Type == 'batch')\\" --columns Status --json")
cli("search week/wednesday.snap metrics-agent --table jobs --json")
cli("sizes week/friday.snap --by job --json")
cli("sizes week/friday.snap --by namespace --against week/monday.snap --json")
cli("sizes week/friday.snap --gc --json")
cli("sizes week/friday.snap --gc --now 2026-11-24T00:00:00Z --json")
cli("who week/wednesday.snap --can management --json")
cli("who week/wednesday.snap --can write --scope node_pool --name default --json")
cli("who nightly/01.snap --did --json")
distinct(cli("who week/wednesday.snap --against week/tuesday.snap --anonymous --json")["json"], "Change")
distinct(cli("who week/tuesday.snap --against week/wednesday.snap --anonymous --json")["json"], "Change")
cli("verify nightly/09.snap --json")["json"]["ok"]
cli("history acl_policies/anonymous week/tuesday.snap week/wednesday.snap --json")
cli("recover week/thursday.snap jobs payments payments --to recovered --json")
cli("fleet list 'nightly/0[189].snap' --json")
cli("fleet list 'nightly/*.snap' --show clusters --level verify --json")
cli("fleet list 'nightly/*.snap' --show gaps --expected 12h --json")
cli("fleet list 'nightly/*.snap' --show newest-good --json")
cli("fleet list 'nightly/*.snap' --show went-back --json")
cli("fleet extract 'nightly/0[139].snap' --store extracted --table acl_policies --table acl_tokens --json")
cli("fleet extract 'nightly/0[139].snap' --store extracted --table acl_policies --table acl_tokens --json ")
cli("fleet check 'nightly/*.snap' --store nightly-store {NOW} --json")
cli("fleet check 'nightly/0[1-3].snap' --max-age 26h {NOW} --json")
cli("fleet history 'week/*.snap' jobs shop web --store week-store --json")["json"]["states"]
cli("fleet when 'week/*.snap' acl_policies anonymous \\"Rules ~ 'write'\\" --store week-store --json")
cli("fleet growth 'week/*.snap' --by job --store week-store --json")
cli("fleet growth 'week/*.snap' --measure count --store week-store --json")
cli("fleet anomalies 'week/*.snap' --store week-store --json")
cli("fleet sql 'week/*.snap' 'SELECT Created, count(*) n FROM allocs GROUP BY 1 ORDER BY 1' --store week-store --json")
metrics("fleet check 'nightly/*.snap' --store nightly-store {NOW}")
status("verify week/friday.snap")
status("verify week/friday.snap --fail-on note")
status("verify nightly/09.snap")
status("verify missing.snap")
status("diff week/monday.snap week/monday.snap")
status("diff week/tuesday.snap week/wednesday.snap")
status("triage week/tuesday.snap week/wednesday.snap")
status("triage week/wednesday.snap copy.snap")
status("triage week/monday.snap week/tuesday.snap --rules rules")
status("search week/friday.snap no-such-text")
status("redact --check week/friday.snap")
snapkit.open("week/friday.snap").tables
snapkit.open("week/friday.snap").nodes[["Name", "Status", "Datacenter", "SchedulingEligibility", "ModifyIndex"]]
snapkit.open("week/friday.snap").allocs.groupby(["JobID", "ClientStatus"]).size().to_frame("n")
snapkit.open("week/friday.snap").get("jobs", "shop", "web")["TaskGroups"][0]["Tasks"][0]["Resources"]
snapkit.open("week/monday.snap").unlock().index.tolist()
snapkit.compare("week/tuesday.snap", "week/wednesday.snap", tables=["jobs", "acl_policies", "acl_tokens"]).objects
snapkit.verify("nightly/09.snap").findings.query("Severity == 'error'")
week().archives[["ClusterID", "Created", "Index", "Verdict", "Size", "StateBytes"]].reset_index(drop=True)
week().history("acl_policies", "anonymous").changes.drop(columns="Diff")
week().history("jobs", "default", "metrics-agent").states
week().when("jobs", "payments", "payments", "Status == 'running'")
week().growth("job", top=4)
week().growth(measure="Count", cluster=week().archives["ClusterID"].iloc[0][:8]).iloc[:, :4]
week().sql("SELECT Snapshot, ClusterID, Version FROM jobs WHERE ID = 'web' ORDER BY Created")
week().sql("SELECT File, Cluster, TaskGroups->>'$[0].Count' AS n FROM jobs WHERE ID = 'web' ORDER BY Created")
week().table("namespaces").sort_values(["Created", "Name"])[["Snapshot", "Name"]].reset_index(drop=True)
week().find("nodes", "21d5be79")
week().tables.loc["week/friday.snap"].head(3)
[(place.source, n) for place, n in week().run(lambda place, table: len(place.open()[table]), "jobs")]
[(entry.source, entry.verdict) for entry in nightly().entries()]
nightly().gaps()
nightly().gaps("1d", now=datetime(2026, 11, 20), keep="daily=2,weekly=3")
nightly().retention("daily=2", now=datetime(2026, 11, 10))
nightly().anomalies()
snapkit.Catalog(["week/*.snap", "week/other.archive"]).mixed()
pruned(keep={{"last": 2}}, now=datetime(2026, 11, 10))
exported("sqlite", "SELECT Namespace, ID, Status, Version FROM jobs ORDER BY 1, 2")
exported("sqlite", "SELECT json_extract(TaskGroups, '$[0].Count'), SubmitTime FROM jobs WHERE ID = 'web'")
exported("duckdb", "SELECT JobID, count(*), epoch(max(ModifyTime)) FROM allocs GROUP BY 1 ORDER BY 1")
stored("SELECT File, Cluster, count(*) FROM allocs GROUP BY ALL ORDER BY ALL")
after_history("SELECT DISTINCT Name FROM acl_tokens WHERE Type = 'management' ORDER BY 1")
snapkit.open("week/friday.snap").tasks[["Namespace", "JobID", "Task", "Driver", "CPU", "MemoryMB"]]
snapkit.open("week/friday.snap").node_resources
snapkit.open("week/friday.snap").ports.head(5)
snapkit.open("week/friday.snap").task_states.groupby("JobID").Restarts.sum().to_frame()
[[part["title"], part["columns"], part["count"]] for part in cli("week/thursday.snap --json")["json"]["parts"]]
[row["cells"][:2] for part in cli("week/thursday.snap --json")["json"]["parts"] for row in part["rows"]]
columns(snapkit.open("week/friday.snap"))
columns(snapkit.verify("week/friday.snap"))
columns(snapkit.compare("week/tuesday.snap", "week/wednesday.snap"))
columns(snapkit.actions("week/tuesday.snap", "week/wednesday.snap"))
columns(snapkit.triage("week/tuesday.snap", "week/wednesday.snap"))
columns(snapkit.timeline("week/tuesday.snap", "week/wednesday.snap"))
columns(snapkit.rotation_list("week/tuesday.snap", "week/wednesday.snap"))
columns(snapkit.history("jobs/shop/web", "week/monday.snap", "week/tuesday.snap"))
columns(snapkit.health("week/friday.snap"))
columns(snapkit.permissions("week/friday.snap"))
columns(snapkit.sizes("week/friday.snap"))
columns(snapkit.open_log(DATA / "who-did-it/server"))
columns(week())
""".strip().splitlines()
#: Programs for commands whose JSON has many sentences. `outline()` returns the exit status, the type of every key at
#: any depth, and the values of only the keys that follow the command. `against()` does so for a served snapshot. Each
#: program has a folder of its own, with the `SAMPLES` that it names. The commands in `first` run there before.
PROGRAMS += """
outline("why checkout outage/", "job works last_worked first_failed began snapshots.state snapshots.is_down")
outline("why checkout outage/", "changes.Table changes.Key changes.Action changes.Index changes.Token")
outline("why search outage/", "job works last_worked first_failed")
outline("why blog outage/", "job works first_failed began ended")
outline("why outage/", "job survey.jobs.job survey.jobs.label")
outline("why outage/monday.snap", "works survey.jobs")
outline("why checkout outage/monday.snap outage/tuesday.snap", "works start_obstacle_cause.place")
outline("why label-printer dairy/", "earlier_outages.job earlier_outages.last_worked earlier_outages.first_failed")
outline("log who-did-it/server", "Index Time Token Accessor Table Key Recovered")
outline("log who-did-it/server --all", "Index By Type")
outline("log who-did-it/server --entry 8", "Index Term LogType Time By CommandType Body.Token.Name")
outline("log who-did-it/server -o writes.csv", "Path Writes")
outline("log who-did-it/server --append audit.jsonl", "Path Writes Missing")
outline("log audit.jsonl", "Index Token Table Key", first=["log who-did-it/server --append audit.jsonl"])
outline("timeline who-did-it/monday.snap who-did-it/friday.snap", "Kind Table Key Index")
outline("timeline who-did-it/friday.snap --log who-did-it/server --kind 'acl_*'", "Kind Time Token Object")
outline("timeline outage/monday.snap --kind node", "Kind Node")
outline("timeline who-did-it/monday.snap --kind job -o events.csv", "Path Events")
against("v2.0.5/friday.snap", "restore v2.0.5/thursday.snap --plan", "schema confirmation archive.id live.new_servers")
against("v2.0.5/friday.snap", "restore v2.0.5/thursday.snap --plan", "effects.key effects.happens jobs.id jobs.after")
against("sticky/planned.snap", "restore sticky/night.snap --plan -o plan.json", "report.ok jobs.disks.to_node")
against("total-loss/new-servers.snap", "restore total-loss/night.snap --plan", "live.new_servers live.absent_clients")
against("every-table/every-table.snap", "restore v2.0.5/friday.snap --plan", "live.new_servers")
against("v2.0.5/friday.snap", RESTORE, "Status Journal Check.schema Check.ok Jobs.Namespace Jobs.Job Jobs.State")
against("v2.0.5/friday.snap", "restore --resume restore.jsonl --timeout 0", "Status Journal", first=[RESTORE])
against("v2.0.5/friday.snap", ROLLBACK, "Status Journal", first=[RESTORE])
""".strip().splitlines()
RESTORE = "restore v2.0.5/thursday.snap --journal restore.jsonl --confirm f806eeae --timeout 0"
ROLLBACK = "restore --rollback restore.jsonl --confirm f806eeae --timeout 0"
SAMPLES = {
    **{name: DATA / name for name in ("every-table", "outage", "v2.0.5", "who-did-it")},
    "dairy": DATA.parent / "tests/investigate/why/dairy",  # It has outages that are over.
    "sticky": Path(__file__).parent / "0.8.0/stored",
    "total-loss": Path(__file__).parent / "0.7.0/stored",
}
JSON_TYPES = {bool: "flag", int: "number", float: "number", str: "text", list: "list", dict: "object"}
#: Keys whose values are sentences, or depend on the machine or the version. Only their presence is recorded.
UNSTABLE = {
    "advice", "context", "error", "message", "modified", "notes", "reason", "snapkit", "summary", "why", "findings",
    "checks", "counts", "levels", "members", "worst", "snapshot_id", "command",
}  # fmt: skip
ANY = "<any>"
RULE = """title = "A management token was created"
level = "error"
when = "Table = 'acl_tokens' and Action = 'created' and Object.Type = 'management'"
why = "It can do everything."
innocent = "A new administrator."
next = "snapkit show {file} acl_tokens {key}"
"""


def make_files() -> None:
    """Create the input of the programs in the current folder."""
    for folder in ("week", "nightly"):
        Path(folder).mkdir()
    for file in DATA.glob("v2.0.5/*.snap"):
        shutil.copyfile(file, Path("week", file.name))
    shutil.copyfile(DATA / "who-did-it/monday.snap", "week/other.archive")
    for day in (1, 2, 3, 6, 7, 8, 9):
        source = DATA / "who-did-it" / ("monday.snap" if day < 3 else "friday.snap")
        data = backup(source, datetime(2026, 11, day, 2, tzinfo=UTC), index=100 * day if day < 7 else 50 * day)
        Path(f"nightly/{day:02}.snap").write_bytes(data[:3000] if day == 9 else data)
    shutil.copyfile("week/wednesday.snap", "copy.snap")
    Path("rules").mkdir()
    Path("rules/management.toml").write_text(RULE)
    for file in Path().glob("*/*"):
        file.chmod(0o600)


def backup(source: Path, taken: datetime, index: int) -> bytes:
    """Return a snapshot with another time and index. It is not compressed, so that no library changes its bytes."""
    with tarfile.open(source) as tar:
        members = {name: tar.extractfile(name).read() for name in ("meta.json", "state.bin")}
    changes = {"ID": f"2-{index}-{int(taken.timestamp() * 1000)}", "Index": index}
    members["meta.json"] = json.dumps(json.loads(members["meta.json"]) | changes).encode()
    sums = [f"{hashlib.sha256(data).hexdigest()}  {name}\n" for name, data in members.items()]
    members["SHA256SUMS"] = "".join(sums).encode()
    archive = b""
    for name, data in members.items():  # without the padding that `tarfile` adds at the end, which Nomad refuses
        header = tarfile.TarInfo(name)
        header.size = len(data)
        archive += header.tobuf(tarfile.USTAR_FORMAT) + data + bytes(-len(data) % 512)
    packed = gzip.compress(archive + bytes(1024), compresslevel=0, mtime=0)
    return packed[:9] + b"\x03" + packed[10:]  # The recordings have the OS byte that Python wrote before 3.13.


def helpers(run: Callable[..., tuple[Any, ...]]) -> dict[str, Any]:
    """Return the names that programs use. `run` takes the words of a command, and returns its status and output."""

    def status(line: str) -> int:
        exit_status, *_ = run(*shlex.split(line))
        assert exit_status != 2 or "missing.snap" in line, "no such command or option"
        return exit_status

    def command(line: str) -> dict[str, Any]:
        exit_status, output, *_ = run(*shlex.split(line))
        return {"status": exit_status, "json": json.loads(output)}

    def metrics(line: str) -> dict[str, Any]:
        """Return the value of each sample by each of its labels, as a query that selects by this label would."""
        status(f"{line} --metrics metrics.prom --overwrite")
        values = {}
        for family in text_string_to_metric_families(Path("metrics.prom").read_text()):
            for sample in (sample for sample in family.samples if sample.labels.get("table") in (None, "acl_tokens")):
                clusters = [f"{name}={value}" for name, value in sample.labels.items() if name.startswith("cluster")]
                others = [value for name, value in sample.labels.items() if not name.startswith("cluster")]
                is_stable = sample.labels.get("severity") in (None, "error")  # later releases have more checks
                for cluster in clusters or [""]:
                    values[" ".join([sample.name, cluster, *others])] = sample.value if is_stable else ANY
        return values

    def exported(suffix: str, query: str) -> Any:
        if not Path(f"export.{suffix}").exists():
            status(f"export week/friday.snap export.{suffix} --table jobs --table allocs")
        with closing({"sqlite": sqlite3, "duckdb": duckdb}[suffix].connect(f"export.{suffix}")) as connection:
            return connection.execute(query).fetchall()

    def stored(query: str) -> Any:
        week().refresh()
        with duckdb.connect("week-store/fleet.duckdb", read_only=True) as connection:
            return connection.execute(query).fetchall()

    def after_history(query: str) -> Any:
        """Query a store with DuckDB, after a command that needed only the jobs."""
        status("fleet history 'week/[tw]*day.snap' jobs shop web --store history-store")
        with duckdb.connect("history-store/fleet.duckdb", read_only=True) as connection:
            return connection.execute(query).fetchall()

    def pruned(**options: Any) -> Any:
        catalog = snapkit.Catalog(f"{shutil.copytree('nightly', 'pruned')}/*.snap")
        return {"result": catalog.prune(**options), "left": sorted(os.listdir("pruned"))}  # noqa: PTH208

    def distinct(rows: list[dict[str, Any]], key: str) -> list[str]:
        return sorted({row[key] for row in rows})

    week = cache(lambda: snapkit.Catalog("week/*.snap", store="week-store"))
    nightly = cache(lambda: snapkit.Catalog("nightly/*.snap", store="nightly-store"))
    functions = {each.__name__: each for each in (status, metrics, exported, stored, after_history, pruned, distinct)}
    functions |= {"columns": columns, "DATA": DATA} | outline_helpers(run)
    return functions | {"cli": command, "week": week, "nightly": nightly, "snapkit": snapkit, "datetime": datetime}


def outline_helpers(run: Callable[..., tuple[Any, ...]]) -> dict[str, Any]:
    """Return the names for the programs that record an outline of a command's JSON."""

    def last_outline(lines: list[str], stable: str) -> dict[str, Any]:
        for line in lines:
            exit_status, output, *_ = run(*shlex.split(line), "--json")
            assert exit_status != 2, f"{line} failed"
        return {"status": exit_status} | outline_of(json.loads(output), stable.split())

    def outline(line: str, stable: str, first: Sequence[str] = ()) -> dict[str, Any]:
        with own_folder(line, *first):
            return last_outline([*first, line], stable)

    def against(state: str, line: str, stable: str, first: Sequence[str] = ()) -> dict[str, Any]:
        with own_folder(state, line, *first), snapkit.serve(state, version="2.0.5") as cluster:
            os.environ.update(NOMAD_ADDR=cluster.address, NOMAD_TOKEN=cluster.token)
            return last_outline([*first, line], stable)

    return {"outline": outline, "against": against, "RESTORE": RESTORE, "ROLLBACK": ROLLBACK}


@contextmanager
def own_folder(*lines: str) -> Iterator[None]:
    """Change to a new folder with the samples that the lines name, and hide the user's cluster and home directory."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("NOMAD_", "SNAPKIT_"))}
    with TemporaryDirectory() as folder, chdir(folder), mock.patch.dict(os.environ, kept, clear=True):
        os.environ["HOME"] = folder  # A restore looks there for the records of lock-outs.
        for name, source in SAMPLES.items():
            if any(f"{name}/" in line for line in lines):
                shutil.copytree(source, name)
        yield


def outline_of(document: Any, stable: Sequence[str]) -> dict[str, Any]:
    """Return the types at each path of a JSON document, and all values at the paths in `stable`, given without `[]`.

    A path begins with `$`, so `UNSTABLE` hides nothing. The items of a list share a path, so their number may change.
    """
    found: dict[str, list[Any]] = {}
    for path, value in walk(document, "$"):
        found.setdefault(path, []).append(value)
    types = {}
    for path, values in found.items():
        names = {JSON_TYPES[type(value)] for value in values if value is not None}
        types[path] = " or ".join(sorted(names)) or ANY
    outline: dict[str, Any] = {"types": types}
    for name in stable:
        paths = [path for path in found if path.replace("[]", "") == f"$.{name}"]
        if not paths:
            raise KeyError(name)
        outline[paths[0]] = found[paths[0]]  # A list comes before its items.
    if isinstance(document, list):
        outline["row"] = [dict.fromkeys(document[0], ANY)]  # for the order of the columns
    return outline


def walk(value: Any, path: str) -> Iterator[tuple[str, Any]]:
    """Yield a JSON value and everything in it, each with its path."""
    yield path, value
    if isinstance(value, dict):
        for key, item in value.items():
            yield from walk(item, f"{path}.{key}")
    elif isinstance(value, list):
        for item in value:
            yield from walk(item, f"{path}[]")


def columns(result: Any) -> dict[str, Any]:
    """Return an empty row of a DataFrame, or of each DataFrame among the attributes of a result."""
    if isinstance(result, pd.DataFrame):
        return {"row": [dict.fromkeys(result.columns, ANY)]}
    rows = {}
    for name in dir(result):
        value = None if name.startswith("_") else getattr(result, name)
        if isinstance(value, pd.DataFrame):
            rows[f"row of {name}"] = [dict.fromkeys(value.columns, ANY)]
    return rows


def plain(value: Any) -> Any:
    """Return the result of a program as JSON. Masks depend on a random key, so they are all made equal."""
    if isinstance(value, pd.DataFrame):
        frame = value.reset_index(drop=not any(value.index.names))
        value = json.loads(frame.to_json(orient="records", date_format="iso", date_unit="ms"))
    if isinstance(value, dict):
        return {key: ANY if key.lower() in UNSTABLE else plain(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [plain(item) for item in value]
    return re.sub(r"masked:\w+", "masked", value) if isinstance(value, str) else value


@contextmanager
def workspace() -> Iterator[None]:
    """Change to a temporary folder with the input of the programs."""
    with TemporaryDirectory() as folder, chdir(folder), warnings.catch_warnings():
        warnings.simplefilter("ignore")  # deprecated names, and the truncated backup
        make_files()
        yield


def run_command(*words: str) -> tuple[int, str]:
    sys.argv, status = ["snapkit", *words], 0
    with redirect_stdout(io.StringIO()) as output, redirect_stderr(io.StringIO()):
        try:
            cli.main()
        except SystemExit as end:
            status = int(end.code or 0)
    return status, output.getvalue()


def main() -> None:
    """Print the output of each program, one in a line."""
    lines = []
    with workspace():
        names = helpers(run_command)
        for program in PROGRAMS:
            try:
                lines.append(f"{json.dumps(program)}: {json.dumps(plain(eval(program, names)))}")
            except Exception as error:
                print(f"left out: {program}: {error!r:.100}", file=sys.stderr)
    print("{", ",\n".join(lines), "}", sep="\n")


if __name__ == "__main__":
    main()
