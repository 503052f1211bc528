"""One server that shows several states: backups, and moments of a Raft log."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest
import requests

import snapkit
from snapkit.emulator.server import ServedCluster
from snapkit.errors import SnapshotError
from tests.conftest import DATA

WEEK = [DATA / "v2.0.5" / f"{day}.snap" for day in ("friday", "monday", "tuesday", "wednesday", "thursday")]
DAYS = ["monday", "tuesday", "wednesday", "thursday", "friday"]


@pytest.fixture(scope="module")
def week() -> Iterator[ServedCluster]:
    with snapkit.serve(WEEK) as cluster:
        yield cluster


def ask(cluster: ServedCluster, path: str, method: str = "GET", **options: Any) -> requests.Response:
    headers = {"X-Nomad-Token": cluster.token}
    return requests.request(method, cluster.address + path, **{"headers": headers, "timeout": 60} | options)


def requests_in_progress(cluster: ServedCluster) -> int:
    return len(cluster._uvicorn.server_state.tasks)


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 20
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def awake(cluster: ServedCluster) -> list[str]:
    """Return the states that are in memory."""
    assert cluster.days is not None
    return [day.name for day in cluster.days.all if day.cluster is not None and day.cluster._state.is_loaded]


def test_the_newest_state_answers_and_every_other_one_has_a_path_and_a_user(week: ServedCluster) -> None:
    states = ask(week, "/v1/at/").json()
    assert [state["Name"] for state in states] == DAYS
    assert [state["Name"] for state in states if state["Chosen"]] == ["friday"]
    assert ask(week, "/v1/job/web?namespace=shop").json()["Version"] == 3
    assert ask(week, "/v1/at/monday/job/web?namespace=shop").json()["Version"] == 0
    by_user = requests.get(
        f"{week.address}/v1/job/web?namespace=shop",
        auth=("tuesday", ""),
        headers={"X-Nomad-Token": week.token},
        timeout=60,
    )
    assert by_user.json()["Version"] == 2


def test_a_chosen_state_answers_requests_that_name_none(week: ServedCluster) -> None:
    assert ask(week, "/v1/job/metrics-agent").status_code == 404
    chosen = [state["Name"] for state in ask(week, "/v1/at/wednesday", "PUT").json() if state["Chosen"]]
    assert chosen == ["wednesday"]
    assert ask(week, "/v1/job/metrics-agent").json()["Priority"] == 90
    ask(week, "/v1/at/friday", "PUT")
    assert ask(week, "/v1/job/metrics-agent").status_code == 404


def test_a_waiting_request_ends_when_another_state_is_chosen(week: ServedCluster) -> None:
    ask(week, "/v1/at/monday", "PUT")
    for method, body in (("GET", None), ("POST", {"jobs": [{"id": "web", "namespace": "shop"}]})):
        path = "/v1/at/monday/jobs/statuses?namespace=*"
        first = ask(week, path, method, json=body)
        wait_until(lambda: requests_in_progress(week) == 0)
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(
                ask, week, f"{path}&wait=20s&index={first.headers['X-Nomad-Index']}", method, json=body
            )
            wait_until(lambda: requests_in_progress(week) == 1)
            ask(week, "/v1/at/tuesday", "PUT")
            assert waiting.result(20).json() == first.json()
        ask(week, "/v1/at/monday", "PUT")
    ask(week, "/v1/at/friday", "PUT")


def test_a_waiting_request_ends_when_the_client_has_gone(week: ServedCluster) -> None:
    for method in ("GET", "POST"):
        with closing(HTTPConnection(week.address.partition("//")[2])) as connection:
            path = "/v1/jobs/statuses?namespace=*&index=999"
            connection.request(
                method, path, '{"jobs": [{"id": "web", "namespace": "shop"}]}', {"X-Nomad-Token": week.token}
            )
            wait_until(lambda: requests_in_progress(week) == 1)
        wait_until(lambda: requests_in_progress(week) == 0)


def test_states_that_nobody_looks_at_take_no_memory_and_answer_again_at_once() -> None:
    with snapkit.serve(WEEK) as week:
        for day in DAYS:
            ask(week, f"/v1/at/{day}", "PUT")
            seen = ask(week, f"/v1/at/{day}/jobs?namespace=*")
            assert awake(week) == [day]
        ask(week, "/v1/at/monday/nodes")
        assert awake(week) == ["monday", "friday"]
        ask(week, "/v1/at/tuesday/nodes")
        assert awake(week) == ["tuesday", "friday"]
        ask(week, "/v1/at/monday", "PUT")
        again = ask(week, "/v1/at/friday/jobs?namespace=*")
        assert (again.json(), again.headers["X-Nomad-Index"]) == (seen.json(), seen.headers["X-Nomad-Index"])
        assert awake(week) == ["monday"]


def test_the_web_ui_opens_although_the_newest_state_sleeps(tmp_path: Path) -> None:
    (tmp_path / "index.html").write_text('<head><meta name="nomad-ui/config/environment"></head>')
    with snapkit.serve(WEEK) as week:
        ask(week, "/v1/at/monday", "PUT")
        assert awake(week) == ["monday"]
        assert requests.get(week.ui(tmp_path), timeout=60).ok


def test_a_write_changes_one_state_and_stays_while_it_sleeps() -> None:
    with snapkit.serve(WEEK) as week:
        assert ask(week, "/v1/at/monday/job/web?namespace=shop").ok
        assert ask(week, "/v1/at/monday/job/web?namespace=shop&purge=true", "DELETE").ok
        assert ask(week, "/v1/at/tuesday/job/web?namespace=shop").ok
        assert ask(week, "/v1/at/monday/job/web?namespace=shop").status_code == 404


def test_days_are_marked_with_what_triage_reports(week: ServedCluster) -> None:
    assert {state["Findings"] for state in ask(week, "/v1/at/").json()} == {None}
    deadline = time.monotonic() + 120
    while any(state["Findings"] is None for state in ask(week, "/v1/at/?triage").json()):
        assert time.monotonic() < deadline
        time.sleep(0.2)
    found = {state["Name"]: [each["Severity"] for each in state["Findings"]] for state in ask(week, "/v1/at/").json()}
    assert found["monday"] == []
    assert [day for day in DAYS if "error" in found[day]] == ["wednesday"]


def test_other_users_learn_nothing(week: ServedCluster) -> None:
    for method, path in (
        ("GET", "/v1/at/"),
        ("GET", "/v1/at/writes"),
        ("PUT", "/v1/at/monday"),
        ("GET", "/v1/at/no/jobs"),
    ):
        assert ask(week, path, method, headers={}).status_code == 403
    assert ask(week, "/v1/at/monday/job/web?namespace=shop", headers={}).status_code == 403


def test_a_name_that_no_state_has_is_explained(week: ServedCluster) -> None:
    answer = ask(week, "/v1/at/wensday/jobs")
    assert answer.status_code == 404
    assert answer.text.startswith("There is no state 'wensday'. Did you mean wednesday")
    assert ask(week, "/v1/at/entry-30", "PUT").status_code == 404
    assert ask(week, "/v1/at/writes").json() == []


def test_a_damaged_backup_is_an_error_only_for_those_who_choose_it(tmp_path: Path) -> None:
    damaged = tmp_path / "damaged.snap"
    damaged.write_bytes(WEEK[0].read_bytes()[:-1000])
    with snapkit.serve([WEEK[1], damaged, WEEK[0]]) as week:
        assert ask(week, "/v1/jobs").ok
        answer = ask(week, "/v1/at/damaged/jobs")
        assert (answer.status_code, str(damaged) in answer.text) == (500, True)
        assert ask(week, "/v1/at/monday/jobs").ok


def test_an_empty_backup_is_named_because_it_may_be_the_newest(tmp_path):
    (tmp_path / "monday.snap").write_bytes(WEEK[0].read_bytes())
    (tmp_path / "tuesday.snap").touch()
    with pytest.warns(UserWarning, match="Not read: .*tuesday.snap"), snapkit.serve(tmp_path) as week:
        assert week.source.endswith("monday.snap")


def test_sources_that_can_not_be_switched_are_refused(tmp_path: Path) -> None:
    with WEEK[0].open("rb") as stream, pytest.raises(SnapshotError, match="A stream can be read only once"):
        snapkit.serve([WEEK[1], stream])
    with pytest.raises(SnapshotError, match="the list is empty"):
        snapkit.serve([])


def test_a_single_state_has_no_others() -> None:
    with snapkit.serve(WEEK[0]) as cluster:
        assert cluster.days is None
        assert ask(cluster, "/v1/at/").status_code == 404
        assert ask(cluster, "/v1/jobs", auth=("monday", "")).ok
