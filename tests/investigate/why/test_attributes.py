"""The facts of an explanation as values, beside its texts and tuples."""

import pickle

import pytest

import snapkit
from snapkit._internal.display.shell import shell_line
from tests.conftest import path_of
from tests.support.shells import each_shell, paste


@pytest.fixture(scope="module")
def files():
    return [path_of(f"outage/{day}") for day in ("monday", "tuesday", "wednesday", "thursday", "friday")]


@pytest.fixture(scope="module")
def checkout(files):
    return snapkit.why("checkout", *files)


def test_the_cause_has_its_parts(checkout):
    cause = checkout.cause
    assert (cause.role, cause.verb, cause.object) == ("cause", "changed", "policy checkout-db")
    assert cause.difference.endswith("is narrowed from shared/* to shared/reporting/*")
    assert checkout.moments[0].time <= cause.earliest <= cause.latest <= checkout.moments[-1].time
    assert (cause.token, cause.token_name, cause.by_nomad) == ("unknown", "", False)
    assert checkout.answer.startswith("Job default/checkout is down because policy checkout-db no longer allows")
    assert checkout.to_text().splitlines()[0] == checkout.answer


def test_a_recorded_token_and_an_exact_time(files):
    cause = snapkit.why("search", *files).cause
    assert (cause.headline, cause.token_name) == ("job analytics was registered", "Bootstrap Token")
    assert cause.earliest == cause.latest
    assert f"{cause.latest:%Y-%m-%d %H:%M:%S}" == cause.when


def test_the_notes_end_with_the_next_step(checkout):
    assert checkout.command.startswith("snapkit recover ")
    assert checkout.notes == [*checkout.caveats, f"Next step: {checkout.advice}", checkout.command]


def test_a_moment_is_down_if_health_says_so(checkout, files):
    down = [snapkit.health(file).Down["default", "checkout"] for file in (files[0], files[-1])]
    assert [checkout.moments[0].is_down, checkout.moments[-1].is_down] == down == [False, True]


def test_a_pickled_moment_keeps_its_state(checkout):
    assert pickle.loads(pickle.dumps(checkout.moments[-1])).is_down


@each_shell
def test_a_shell_reads_the_names_in_a_command(shell):
    names = ["a\nb", "it's\t\\n", "$(true) `true`", "é\u202e", "-x"]
    line = shell_line(["printf", "--", "%s|", *names])
    assert line.isprintable()
    assert paste(line, shell, check=True).stdout == "|".join(names) + "|"
