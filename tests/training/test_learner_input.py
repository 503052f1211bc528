"""What a learner types: answers in their ordinary spellings, and the snippets of the course."""

import ast
import html
import re
import shlex

import nbformat
import pandas as pd
import pytest

import snapkit
from snapkit import training
from snapkit.training import live
from snapkit.training.exercises import PLANS
from snapkit.training.first_edition import FIRST_EDITION
from snapkit.training.tutor import Reply
from tests.conftest import ROOT
from tests.training.course_checks import listening

ANSWERS = (ROOT / "docs/reference/course-answers.md").read_text(encoding="utf-8")
NOTEBOOKS = ROOT / "notebooks/training"
#: What a learner puts in place of the capitals.
FILLED_IN = {
    "TABLE/NAME": "acl_policies/checkout-db",
    "NAMESPACE/JOB": "default/metrics-agent",
    "NAMESPACE/NAME": "batch/nightly-report",
    "NAMESPACE/PATH": "shop/nomad/jobs/web",
    "DAY": "thursday",
    "confirm='ID'": "confirm='5bce230d'",
}


@pytest.fixture(autouse=True)
def _own_course(tmp_path, monkeypatch):
    (tmp_path / "files").mkdir()
    (tmp_path / "progress.json").write_text('{"exercises": {}}')
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(live, "LEADERLESS", 1.0)
    with listening():
        yield


def spellings(text):
    found = {f"{text}.", f'"{text.capitalize()}."', f"“{text.upper()}”.", f"`{text}`", str(text.split(", "))}
    found |= {re.sub(r"(?<=[a-z])[ _-](?=\w)", separator, text) for separator in " _-"}
    return found | {text.removesuffix(".snap"), " and ".join(text.rsplit(", ", 1))}


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("number", PLANS)
def test_each_answer_is_accepted_in_each_spelling_and_no_other_one(number):
    exercise = training.exercise(PLANS[number].key)
    answers = dict(re.findall(rf"^\| {number}(\w) \| (.+) \|$", ANSWERS, re.M))
    for letter, answer in answers.items():
        assert [each for each in spellings(answer) if not exercise.check(letter, each)] == []
        wrong = {*answers.values(), f"{answer[:-1]}5", f"not {answer}", f"{answer} and 5"} - {answer}
        assert [each for each in wrong if exercise.check(letter, f"{each}.")] == []


#: An exercise -> for a question, its answer as snapkit prints it, and a wrong one in the same form.
PRINTED = {
    1: [
        ("c", "taken 2026-11-10 23:00:00 UTC", "taken 2026-11-10 23:00:01 UTC"),
        ("c", "Taken: 2026-11-10 23:00:00 UTC (57 days ago)", "Taken: 2026-11-11 23:00:00 UTC (57 days ago)"),
    ],
    2: [
        ("a", "Job default/checkout, job search and job storefront", "Job default/checkout, job search"),
        ("b", 'Task "main" exited with code 1.', 'Task "main" exited with code 2.'),
        ("d", "Cause:  Policy checkout-db", "Trigger:  Node worker-1"),
        ("d", 'ACL policy "checkout-db"', 'job "checkout-db"'),
        ("f", "a/monday.snap, taken 2026-12-07 23:00:00 UTC", "a/friday.snap, taken 2026-12-11 23:00:00 UTC"),
    ],
    3: [("b", "backup-06.snap: OK", "backup-06.snap: OK, backup-10.snap: OK")],
    4: [
        ("b", 'token "svc-backup"', 'token "intern"'),
        ("b", 'Management token "svc-backup"', 'Management token "break glass"'),
        ("b", "b11d19dc", "b11d19dd"),
        ("b", "b11d19dc…", "b11d…"),
        ("b", "ACL token svc-backup (management, b11d19dc)", "ACL token intern (svc-backup)"),
        ("b", '"svc-backup" (new management token, created 2026-11-11 17:47:55)', "(new management token)"),
        ("b", ["+ acl_tokens b11d19dc-ef33-7f21-5ff8-f259fc98a764 (svc-backup)"], ["+ acl_tokens"]),
        ("c", "+ Env.POOL: stratum.example.invalid:3333", "+ Env.POOL: example.invalid:3333"),
    ],
    5: [
        ("a", "- jobs batch/nightly-report\n- variables shop/nomad/jobs/web", "- jobs batch/nightly-report"),
        ("b", 'shop/newsletter, token "night shift", variable payments/psp/limits', 'token "night shift"'),
    ],
    6: [
        ("a", "thursday.snap (2026-11-12 23:00 UTC, 57 days ago)", "friday.snap (2026-11-13 23:00 UTC)"),
        ("c", ['token "drill"', 'Token "contractor"'], ['token "drill"', 'Token "intern"']),
    ],
}


@pytest.mark.parametrize("number", PRINTED)
def test_an_answer_is_accepted_as_snapkit_prints_it(number):
    exercise = training.exercise(PLANS[number].key)
    assert [right for letter, right, _ in PRINTED[number] if not exercise.check(letter, right)] == []
    assert [wrong for letter, _, wrong in PRINTED[number] if exercise.check(letter, wrong)] == []


def test_a_kind_of_damage_is_named_by_the_check_that_reports_it():
    exercise = training.exercise("broken-backups")
    kinds = {"backup-06.snap": "intact", "backup-10.snap": "other cluster"}
    for path in exercise.folder.glob("*.snap"):
        if path.name not in kinds:
            kinds[path.name] = snapkit.verify(path).findings["Check"].iloc[0]
    assert exercise.check("c", kinds)


def test_a_file_is_named_by_its_number_but_not_by_its_position():
    exercise = training.exercise("broken-backups")
    assert exercise.check("a", [2, 3, 4, 7, 8, 9])
    assert exercise.check("a", "02,03,04,07,08,09")
    for answer in (6, "06", "Backup 6.", "backup_06.snap"):
        assert exercise.check("b", answer), answer
    seventh = {6: "backup-07.snap"}
    for answer in (5, -6, ".6", 60, [6, 7], seventh, pd.Series(seventh), pd.Series(seventh).to_frame()):
        assert not exercise.check("b", answer), answer
    kinds = dict(enumerate(re.findall(r"^\| \S+\.snap \| (.+) \|$", ANSWERS, re.M), 1))
    for number, kind in kinds.items():
        assert exercise.check("c", kinds | {number: f"{kind.title().replace(' ', '-')}."})
    assert not exercise.check("c", kinds | {1: kinds[2], 2: kinds[1]})


def snippets(text):
    """Return the code in a text as the browser shows it."""
    marked = re.findall("<code[^>]*>(.*?)</code>", Reply("", text)._repr_html_())
    return [html.unescape(code.replace("<br>", "\n")) for code in marked]


def test_each_snippet_is_marked_and_has_a_valid_syntax():
    texts = [live._RESTART_JOBS]
    for plan in (*PLANS.values(), *FIRST_EDITION.values()):
        for question in plan.questions.values():
            texts += [*question.hints, question.right, *question.mistakes.values()]
    for path in NOTEBOOKS.glob("*.ipynb"):
        texts += [cell.source for cell in nbformat.read(path, 4).cells if cell.cell_type == "markdown"]
    for text in [*texts, ANSWERS]:
        text = re.sub(r"```\w*", "`", text)
        assert not re.search(r"\w\([^)]", re.sub("`[^`]+`", "", text)), text
        for code in snippets(text):
            assert code.isascii(), code
            parse = ast.parse if "(" in code else shlex.split
            parse(code)


def first_cells(plan):
    """Run the code cells of an exercise, and return their variables."""
    variables = {}
    for cell in nbformat.read(NOTEBOOKS / plan.notebook, 4).cells:
        if cell.cell_type == "code":
            exec(cell.source, variables)
    return variables


def paste_all(codes, variables):
    """Run the snippets, and return snapkit's refusals."""
    refusals = []
    for code in codes:
        for capitals, value in FILLED_IN.items():
            code = code.replace(capitals, value)
        try:
            exec(code, variables)
        except snapkit.SnapshotError as error:
            refusals.append(str(error))
    return refusals


def code_in_hints(question):
    return [code for hint in question.hints for code in snippets(hint) if not code.startswith("snapkit ")]


@pytest.mark.runs("ci", cases=2)
@pytest.mark.parametrize("number", range(1, 6))
def test_the_snippets_run_with_only_the_variables_of_the_notebook(number):
    plan = PLANS[number]
    variables = first_cells(plan)
    for question in plan.questions.values():
        assert paste_all(code_in_hints(question), dict(variables)) == []
    text = "\n".join(cell.source for cell in nbformat.read(NOTEBOOKS / plan.notebook, 4).cells)
    calls = re.findall(r"`(\w+\.\w+\([^`]+)`", text)
    assert paste_all([call for call in calls if call != "snapkit.open()"], variables) == []


def test_the_hints_solve_the_drill_with_advice_for_python():
    variables = first_cells(PLANS[6])
    assert paste_all(["client.snapshot()"], variables), "the first download is truncated"
    [blocked] = paste_all(code_in_hints(PLANS[6].questions["b"]), variables)
    assert variables["drill"].check("b")
    outcome = eval(*snippets(live._RESTART_JOBS), variables)._repr_html_()
    for text in (blocked, outcome):
        assert "token_after=" in text
        assert "SNAPKIT_TOKEN_AFTER" not in text
