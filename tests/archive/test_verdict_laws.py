"""Four laws for every form of a backup, kind of damage and entry point. `backup_forms.py` lists the first two."""

import re
import shutil
from pathlib import Path

import pytest

import snapkit
from tests.archive import backup_forms as forms
from tests.archive.backup_forms import BUNDLES, DAMAGES, FILES, FORMS, KEY, NEIGHBOURS, write, write_form
from tests.cli import run

pytestmark = pytest.mark.runs("always")


@pytest.fixture(autouse=True)
def _in_a_new_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(write(tmp_path, {"key": str(KEY).encode()}))
    monkeypatch.setenv("SNAPKIT_IDENTITY", "key")


# -- Each entry point returns whether it has accepted the backup, and what it has said.


def command(*words):
    ran = run(*words)
    shutil.rmtree("unpacked", ignore_errors=True)
    Path("new.snap").unlink(missing_ok=True)
    return ran.status == 0, ran.out + ran.err


def verify(path):
    try:
        report = snapkit.verify(path, level="archive", identity="key")
    except snapkit.SnapshotError as error:
        return False, str(error)
    return report.ok, report.to_line()


def salvage(path):
    _, said = command("verify", path, "--level", "archive", "--salvage", "new.snap")
    return "new.snap: a copy" in said, said


VERDICTS = {
    "verify()": verify,
    "verify": lambda path: command("verify", path, "--level", "framing"),
}
ENTRIES = VERDICTS | {
    "inspect": lambda path: command("inspect", path),
    "export": lambda path: command("export", path, "new.snap", "--archive"),
    "redact": lambda path: command("redact", path, "new.snap"),
    "salvage": salvage,
    "unpack": lambda path: command("unpack", path, "unpacked"),
}


def accepting(path, entries=ENTRIES, *, unless_it_says=None):
    """Return what each entry point says that accepts a backup."""
    accepted = {}
    for name, entry in entries.items():
        is_accepted, said = entry(path)
        if is_accepted and not (unless_it_says and re.search(unless_it_says, said)):
            accepted[name] = said
    return accepted


def is_provable(form, damage):
    if form.startswith("state.bin"):  # meta.json was not named
        return "meta" not in damage
    return not ("Raft" in form and damage == "altered meta")  # Raft's CRC covers only state.bin


def with_always(names, *always):
    return [pytest.param(name, marks=pytest.mark.runs("always") if name in always else ()) for name in names]


# -- the laws


@pytest.mark.runs("ci")
@pytest.mark.parametrize("form", with_always(FORMS, "unpacked", "state.bin of Raft"))
def test_damage_that_a_checksum_proves_never_passes(form):
    for damage in DAMAGES:
        if is_provable(form, damage):
            # A server falls back on its older Raft snapshot if the newest lacks a file.
            skipped = f"(and not|Not read:) .*{forms.RAFT_NAME}" if damage.startswith("no ") else None
            assert accepting(write_form(damage, form, damage), unless_it_says=skipped) == {}


@pytest.mark.runs("ci")
@pytest.mark.parametrize("form", with_always([form for form in FORMS if "Raft" not in form], "unpacked"))
def test_without_a_checksum_the_verdict_says_so(form):
    assert accepting(write_form("b", form, "no sums"), unless_it_says="no checksum") == {}


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("neighbour", NEIGHBOURS)
@pytest.mark.parametrize("place", ["b", "b/prod"])
def test_a_neighbour_hides_no_damage(neighbour, place):
    for form in FORMS:
        write("b", NEIGHBOURS[neighbour])
        write_form(place, form, "altered state")
        assert accepting("b", VERDICTS, unless_it_says="b/(x|prod)") == {}, form
        if form in FILES:
            assert run("verify", "b", "--level", "archive").status == 1, form
        shutil.rmtree("b")


@pytest.mark.runs("ci")
@pytest.mark.parametrize("bundle", with_always(BUNDLES, "dates"))
def test_an_older_member_of_a_bundle_hides_no_newer_one(bundle):
    for damage in ("intact", *DAMAGES):
        write(damage, {"x.tar": forms.tar(BUNDLES[bundle](forms.snap(damage)))})
        assert run("verify", damage, "--level", "archive").status == 1, damage


@pytest.mark.runs("ci")
@pytest.mark.parametrize("form", FORMS)
def test_the_intact_form_passes(form):
    expected = set(ENTRIES)
    if form not in FILES:
        expected -= {"unpack"}
    if form.startswith("state.bin"):  # It has no metadata.
        expected -= {*VERDICTS, "export"}
    if form in FILES.keys() - {"plain", "age"}:  # A server rejects a wrapper.
        expected -= set(VERDICTS)
    assert set(accepting(write_form("b", form, "intact"), unless_it_says="no checksum|not-read")) == expected
