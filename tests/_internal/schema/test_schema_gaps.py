"""The tool that compares snapshots of a new Nomad release with the schema."""

import pytest

from snapkit._internal.schema.types import BY_TABLE, releases
from tests.conftest import path_of
from tests.support import forge
from tests.tools.schema_gaps import main


def output_for(tmp_path, capsys, *records):
    """Return the lines with the differences of some records, and the note on what was not compared."""
    path = tmp_path / "state.bin"
    path.write_bytes(b"\x80" + b"".join(records))
    assert main([str(path)]) == 1
    differences, note = capsys.readouterr().out.split("\n\n")
    return differences.splitlines(), note


@pytest.mark.parametrize("archive", ["v2.0.5/friday", "v1.4.14/tuesday"])
def test_the_schema_has_everything_in_real_snapshots(archive, capsys):
    main([str(path_of(archive))])
    assert "The schema lacks" not in capsys.readouterr().out


def test_new_types_and_nested_fields_are_listed_without_values(tmp_path, capsys):
    task = {"Sandbox": {"key": "secret"}, "Env": {"MINE": "x"}, "Config": {"mount": {"mine": 1}}}
    job = {"ID": "web", "TaskGroups": [{"Tasks": [task, {"Sandbox": None}]}]}
    alloc = {"ID": "a", "Job": job, "TaskStates": {"app": {"Naps": 2}}}
    unknown = forge.record(99, {"Name": "secret"})
    lines, note = output_for(tmp_path, capsys, forge.record(BY_TABLE["allocs"].byte, alloc), unknown, unknown)
    assert [line for line in lines if line.startswith("The schema lacks")] == [
        "The schema lacks the record type Unknown(99) (2 records).",
        "The schema lacks the field Task.Sandbox (nil; struct or map).",
        "The schema lacks the field TaskState.Naps (int).",
        "The schema lacks the field Unknown(99).Name (string, bytes or time).",
    ]
    assert " Template," in note
    assert " Task," not in note


def test_a_removed_field_is_listed_unless_nomad_omits_empty_ones(tmp_path, capsys):
    index = forge.record(BY_TABLE["indexes"].byte, {"Key": "jobs"})
    evaluation = forge.record(BY_TABLE["evals"].byte, {"ID": "e"})
    lines, _ = output_for(tmp_path, capsys, index, evaluation)
    assert lines == [f"The snapshots lack the field IndexEntry.Value, which the schema expects in {releases()[-1]}."]


def test_a_snapshot_from_before_the_upgrade_shows_the_removed_field_of_an_allocation(tmp_path, capsys):
    known_to_be_removed = {"TaskResources": {}}
    for name, alloc in {"before": {"ID": "a", "NodeName": "n"} | known_to_be_removed, "after": {"ID": "a"}}.items():
        (tmp_path / name).write_bytes(b"\x80" + forge.record(BY_TABLE["allocs"].byte, alloc))
    assert main(["--before", str(tmp_path / "before"), str(tmp_path / "after")]) == 1
    (difference,) = capsys.readouterr().out.split("\n\n")[0].splitlines()
    assert difference.startswith("The snapshots lack the field Allocation.NodeName,")
