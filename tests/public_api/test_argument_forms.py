"""Every public function takes a snapshot or a Raft log in every form: open, or as a path."""

import inspect
import shutil

import pandas as pd
import pytest

import snapkit
from tests.histories.series import series_named

#: The other arguments that a function needs, by the name of the parameter.
REQUIRED = {"name": "jobs/default/second", "job": "default/second", "capability": "submit-job"}
#: These write a file or to a cluster, or take the snapshot as an option. Their own tests pass paths.
NOT_CALLED = ("recover", "redact_snapshot", "verify", "open_log")


def parameters_of(name):
    function = getattr(snapkit, name)
    return inspect.signature(function).parameters if inspect.isfunction(function) else {}


def takes_snapshot(parameter):
    return not {"Snapshot", "Snapshots"}.isdisjoint(str(parameter.annotation).replace(" | ", "|").split("|"))


def call(name, snapshot, folder, **options):
    arguments = []
    for parameter in parameters_of(name).values():
        if takes_snapshot(parameter) and parameter.kind is parameter.KEYWORD_ONLY:
            options[parameter.name] = snapshot
        elif parameter.default is not parameter.empty or parameter.name in options:
            continue
        elif parameter.name == "target":
            arguments.append(folder / f"{len(list(folder.iterdir()))}.sqlite")
        elif parameter.kind is not parameter.VAR_KEYWORD:
            arguments.append(REQUIRED.get(parameter.name, snapshot))
    if name == "baseline_differences":  # It needs two.
        arguments.append(series_named("task-writes-1.11.3").snapshots[0])
    return getattr(snapkit, name)(*arguments, **options)


def shape_of(result):
    """Return what two results must have in common. Their text can have the name of the file."""
    frame = result.to_frame() if hasattr(result, "to_frame") else result
    return frame.shape if isinstance(frame, pd.DataFrame) else type(result)


def test_every_function_takes_the_path_of_a_snapshot(tmp_path):
    series = series_named("task-writes-1.11.3")
    names = [name for name in snapkit.__all__ if any(map(takes_snapshot, parameters_of(name).values()))]
    assert {"sizes", "failures", "cluster_overview", "rights_changes", "triage"} < set(names)
    for name in set(names) - set(NOT_CALLED):
        expected = shape_of(call(name, series.snapshots[-1], tmp_path))
        assert shape_of(call(name, str(series.files[-1]), tmp_path)) == expected, name
    assert len(series.snapshots[-1].records("jobs")) == 2, "It is still open."


def test_every_function_takes_bytes_and_a_file_with_any_name(tmp_path):
    series = series_named("task-writes-1.11.3")
    renamed = shutil.copy(series.files[-1], tmp_path / "backup.snap.gz")
    for name in set(snapkit.__all__) - set(NOT_CALLED):
        if any(map(takes_snapshot, parameters_of(name).values())):
            expected = shape_of(call(name, series.snapshots[-1], tmp_path))
            assert shape_of(call(name, renamed, tmp_path)) == expected, name
            assert shape_of(call(name, series.files[-1].read_bytes(), tmp_path)) == expected, name


def test_every_function_takes_the_path_of_a_log(tmp_path):
    series = series_named("task-writes-1.11.3")
    names = [name for name in snapkit.__all__ if "log" in parameters_of(name)]
    assert {"actions", "history", "timeline", "triage", "why", "handout", "browse", "follow_token"} < set(names)
    for name in names:
        expected = shape_of(call(name, series.files[-1], tmp_path, log=series.log))
        assert shape_of(call(name, series.files[-1], tmp_path, log=str(series.server))) == expected, name


def test_a_log_leaves_open_what_was_open():
    series = series_named("task-writes-1.11.3")
    with snapkit.open(series.files[-1]) as given:
        with snapkit.open_log(series.server, series.files[0], given) as log:
            opened = log.snapshots[0]
        assert len(given.records("jobs")) == 2
        with pytest.raises(snapkit.SnapshotError, match="closed"):
            opened.records("jobs")


def test_a_log_of_another_type_or_cluster_is_an_error():
    series = series_named("task-writes-1.11.3")
    with pytest.raises(snapkit.SnapshotError, match="has the type Snapshot"):
        snapkit.actions(series.files[0], log=series.snapshots[0])
    with pytest.raises(snapkit.SnapshotError, match="different clusters"):
        snapkit.actions(series_named("upgrades").files[0], log=series.log)


def test_one_table_can_be_compared_by_its_name():
    changes = snapkit.compare(*series_named("task-writes-1.11.3").snapshots, tables="jobs")
    assert list(changes.objects["KeyText"]) == ["default/second"]
