"""Runs commands on a sample, and records what a user reads."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterator, Sequence
from contextlib import chdir, contextmanager
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple
from unittest import mock

import snapkit
from tests.cli import run
from tests.conftest import DATA
from tests.golden.fixed_clock import fixed_clock

DAYS = [f"{day}.snap" for day in ("monday", "tuesday", "wednesday", "thursday", "friday")]
WEEK = " ".join(DAYS)
#: The commands run on the morning after the last backup of a sample.
MORNINGS = {
    "nightly/outage": datetime(2026, 12, 12, 8, tzinfo=UTC),
    "nightly/intrusion": datetime(2026, 11, 14, 8, tzinfo=UTC),
    "edits": datetime(2027, 1, 2, 8, tzinfo=UTC),
}


class Story(NamedTuple):
    name: str
    sample: str  # a directory in data
    commands: Sequence[str]
    files: Sequence[str] = DAYS  # the oldest first

    @property
    def golden_file(self) -> Path:
        return Path(__file__).with_name(f"{self.name}.txt")


def _investigation(*about_jobs: str) -> list[str]:
    """Return the commands for any week, with those about its own jobs."""
    return [
        "overview friday.snap",
        "verify friday.snap",
        "inspect friday.snap",
        "who friday.snap",
        "who friday.snap --did",
        "who friday.snap --can submit-job",
        "who friday.snap --against monday.snap",
        *(f"diff {earlier} {later}" for earlier, later in pairwise(DAYS)),
        *about_jobs,
        f"triage {WEEK}",
        f"timeline {WEEK} --limit 30",
        f"fleet check {WEEK}",
        "recover tuesday.snap 'jobs/*/*' --to recovered",
        "recover monday.snap --changed jobs --changed acl_policies --dry-run",
        "restore monday.snap --plan",
    ]


OUTAGE = _investigation(
    f"why default/checkout {WEEK}",
    f"why default/search {WEEK}",
    f"why default/storefront {WEEK}",
    f"history jobs/default/checkout {WEEK}",
    f"history jobs/default/search {WEEK}",
)
INTRUSION = _investigation(
    "why default/metrics-agent monday.snap tuesday.snap wednesday.snap thursday.snap",
    f"why payments/payments {WEEK}",
    f"history jobs/default/metrics-agent {WEEK}",
    f"history jobs/payments/payments {WEEK}",
    "search . stratum",
    "search '*.snap' stratum",
)
EDITS = [
    "diff before.snap after.snap",
    "diff before.snap after.snap --reveal",
    "diff before.snap after.snap --table jobs",
    "history jobs/default/orders before.snap after.snap",
    "history jobs/default/prometheus before.snap after.snap --reveal",
    "recover before.snap 'jobs/*/*' --overwrite --dry-run",
]
#: Mistakes that a new user makes.
SLIPS = [
    "why search",
    "why friday.snap search",
    "why serach thursday.snap friday.snap",
    "diff friday.snap",
    "diff friday.snap thursday.snap",
    "show jobs friday.snap",
    "show friday.snap policys",
    "history search friday.snap",
    "verify notes.txt",
    "overview notes.txt",
    "overview cut.snap",
    "overview fridy.snap",
    "recover thursday.snap search -o recovered",
    "who friday.snap --can submit",
    "search friday.snap",
    "search friday.snap two words",
]
STORIES = [
    Story("outage", "nightly/outage", OUTAGE),
    Story("intrusion", "nightly/intrusion", INTRUSION),
    Story("edits", "edits", EDITS, ["before.snap", "after.snap"]),
    Story("slips", "nightly/outage", SLIPS),
]


def record(story: Story) -> str:
    """Return each command of a story with its output. Its last snapshot is served as the live cluster."""
    with _directory_of(story), fixed_clock(MORNINGS[story.sample]), snapkit.serve(story.files[-1]) as cluster:
        environment = {"NOMAD_ADDR": cluster.address, "NOMAD_TOKEN": cluster.token or "", "NO_PROXY": "*"}
        with mock.patch.dict(os.environ, environment, clear=True):
            text = "\n".join(map(_transcript, story.commands))
        text = text.replace(cluster.address, "http://127.0.0.1:PORT").replace(str(Path.cwd()), ".")
    # Each process has its own key for fingerprints. The length stays, so that tables stay aligned.
    return re.sub(r"(?<=masked:)[0-9a-f]+", lambda fingerprint: "x" * len(fingerprint[0]), text)


def _transcript(command: str) -> str:
    ran = run(*shlex.split(command), columns=120)
    errors = [f"[stderr] {line}" for line in ran.err.splitlines()]
    lines = [f"$ snapkit {command}", *ran.out.splitlines(), *errors, f"[exit {ran.status}]"]
    return "".join(f"{line.rstrip()}\n" for line in lines)


@contextmanager
def _directory_of(story: Story) -> Iterator[None]:
    """Work in a new directory with the files of a story. `fleet` names the cluster after it."""
    with TemporaryDirectory() as temporary:
        directory = Path(temporary, "prod")
        directory.mkdir(mode=0o700)
        with chdir(directory):
            for name in story.files:
                _write(name, (DATA / story.sample / name).read_bytes(), 0o600)
            if story.commands is SLIPS:
                _write("notes.txt", b"These are notes, not a snapshot.\n", 0o644)
                _write("cut.snap", Path("friday.snap").read_bytes()[:5000], 0o600)
            yield


def _write(name: str, content: bytes, mode: int) -> None:
    Path(name).write_bytes(content)
    Path(name).chmod(mode)
