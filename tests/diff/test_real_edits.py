"""Each display of a job's edit has the values of Nomad's own diff, in a form that a person can read.

`data/edits` has the jobs, and `tests/oracles/edits/diffs.json` the diffs that Nomad computed for them.
"""

import html
import json
import re

import pytest

import snapkit
from snapkit._internal.prefixes import common_prefix
from snapkit._internal.schema.codec import go_duration
from tests.cli import run
from tests.conftest import ORACLES, path_of

BEFORE, AFTER = path_of("edits/before"), path_of("edits/after")
DIFFS = json.loads((ORACLES / "edits/diffs.json").read_text(encoding="utf-8"))
SECRET = "n0tReal"  # a part of each planted secret
WHOLE = ("compare()", "diff --table", "history", "history in a notebook", "widget, actions", "widget, objects")
ONE_LINE = ("diff",)


def plain(markup):
    """Return HTML as the lines that a browser shows."""
    lines = re.sub(r"</div>|<br>|</p>|</td>|<pre[^>]*>|</summary>", "\n", markup)
    return html.unescape(re.sub(r"<[^>]+>", "", lines))


def section(text, start, pattern):
    """Return the part of a text that begins with `start`, up to the next match of a pattern."""
    return re.split(pattern, text.partition(start)[2])[0]


def in_widget(browser, view, job):
    browser.view.value = view
    browser._open(browser._rows.objects.index(("jobs", ("default", job))))
    return plain(browser.detail.value.partition("<details><summary>The whole object")[0])


def displays(reveal):
    """Return the text of each display for each job, without the diff of the submitted job file."""
    flags = ["--reveal"] if reveal else []
    page = snapkit.compare(BEFORE, AFTER, reveal=reveal)._repr_html_().partition("All records")[0]
    table = run("diff", BEFORE, AFTER, "--table", "jobs", *flags).out
    screen = run("diff", BEFORE, AFTER, *flags, columns=1_000).out
    browser = snapkit.browse(BEFORE, AFTER, reveal=reveal)
    texts = {}
    for job in DIFFS:
        history = snapkit.history(f"jobs/default/{job}", BEFORE, AFTER, reveal=reveal)
        texts[job] = {
            "compare()": plain(section(page, f"default/{job}<", "</tr>")),
            "diff --table": section(table, f"~ jobs default/{job}\n", "submitted job file"),
            "history": history.to_text().partition("Version 1")[2],
            "history in a notebook": plain(history._repr_html_().partition("Version 1")[2]),
            "widget, actions": in_widget(browser, "actions", job),
            "widget, objects": in_widget(browser, "objects", job).partition("submitted job file")[0],
            "diff": section(screen, f"job default/{job} was", "with token"),
        }
    return texts


@pytest.fixture(scope="module")
def revealed():
    return displays(reveal=True)


@pytest.fixture(scope="module")
def masked():
    return displays(reveal=False)


def edited_fields(diff):
    """Yield the name, the old value and the new value of each field that differs in Nomad's diff."""
    for field in diff.get("Fields") or ():
        if field["Type"] != "None":
            yield field["Name"], field["Old"], field["New"]
    for kind in ("Objects", "TaskGroups", "Tasks"):
        for inner in diff.get(kind) or ():
            yield from edited_fields(inner)


def telling_part(value, other):
    """Return the part of a value that a display must have. `other` is the value on the other side."""
    if re.fullmatch(r"\d+0{9}", value):  # Nomad's diff has nanoseconds.
        return go_duration(int(value))
    if "\n" in value:
        return next(line.strip() for line in value.splitlines() if line not in other.splitlines())
    if len(value) > 100:
        return value[len(common_prefix([value, other])) :][:15]
    return value.rpartition(":")[2]  # `diff` shows only the new tag of an image


def expected_values(job):
    fields = list(edited_fields(DIFFS[job]))
    olds = {name: old for name, old, _ in fields if old}
    news = {name: new for name, _, new in fields if new}
    for name, old, new in fields:
        for value, other in ((old, news.get(name, "")), (new, olds.get(name, ""))):
            is_empty = value in ("", "0", "false") and name != "Uid"
            if not is_empty and not value.startswith('service: "'):  # Nomad's name for a check without one
                yield name, telling_part(value, other)


@pytest.mark.parametrize("display", WHOLE)
def test_a_display_has_each_value_of_nomad_s_diff(revealed, display):
    for job in DIFFS:
        values = list(expected_values(job))
        assert values
        assert [(name, value) for name, value in values if value not in revealed[job][display]] == [], job


def test_one_line_has_the_values_or_names_the_command_that_has_them(revealed):
    for job in DIFFS:
        text = revealed[job]["diff"]
        missing = [value for _, value in expected_values(job) if value not in text]
        assert bool(missing) == (job in ("orders", "media")), missing  # They have a new task and a new group.
        assert bool(missing) == ("(more in `snapkit history OBJECT FILE…`)" in text)


@pytest.mark.parametrize("display", [*WHOLE, *ONE_LINE])
def test_no_line_has_equal_sides_nanoseconds_or_empty_defaults(revealed, masked, display):
    lines = [line for texts in (revealed, masked) for job in DIFFS for line in texts[job][display].splitlines()]
    sides = [line.split(" → ") for line in lines if line.count(" → ") == 1]
    assert len(sides) > 5
    assert [left for left, right in sides if left.endswith(f": {right}")] == []
    assert [line for line in lines if re.search(r'\b\d{1,5}0{9}\b|=(null|false|"")', line)] == []


def test_no_masked_display_has_a_secret(masked):
    with snapkit.serve(AFTER) as cluster:
        client = snapkit.Client(cluster.address, token=cluster.token)
        preview = snapkit.recover(client, BEFORE, ["jobs/*/*"], dry_run=True, overwrite=True)
        plan = snapkit.plan_restore(client, BEFORE).to_text(details=True)
    changes = snapkit.compare(BEFORE, AFTER)
    others = [preview._repr_html_(), plan, changes.to_text(), changes.to_html(), run("triage", BEFORE, AFTER).out]
    others += [run("why", f"default/{job}", BEFORE, AFTER).out for job in DIFFS]
    for text in (*others, *(text for job in DIFFS for text in masked[job].values())):
        assert text
        assert SECRET not in text
    for text in (preview._repr_html_(), plan):
        assert "snapkit diff FILE --live --all --reveal" in text


def test_a_masked_display_says_how_to_see_the_values():
    for reveal in (False, True):
        changes = snapkit.compare(BEFORE, AFTER, reveal=reveal)
        history = snapkit.history("jobs/default/prometheus", BEFORE, AFTER, reveal=reveal)
        details = in_widget(snapkit.browse(BEFORE, AFTER, reveal=reveal), "actions", "prometheus")
        texts = (changes._repr_html_(), changes.to_text(), changes.to_html(), str(history), history._repr_html_())
        assert ["reveal=True" in text for text in (*texts, details)] == [not reveal] * 6


def test_a_new_group_is_folded_in_a_notebook_and_takes_one_line_in_a_terminal(masked):
    page = snapkit.compare(BEFORE, AFTER)._repr_html_()
    [summary] = [plain(text) for text in re.findall("<summary>(.*?)</summary>", page) if "thumbnails" in text][:1]
    assert "image=registry.example.org/shop/resizer:1.0.3" in summary
    assert len([line for line in masked["media"]["diff"].splitlines() if "thumbnails" in line]) == 1


def test_the_command_that_a_preview_names_shows_the_masked_item_of_a_variable(monkeypatch):
    backup = path_of("v2.0.5/monday")
    with snapkit.serve(backup) as cluster:
        monkeypatch.setenv("NOMAD_ADDR", cluster.address)
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        snapkit.Client.from_env().put("/v1/var/nomad/jobs/web", {"Items": {"mode": SECRET}}, namespace="shop")
        preview = run("recover", backup, "variables/shop/nomad/jobs/web", "--overwrite", "--dry-run", columns=1_000).out
        [command] = re.findall(r"`snapkit (diff .*?)`", preview)
        shown = run(*(backup if word == "FILE" else word for word in command.split())).out
    assert SECRET not in preview
    assert SECRET in shown


def test_a_preview_under_another_name_does_not_name_a_diff_that_lacks_its_changes():
    with snapkit.serve(AFTER) as cluster:
        client = snapkit.Client(cluster.address, token=cluster.token)
        preview = snapkit.recover(client, BEFORE, ["jobs/payments"], name="orders", dry_run=True, overwrite=True)
    assert "masked:" in str(preview.fields.to_numpy().tolist())
    assert "--reveal" not in preview._repr_html_()
