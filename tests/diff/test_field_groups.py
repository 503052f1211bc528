"""The path of an added task is shown once."""

from snapkit.diff.field_groups import grouped_html, grouped_lines

TASK = 'TaskGroups["web"].Tasks["<b>"]'


def field(path, change="added"):
    return {"Path": path, "Change": change, "Before": "old", "After": "new", "Diff": ""}


def test_the_fields_of_an_added_task_are_below_its_path():
    fields = [field(f"{TASK}.{name}") for name in ("Name", "Driver", "Config.image")]
    fields.append(field(f"{TASK}.User", "removed"))
    assert list(grouped_lines(fields)) == [
        f"    {TASK}:",
        "      + Name: new",
        "      + Driver: new",
        "      + Config.image: new",
        f"    - {TASK}.User: old",
    ]
    html = grouped_html(fields[:3])
    assert html.count("TaskGroups") == 1
    assert "<b>" not in html


def test_changed_fields_keep_their_paths():
    fields = [field(f"{TASK}.{name}", "changed") for name in ("Name", "Driver", "User")]
    assert all(TASK in line for line in grouped_lines(fields))
