"""About a release that it does not know, snapkit may say "unknown", but nothing false.

A copy of the package forgets the newest releases of its schema, and runs the main commands on real snapshots of one of
them. Each answer must equal that of the real package, apart from lines about what is unknown.
"""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import snapkit
from snapkit._internal.schema.types import releases
from snapkit.snapshot.release import parse
from tests.cli import run
from tests.conftest import ROOT
from tests.support import damage
from tests.support.series_2_1 import of_2_1

RELEASE_OF_SERIES = (2, 1, 1)
SCHEMA = "snapkit/_internal/schema/nomad_types.json"
SERIES = [of_2_1(number) for number in range(1, 8)]
COMMANDS = {
    "overview": [of_2_1(4)],
    "verify": ["verify", of_2_1(3)],
    "diff of the upgrade": ["diff", of_2_1(1), of_2_1(2)],
    "diff of a new queue": ["diff", of_2_1(2), of_2_1(3)],
    "diff of started jobs": ["diff", of_2_1(3), of_2_1(4)],
    "diff of dispatches": ["diff", of_2_1(5), of_2_1(6)],
    "diff of a scheduled run": ["diff", of_2_1(6), of_2_1(7)],
    "triage": ["triage", *SERIES],
    "timeline": ["timeline", *SERIES],
    "why": ["why", "train-b", of_2_1(2), of_2_1(3)],
    "recover": ["recover", of_2_1(4), "jobs/research/indexer", "node_pools/render", "--to", "files"],
    "redact": ["redact", of_2_1(3), "shared.snap"],
}
SAYS_UNKNOWN = re.compile(r"snapkit does not know|upgrade snapkit", re.IGNORECASE)
#: Unknown text is masked and replaced, an unknown field may be noise, and the range of releases is wider.
MAY_DIFFER = re.compile(r"add --reveal|secrets replaced|^Including the records|^Nomad: [\d.]+ or newer$")


def answers():
    """Run the commands in the current directory. The copy of the package does so too."""
    return {name: run(*arguments, columns=1000) for name, arguments in COMMANDS.items()}


def forget(schema, newest):
    """Remove what a schema knows about the releases after `newest`, and return the names of the removed fields."""
    forgotten = set()
    for definitions in schema["structs"].values():
        for name, text in list(definitions.items()):
            since, removed = (re.search(rf"{mark} ([\d.]+)", text) for mark in ("since", "removed in"))
            if since and parse(since[1]) > newest:
                del definitions[name]
                forgotten.add(name)
            elif removed and parse(removed[1]) > newest:
                definitions[name] = re.sub(r";? (last|removed) in [\d.]+", "", text)
    schema["releases"] = [each for each in schema["releases"] if parse(each) <= newest]
    return forgotten


@pytest.fixture(scope="module")
def folders(tmp_path_factory):
    return tmp_path_factory.mktemp("knowing"), tmp_path_factory.mktemp("forgetful")


@pytest.fixture(scope="module")
def outcome(folders):
    """The answers of the package and of its copy, and the forgotten fields."""
    knowing, forgetful = folders
    shutil.copytree(Path(snapkit.__file__).parent, forgetful / "snapkit")
    schema = json.loads((forgetful / SCHEMA).read_text(encoding="utf-8"))
    newest = max(each for each in map(parse, releases()) if each < RELEASE_OF_SERIES)
    forgotten = forget(schema, newest)
    (forgetful / SCHEMA).write_text(json.dumps(schema), encoding="utf-8")
    with (forgetful / "snapkit/_internal/nomad_releases.py").open("a", encoding="utf-8") as file:
        file.write(f"KNOWN_SERIES = {{each for each in KNOWN_SERIES if each <= {newest[:2]}}}\n")
    code = f"import json; from {__name__} import answers, releases; print(json.dumps([releases()[-1], answers()]))"
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(map(str, (forgetful, ROOT)))}
    with subprocess.Popen([sys.executable, "-c", code], cwd=forgetful, env=environment, stdout=subprocess.PIPE) as copy:
        with pytest.MonkeyPatch.context() as patch:
            patch.chdir(knowing)
            expected = answers()
        last_release, actual = json.loads(copy.communicate()[0])
    assert parse(last_release) == newest
    return expected, actual, forgotten


def certain_lines(text, forgotten):
    """Return the lines that neither say that something is unknown, nor show a forgotten field."""
    lines = (line.strip(" ─") for line in text.splitlines())
    lines = (line for line in lines if line and not (SAYS_UNKNOWN.search(line) or MAY_DIFFER.search(line)))
    return [line for line in lines if forgotten.isdisjoint(re.findall(r"\w+", line))]


@pytest.mark.parametrize("command", COMMANDS)
def test_each_answer_is_the_same_or_says_unknown(outcome, command):
    expected, actual, forgotten = outcome
    status, *texts = actual[command]
    assert status == expected[command].status < 2
    for text, expected_text in zip(texts, expected[command][1:], strict=True):
        assert certain_lines(text, forgotten) == certain_lines(expected_text, forgotten)


def test_a_new_setting_is_listed_and_a_new_state_is_only_named(outcome):
    _, actual, _ = outcome
    setting = actual["diff of a new queue"][1].partition("Node pool crunch was changed.\n")[2].splitlines()[0]
    assert "BatchQueueConfig" in setting
    assert SAYS_UNKNOWN.search(setting)
    upgrade = "".join(actual["diff of the upgrade"][1:])
    [line] = [line for line in upgrade.splitlines() if "HasPerAllocVolumes" in line]
    assert "compare.unknown" in line


@pytest.mark.usefixtures("outcome")
def test_a_new_setting_is_recovered(folders):
    [expected], [actual] = (
        [json.loads(path.read_bytes()) for path in each.glob("files/*render*.json")] for each in folders
    )
    assert actual == expected
    assert actual["BatchQueueConfig"]["DynamicPriority"]


@pytest.mark.usefixtures("outcome")
def test_a_redacted_copy_keeps_every_record(folders):
    expected, actual = ([byte for byte, _ in damage.records((each / "shared.snap").read_bytes())] for each in folders)
    assert actual == expected
