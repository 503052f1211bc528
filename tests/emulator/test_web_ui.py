"""Nomad's web UI works with a served snapshot.

`recorded/ui/requests.jsonl` has the requests of the 2.0.5 UI to a live cluster while somebody clicked through it, and
`pages.json` has the text of each page. The snapshot was saved immediately afterwards.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock
from urllib.parse import quote, unquote

import pytest
import requests

import snapkit
from snapkit.emulator.server import ServedCluster
from tests.emulator.response_comparison import differences
from tests.emulator.ui_recording import RECORDED, TOKEN

REQUESTS = [json.loads(line) for line in (RECORDED / "requests.jsonl").read_text().splitlines()]
#: Answers about the server or its clients, and not about the state.
NOT_IN_A_SNAPSHOT = re.compile("/v1/(agent/|status/|client/)")
#: This job was started again between the recording and the snapshot.
LAUNCHED = "nightly-report/periodic-"
EXCEPTIONS = {
    r"/v1/node/[^/]*:\.HTTPAddr": "no real node may be asked: the address is the served cluster's own",
    r"/v1/node/423be1b3[^/]*:\.LastAllocUpdateIndex": "the last launch ran on this node",
    r"/v1/jobs/statuses:\[4\]\.ChildStatuses.*": "the last launch is a child of this job",
    r"/v1/jobs/statuses:\[0\]\.(Allocs|Status|ModifyIndex)": "the launch before the last one was still pending",
    r"/v1/job/nightly-report/summary:\.(Children\.(Dead|Pending)|ModifyIndex)": "the last launches are counted",
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[ServedCluster]:
    with snapkit.serve(RECORDED / "cluster.snap") as served:
        yield served


def ask(cluster: ServedCluster, method: str, path: str, body: Any = None, token: str = TOKEN) -> requests.Response:
    return requests.request(method, cluster.address + path, json=body, headers={"X-Nomad-Token": token}, timeout=30)


def without_later_launches(ours: Any, theirs: Any) -> Any:
    """Remove runs, evaluations and allocations that the recorded answer doesn't have."""
    if not isinstance(ours, list) or not isinstance(theirs, list):
        return ours
    ids = {item["ID"] for item in theirs if isinstance(item, dict) and "ID" in item}
    return [
        item
        for item in ours
        if not isinstance(item, dict)
        or item.get("ID") in ids
        or not str(item.get("JobID") or item.get("ID")).startswith(LAUNCHED)
    ]


@pytest.mark.parametrize("recorded", REQUESTS, ids=lambda r: f"{r['method']} {r['path']}")
def test_each_request_gets_the_recorded_answer(recorded: dict[str, Any], cluster: ServedCluster) -> None:
    # A snapshot never changes, so waiting longer is useless.
    waiting = recorded["path"].replace("index=", "wait=1ms&index=")
    answer = ask(cluster, recorded["method"], waiting, recorded.get("request"))
    path, _, query = recorded["path"].partition("?")
    if NOT_IN_A_SNAPSHOT.match(path):
        return
    assert answer.status_code == recorded["status"]
    theirs = recorded["body"]
    ours = answer.json() if isinstance(theirs, dict | list) else answer.text
    ours = without_later_launches(ours, theirs)
    if path == "/v1/evaluations" and "per_page" in query:
        theirs = theirs[: len(ours)]  # The later evaluations moved the oldest ones to the next page.
    assert list(differences(ours, theirs, f"{path}:", EXCEPTIONS)) == []


# -- waiting queries


@pytest.mark.parametrize("body", [None, {"jobs": [{"id": "web", "namespace": "shop"}]}], ids=["page", "jobs"])
def test_job_statuses_wait_until_a_listed_job_changes_or_is_deleted(body: Any) -> None:
    method = "POST" if body else "GET"
    with snapkit.serve(RECORDED / "cluster.snap") as cluster:
        answer = ask(cluster, method, "/v1/jobs/statuses?namespace=*", body)
        for change in ("/v1/job/web?namespace=shop", "/v1/job/web?namespace=shop&purge=true"):
            index = answer.headers["X-Nomad-Index"]
            with ThreadPoolExecutor() as pool:
                path = f"/v1/jobs/statuses?namespace=*&wait=20s&index={index}"
                waiting = pool.submit(ask, cluster, method, path, body)
                time.sleep(0.3)
                assert not waiting.done()
                assert ask(cluster, "DELETE", change).ok
                answer = waiting.result(10)
            assert int(answer.headers["X-Nomad-Index"]) > int(index)
        assert "web" not in {job["ID"] for job in answer.json()}


def test_the_ui_is_told_to_wait_over_http_instead_of_a_websocket(tmp_path: Path) -> None:
    config = quote('{"APP":{"blockingQueries":true,"watcherWebSockets":true}}')
    (tmp_path / "index.html").write_text(f'<head><meta name="nomad-ui/config/environment" content="{config}"></head>')
    with snapkit.serve(RECORDED / "cluster.snap") as cluster:
        page = requests.get(cluster.ui(tmp_path), timeout=30).text
    (served,) = re.findall('environment" content="(.*?)"', page)
    assert json.loads(unquote(served)) == {"APP": {"blockingQueries": True, "watcherWebSockets": False}}


# -- login links


def test_a_one_time_token_works_once(cluster: ServedCluster) -> None:
    for secret in (TOKEN, cluster.token):
        issued = ask(cluster, "POST", "/v1/acl/token/onetime", token=secret).json()["OneTimeToken"]
        one_time = {"OneTimeSecretID": issued["OneTimeSecretID"]}
        exchanged = ask(cluster, "POST", "/v1/acl/token/onetime/exchange", one_time, token="")
        assert exchanged.json()["Token"]["SecretID"] == secret
        again = ask(cluster, "POST", "/v1/acl/token/onetime/exchange", one_time, token="")
        assert (again.status_code, again.text) == (403, "Permission denied")
    assert ask(cluster, "POST", "/v1/acl/token/onetime", token="").status_code == 403


def test_a_one_time_token_for_a_deleted_token_is_refused(cluster: ServedCluster) -> None:
    created = ask(cluster, "POST", "/v1/acl/token", {"Type": "management"}).json()
    issued = ask(cluster, "POST", "/v1/acl/token/onetime", token=created["SecretID"]).json()["OneTimeToken"]
    assert ask(cluster, "DELETE", f"/v1/acl/token/{created['AccessorID']}").ok
    one_time = {"OneTimeSecretID": issued["OneTimeSecretID"]}
    answer = ask(cluster, "POST", "/v1/acl/token/onetime/exchange", one_time, token="")
    assert (answer.status_code, answer.text) == (403, "Permission denied")


def test_the_link_to_the_web_ui_logs_in_once(cluster: ServedCluster, tmp_path: Path) -> None:
    (tmp_path / "index.html").write_text('<head><meta name="nomad-ui/config/environment"></head>')
    one_time = {"OneTimeSecretID": cluster.ui(tmp_path).partition("?ott=")[2]}
    answers = [ask(cluster, "POST", "/v1/acl/token/onetime/exchange", one_time, token="") for _ in range(2)]
    assert [answer.status_code for answer in answers] == [200, 403]


@pytest.mark.runs("always")
@pytest.mark.parametrize(("in_kernel", "seconds", "status"), [(True, 590, 200), (True, 610, 403), (False, 86_400, 200)])
def test_only_the_login_in_a_notebook_expires(in_kernel, seconds, status, cluster, tmp_path, monkeypatch) -> None:
    (tmp_path / "index.html").write_text('<head><meta name="nomad-ui/config/environment"></head>')
    with mock.patch("snapkit.emulator.server.sys", modules={"ipykernel"} if in_kernel else set()):
        one_time = {"OneTimeSecretID": cluster.ui(tmp_path).partition("?ott=")[2]}
    monkeypatch.setattr("snapkit.emulator.api.core.time", mock.Mock(time=lambda: time.time() + seconds))
    assert ask(cluster, "POST", "/v1/acl/token/onetime/exchange", one_time, token="").status_code == status
