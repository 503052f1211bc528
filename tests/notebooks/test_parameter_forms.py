"""Each parameter of each notebook, in the forms that papermill and people produce.

The test finds the notebooks and their parameters. The type of a value selects its forms, and a string with a slash is
a path. A new parameter needs an entry in `VALUES` only if its default would not show a misreading.
"""

import re
import shutil
from pathlib import Path

import nbformat
import pandas as pd
import pytest

import snapkit
from snapkit.analysis.log import select

from ..conftest import DATA, ROOT
from .conftest import run

pytestmark = pytest.mark.filterwarnings("ignore:.*virtualenv")

THURSDAY = "~/data/v2.0.5/thursday.snap"
#: Values for parameters of any notebook, and for those of one notebook. `~` stands for the absolute path of the home.
VALUES = {
    "": {"download": "~/fetched.snap", "report": "~/report.html", "store": "~/store", "practice": True},
    "02-explore-state": {"snapshot": THURSDAY},
    "05-forensics": {"newest": 2},
    "06-fleet": {"backups": "~/data/v2.0.5/t*.snap"},
    "runbooks/lost-token": {"backup": THURSDAY, "leaked": "management"},
    "runbooks/recover-objects": {"backup": THURSDAY, "objects": ["jobs/payments/*", "variables/payments/*"]},
    "runbooks/restore-cluster": {"backup": THURSDAY},
    "runbooks/restore-drill": {"backup": THURSDAY},
}
#: The forms of each kind of value. The first is the clean one. A run has the nth form of all its parameters.
FORMS = {
    "true": [True, "true", 1],
    "false": [False, "false", " NO"],
    "number": [lambda number: number, str, float],
    "list": [list, ",".join, lambda items: ", ".join(items) or None],
    "path": [lambda path: str(Path(path).expanduser()), "{}\r".format, Path],
    "text": [str, str, " {} ".format],
    "empty": ["", "", None],
}
RANDOM = re.compile(r"0x[0-9a-f]+|127\.0\.0\.1:\d+|'model_id': '\w+'|\d\d:\d\d(:\d\d)?|Out\[\d+\]")


def defaults_of(path):
    """Return the parameters of a notebook."""
    values = {}
    for cell in nbformat.read(path, 4).cells:
        if "parameters" in cell.metadata.get("tags", ()):
            exec(cell.source, {}, values)
    return values


FOLDER = ROOT / "notebooks"
PATHS = sorted(path for path in FOLDER.rglob("*.ipynb") if ".ipynb_checkpoints" not in path.parts)
NOTEBOOKS = {str(path.relative_to(FOLDER).with_suffix("")): values for path in PATHS if (values := defaults_of(path))}
del NOTEBOOKS["04-restore"]  # A lesson with plain calls. papermill runs the runbooks.


def values_of(notebook):
    defaults = NOTEBOOKS[notebook]
    values = defaults | {name: value for name, value in VALUES[""].items() if name in defaults}
    values |= VALUES.get(notebook, {})
    return {name: re.sub(r"^(\.\./)+", "~/", value) if type(value) is str else value for name, value in values.items()}


def form(value, number):
    match value:
        case bool():
            return FORMS[str(value).lower()][number]
        case "":
            return FORMS["empty"][number]
        case str():
            return FORMS["path" if "/" in value and value[0] == "~" else "text"][number](value)
        case int() | float():
            return FORMS["number"][number](value)
        case list():
            return FORMS["list"][number](value)
    return value


@pytest.fixture
def home(shell, tmp_path, monkeypatch):
    """A home directory with the samples. The notebooks run in a directory beside them."""
    home = tmp_path / "home"
    shutil.copytree(DATA, home / "data", ignore=shutil.ignore_patterns("v[01].*"))
    monkeypatch.setenv("HOME", str(home))
    (home / "notebooks").mkdir()
    monkeypatch.chdir(home / "notebooks")
    return home


@pytest.mark.runs("ci", cases=4)
@pytest.mark.parametrize("notebook", NOTEBOOKS)
@pytest.mark.filterwarnings("ignore:Not read.*newest=")  # the search in notebook 5
def test_each_form_gives_the_result_of_the_clean_one(shell, home, notebook):
    outputs = []
    for number in range(3):
        shell.reset()
        shutil.rmtree(home / "work", ignore_errors=True)
        (home / "work").mkdir()
        parameters = {name: form(value, number) for name, value in values_of(notebook).items()}
        text = run(shell, notebook, parameters, to_the_end=notebook.startswith("runbooks/"))
        outputs.append(RANDOM.sub("", text).replace(str(home), "~"))
        assert outputs[-1].split("\\n") == outputs[0].split("\\n"), parameters
    assert not Path("~").exists()


def wrong_values():
    for notebook in NOTEBOOKS:
        for name, value in values_of(notebook).items():
            if isinstance(value, bool | int | float):
                yield notebook, name, "flase" if isinstance(value, bool) else "ten"
    yield "01-open-and-verify", "address", ""
    yield "05-forensics", "newest", 0
    yield "06-fleet", "backups", ""
    yield "07-who-did-it", "accessor", "carol (contracter)"


@pytest.mark.parametrize(("notebook", "name", "value"), list(wrong_values()))
def test_the_error_for_a_wrong_value_names_the_parameter(shell, home, notebook, name, value):
    with pytest.raises(snapkit.SnapshotError, match=name):
        run(shell, notebook, values_of(notebook) | {name: value})


def test_a_token_is_found_by_its_name_and_by_each_form_of_its_id():
    with snapkit.open_log(DATA / "who-did-it/server") as log:
        [accessor] = [id_ for id_, name in log.tokens.items() if name == "carol (contractor)"]
        forms = [accessor, accessor[:8], accessor.upper(), f"{accessor} ", "carol (contractor)"]
        assert {log.find_accessor(given) for given in forms} == {accessor}


@pytest.mark.parametrize(("given", "short_id"), [(12345678, "12345678"), (1234567, "01234567"), (1234e012, "1234e012")])
def test_an_id_that_papermill_made_a_number_selects_its_token(given, short_id):
    writes = pd.DataFrame({"Accessor": [f"{short_id}-0000", "abcdef01-0000"], "Token": ["a", "b"]})
    assert select(writes, tokens=[given])["Token"].tolist() == ["a"]
