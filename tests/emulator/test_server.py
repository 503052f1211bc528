"""The embedded server: permissions, pages and filters, refused requests, waiting queries, and changes over time."""

from __future__ import annotations

import dataclasses
import http.client
import io
import json
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import nomad
import pandas as pd
import pytest
import requests

import snapkit
from snapkit import archive as container
from snapkit._internal.schema.types import BY_BYTE, BY_TABLE
from snapkit.emulator.api import ApiError
from snapkit.emulator.server import ServedCluster, require_consent
from snapkit.snapshot.edit import Change, edited
from tests.conftest import ARCHIVES, DATA, ORACLES, RAFT_DIRECTORIES, path_of
from tests.support import samples

FRIDAY = path_of("v2.0.5/friday")
TOKENS = json.loads((ORACLES / "v2.0.5" / "tokens.json").read_text())
UNKNOWN = "11111111-2222-3333-4444-555555555555"
ROOT = json.loads((ORACLES / "v2.0.5" / "bootstrap.json").read_text())["SecretID"]


@pytest.fixture(scope="module")
def friday() -> Iterator[ServedCluster]:
    with snapkit.serve(FRIDAY) as cluster:
        yield cluster


@pytest.fixture
def serve() -> Iterator[Callable[..., ServedCluster]]:
    with ExitStack() as stack:
        yield lambda *args, **kwargs: stack.enter_context(snapkit.serve(*args, **kwargs))


def ask(cluster: ServedCluster, path: str, token: str | None = None, **kwargs: Any) -> requests.Response:
    headers = {"X-Nomad-Token": cluster.token if token is None else token}
    return requests.get(cluster.address + path, headers=headers, timeout=10, **kwargs)


def with_changes(changes: Mapping[str, Change]) -> bytes:
    with snapkit.open(FRIDAY) as snap:
        state = b"".join(edited(snap, changes))
        out = io.BytesIO()
        container.write_to(out, snap.archive.meta, [state], len(state))
    return out.getvalue()


# -- sources


@pytest.mark.runs("ci", cases=3)
@pytest.mark.parametrize("archive", ARCHIVES)
def test_every_archive_can_be_served_and_saved_again(archive: str, serve: Callable[..., ServedCluster]) -> None:
    cluster = serve(path_of(archive))
    with (
        snapkit.Client(cluster.address, token=cluster.token).snapshot() as live,
        snapkit.open(path_of(archive)) as snap,
    ):
        assert b"".join(live.chunks()) == b"".join(snap.chunks())
        assert live.meta.id == snap.meta.id


def test_every_kind_of_source_can_be_served(serve: Callable[..., ServedCluster]) -> None:
    with snapkit.open(FRIDAY) as snap:
        state = b"".join(snap.chunks())
    sources = [
        FRIDAY.read_bytes(),
        io.BytesIO(FRIDAY.read_bytes()),
        DATA / RAFT_DIRECTORIES[0],
        state,
        f"file://{FRIDAY}",
    ]
    for source in sources:
        assert ask(serve(source), "/v1/jobs?namespace=*").json()


def test_an_unreadable_source_is_an_error(serve: Callable[..., ServedCluster]) -> None:
    for source in ["/no/such/file.snap", b"hello", FRIDAY.read_bytes()[:-9]]:
        with pytest.raises(snapkit.SnapshotError):
            serve(source)


def test_a_used_port_is_an_error(serve: Callable[..., ServedCluster]) -> None:
    first = serve(FRIDAY)
    with pytest.raises(snapkit.SnapshotError, match="Can't listen"):
        serve(FRIDAY, port=int(first.address.rpartition(":")[2]))


@pytest.mark.skipif(sys.platform != "linux", reason="the path is too long for macOS")
def test_a_used_path_of_a_unix_socket_is_an_error(tmp_path: Path, serve: Callable[..., ServedCluster]) -> None:
    path = tmp_path / "nomad.sock"
    path.touch()
    with pytest.raises(snapkit.SnapshotError, match="Specify a new file in an existing directory"):
        serve(FRIDAY, uds=path)


def test_a_failed_start_leaves_no_unix_socket(tmp_path: Path, serve: Callable[..., ServedCluster]) -> None:
    path = tmp_path / "nomad.sock"
    for source, options in [(b"damaged", {}), (FRIDAY, {"tls_cert": tmp_path / "missing.pem"})]:
        with pytest.raises(snapkit.SnapshotError):
            serve(source, uds=path, **options)
        assert not path.exists()
    serve(FRIDAY, uds=path)
    with pytest.raises(snapkit.SnapshotError, match="Can't listen"):
        serve(b"damaged", uds=path)
    assert path.is_socket(), "it belongs to the running server"


def test_close_stops_the_server_and_can_be_repeated() -> None:
    with snapkit.serve(FRIDAY) as cluster:
        assert ask(cluster, "/v1/status/leader").ok
    cluster.close()
    with pytest.raises(requests.ConnectionError):
        ask(cluster, "/v1/status/leader")


def test_repr_shows_the_source_but_no_token(friday: ServedCluster) -> None:
    assert repr(friday) == f"<ServedCluster {friday.address}: {FRIDAY}>"


@pytest.mark.parametrize("host", ["0.0.0.0", "192.0.2.1", "::", "example.invalid"])
def test_serving_beyond_loopback_needs_consent_and_tls(host: str) -> None:
    for consent, certificate in [(False, None), (True, None), (False, "cert.pem")]:
        with pytest.raises(snapkit.SnapshotError, match="is not loopback"):
            snapkit.serve(FRIDAY, host=host, consent=consent, tls_cert=certificate)
    require_consent(host, True, "cert.pem")


@pytest.mark.parametrize("host", ["127.0.0.1", "127.1.2.3", "::1", "localhost"])
def test_serving_on_loopback_needs_no_consent(host: str) -> None:
    require_consent(host, False, None)


# -- permissions


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({}, 200),
        ({"Host": "localhost:4646"}, 200),
        ({"Host": "[::1]:4646"}, 200),
        ({"Origin": "http://127.0.0.1:8888"}, 200),
        ({"Host": "pages.example"}, 403),
        ({"Host": "pages.example:4646"}, 403),
        ({"Host": "127.0.0.1.pages.example"}, 403),
        ({"Origin": "https://pages.example"}, 403),
        ({"Origin": "null"}, 403),
        ({"Sec-Fetch-Site": "cross-site"}, 403),
        ({"Sec-Fetch-Site": "same-origin"}, 200),
    ],
)
def test_a_web_page_can_neither_read_nor_write(
    headers: dict[str, str], status: int, serve: Callable[..., ServedCluster]
) -> None:
    """Without tokens, everybody may do everything. A hostile page could point its own host name to this address."""
    cluster = serve(samples.archive({"namespaces": [{"Name": "default"}]}), allow_anonymous=True)
    assert requests.get(f"{cluster.address}/v1/jobs", headers=headers, timeout=10).status_code == status
    posted = requests.post(f"{cluster.address}/v1/search", headers=headers, data="{}", timeout=10).status_code
    assert (posted == 403) is (status == 403)


@pytest.mark.parametrize("query", ["per_page=", "index="])
def test_a_number_with_too_many_digits_is_refused(query: str, friday: ServedCluster) -> None:
    assert ask(friday, f"/v1/jobs?{query}{'9' * 5_000}", friday.token).status_code == 400


def test_only_known_tokens_can_send_large_bodies(
    serve: Callable[..., ServedCluster], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Parsed JSON needs 25 times its size in memory."""
    friday = serve(FRIDAY, allow_anonymous=True)
    monkeypatch.setattr("snapkit.emulator.endpoint.MAX_BODY", 300_000)
    for token, size, status in [
        ("", 280_000, 413),
        (UNKNOWN, 280_000, 413),
        (ROOT, 280_000, 400),
        (friday.token, 280_000, 400),
        (ROOT, 320_000, 413),
        ("", 1_000, 400),
        (UNKNOWN, 1_000, 403),
    ]:
        headers = {"X-Nomad-Token": token}
        answer = requests.put(f"{friday.address}/v1/jobs", data=b"{" + b" " * size, headers=headers, timeout=10)
        assert answer.status_code == status, (token, size, answer.text)


def test_the_token_is_checked_before_the_body_is_parsed(friday: ServedCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("snapkit.emulator.cluster.parse_body", lambda *args, **kwargs: pytest.fail("parsed"))
    headers = {"X-Nomad-Token": UNKNOWN}
    answer = requests.put(f"{friday.address}/v1/jobs", json={"Job": {}}, headers=headers, timeout=10)
    assert (answer.status_code, answer.text) == (403, "Permission denied")


def test_the_error_of_a_refused_request_has_nothing_of_earlier_ones(friday: ServedCluster) -> None:
    """A shared error would keep the frames of all refused requests in memory."""
    depths = set()
    for _ in range(3):
        with pytest.raises(ApiError, match="Permission denied") as refused:
            friday.answer("GET", "/v1/acl/tokens", {}, "", b"")
        depths.add(len(refused.traceback))
    assert len(depths) == 1


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize(
    "sent",
    [
        b"",
        b"GET /v1/jobs HTTP/1.1\r\nHost: 127",
        b"PUT /v1/jobs HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 9\r\n\r\n{",
    ],
)
def test_an_endless_request_is_given_up(
    sent: bytes, serve: Callable[..., ServedCluster], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("snapkit.emulator.protocol.RECEIVE_TIMEOUT", 0.3)
    cluster = serve(FRIDAY)
    host, _, port = cluster.address.removeprefix("http://").partition(":")
    with socket.create_connection((host, int(port)), timeout=30) as connection:
        connection.sendall(sent)
        while connection.recv(4096):
            pass  # A stalled body gets status 408 before the connection ends.
    assert ask(cluster, "/v1/jobs").ok


def test_tokens_of_the_snapshot_have_the_rights_of_their_policies(friday: ServedCluster) -> None:
    # The first can read all namespaces, the second can write to them.
    intern, deploy = TOKENS["new"]["SecretID"], TOKENS["deploy"]["SecretID"]
    assert ask(friday, "/v1/jobs?namespace=*", intern).ok
    assert ask(friday, "/v1/nodes", intern).ok
    assert ask(friday, "/v1/nodes", deploy).status_code == 403
    assert ask(friday, "/v1/acl/tokens", intern).status_code == 403
    assert ask(friday, "/v1/acl/token/self", intern).json()["SecretID"] == intern
    assert [p["Name"] for p in ask(friday, "/v1/acl/policies", intern).json()] == ["ops-read"]
    assert ask(friday, "/v1/var/nomad/jobs/web?namespace=shop", intern).status_code == 403
    assert ask(friday, "/v1/var/nomad/jobs/web?namespace=shop", ROOT).json()["Items"]


def test_only_management_tokens_see_the_raft_configuration(serve: Callable[..., ServedCluster]) -> None:
    def reads(policy: dict[bytes, Any]) -> bool:
        policy[b"Rules"] = b'operator { policy = "read" }'
        return True

    cluster = serve(with_changes({"acl_policies": reads}))
    intern = TOKENS["new"]["SecretID"]
    assert ask(cluster, "/v1/operator/autopilot/configuration", intern).ok
    assert ask(cluster, "/v1/operator/raft/configuration", intern).status_code == 403
    assert ask(cluster, "/v1/operator/raft/configuration", ROOT).ok


def test_variables_of_a_missing_namespace_can_be_searched(serve: Callable[..., ServedCluster]) -> None:
    def sees_variables(policy: dict[bytes, Any]) -> bool:
        policy[b"Rules"] = b'namespace "staging" { variables { path "*" { capabilities = ["list"] } } }'
        return True

    cluster = serve(with_changes({"acl_policies": sees_variables}))
    headers = {"X-Nomad-Token": TOKENS["new"]["SecretID"]}
    body = {"Context": "vars", "Namespace": "staging"}
    answer = requests.post(f"{cluster.address}/v1/search", headers=headers, json=body, timeout=10)
    assert answer.json()["Matches"] == {"vars": None}


def test_a_match_without_a_scope_has_no_such_field(friday: ServedCluster) -> None:
    evaluation = ask(friday, "/v1/evaluations?namespace=shop").json()[0]["ID"]
    headers = {"X-Nomad-Token": friday.token}
    for context, name in [("namespaces", "shop"), ("evals", evaluation)]:
        body = {"Text": name, "Context": context, "Namespace": "shop"}
        answer = requests.post(f"{friday.address}/v1/search/fuzzy", headers=headers, json=body, timeout=10)
        assert answer.json()["Matches"] == {context: [{"ID": name}]}


def test_a_request_without_a_token_gets_the_anonymous_policy(serve: Callable[..., ServedCluster]) -> None:
    friday = serve(FRIDAY, allow_anonymous=True)
    assert {job["Namespace"] for job in ask(friday, "/v1/jobs?namespace=*", "").json()} == {"default"}
    assert ask(friday, "/v1/jobs?namespace=shop", "").status_code == 403
    assert ask(friday, "/v1/nodes", "").status_code == 403
    assert ask(friday, "/v1/status/leader", "").ok


def test_an_unknown_token_has_no_rights(friday: ServedCluster) -> None:
    answer = ask(friday, "/v1/jobs", "11111111-2222-3333-4444-555555555555")
    assert (answer.status_code, answer.text) == (403, "Permission denied")
    for path in ["/v1/status/leader", "/v1/regions", "/v1/agent/health"]:
        assert ask(friday, path, "11111111-2222-3333-4444-555555555555").ok, "open to all"


def test_the_token_can_be_in_either_header_and_in_upper_case(friday: ServedCluster) -> None:
    for headers in [{"X-Nomad-Token": ROOT.upper()}, {"Authorization": f"bearer  {ROOT}"},
                    {"X-Nomad-Token": "", "Authorization": f"Bearer {ROOT}"}]:  # fmt: skip
        assert requests.get(f"{friday.address}/v1/nodes", headers=headers, timeout=10).ok
    for headers in [{"Authorization": f"Basic {ROOT}"}, {"Authorization": ROOT}, {"Authorization": "Bearer"}]:
        assert requests.get(f"{friday.address}/v1/nodes", headers=headers, timeout=10).status_code == 403


def test_the_session_token_may_do_everything(friday: ServedCluster) -> None:
    own = ask(friday, "/v1/acl/token/self").json()
    assert (own["Type"], own["Name"], own["SecretID"]) == ("management", "snapkit session", friday.token)
    assert ask(friday, "/v1/acl/tokens").ok


def test_a_token_expires_by_the_given_time(serve: Callable[..., ServedCluster]) -> None:
    deploy = TOKENS["deploy"]  # the one that expires
    expires = pd.Timestamp(deploy["ExpirationTime"]).ceil("s").to_pydatetime()
    assert ask(serve(FRIDAY), "/v1/jobs?namespace=shop", deploy["SecretID"]).ok, "by default, the archive's own time"
    for now, status in [(expires - timedelta(seconds=1), 200), (expires, 403), (datetime(2030, 1, 1, tzinfo=UTC), 403)]:
        answer = ask(serve(FRIDAY, now=now), "/v1/jobs?namespace=shop", deploy["SecretID"])
        assert answer.status_code == status
        assert status == 200 or answer.text == "Permission denied"


def test_without_tokens_in_the_state_everybody_may_do_everything(serve: Callable[..., ServedCluster]) -> None:
    cluster = serve(
        samples.archive({"namespaces": [samples.struct("Namespace", Name="default")]}), allow_anonymous=True
    )
    for token in ["", "whatever"]:
        assert ask(cluster, "/v1/namespaces", token).ok
        assert ask(cluster, "/v1/acl/tokens", token).json() == []


# -- lists


def test_pages_together_give_the_complete_list(friday: ServedCluster) -> None:
    for path, key in [
        ("jobs", ("Namespace", "ID")),
        ("allocations", ("ID",)),
        ("evaluations", ("ID",)),
        ("vars", ("Path",)),
    ]:
        url = f"/v1/{path}?namespace=*"
        whole = ask(friday, url).json()
        found, token = [], ""
        while True:
            answer = ask(friday, f"{url}&per_page=2&next_token={token}")
            assert len(answer.json()) <= 2
            found += answer.json()
            token = answer.headers.get("X-Nomad-NextToken", "")
            if not token:
                break
        assert [[item[k] for k in key] for item in found] == [[item[k] for k in key] for item in whole]
        turned = ask(friday, f"{url}&reverse=true").json()
        assert turned == (whole if path == "vars" else whole[::-1]), "Nomad does not turn variables around"
        beyond = ask(friday, f"{url}&next_token=zzz")
        assert (beyond.status_code, beyond.json()) == (200, [])


def test_lists_can_be_filtered_by_expression_and_prefix(friday: ServedCluster) -> None:
    failed = ask(friday, "/v1/allocations?namespace=*", params={"filter": 'ClientStatus == "complete"'}).json()
    every = ask(friday, "/v1/allocations?namespace=*").json()
    assert [a["ID"] for a in failed] == [a["ID"] for a in every if a["ClientStatus"] == "complete"]
    assert 0 < len(failed) < len(every)
    assert {a["ID"][:2] for a in ask(friday, f"/v1/allocations?namespace=*&prefix={every[0]['ID'][:2]}").json()} == {
        every[0]["ID"][:2]
    }
    broken = ask(friday, "/v1/allocations", params={"filter": "=="})
    assert broken.status_code == 400
    assert "failed to read filter expression" in broken.text


def test_an_id_can_contain_a_slash(friday: ServedCluster) -> None:
    child = next(j["ID"] for j in ask(friday, "/v1/jobs?namespace=*").json() if "/" in j["ID"])
    for path in (child, child.replace("/", "%2F")):
        assert ask(friday, f"/v1/job/{path}?namespace=batch").json()["ID"] == child
        assert ask(friday, f"/v1/job/{path}/summary?namespace=batch").json()["JobID"] == child


def test_the_health_of_a_volume_comes_from_its_plugin(serve: Callable[..., ServedCluster]) -> None:
    """Nomad computes it for each answer, because the stored value is outdated. It shows the secrets to nobody."""
    cluster = serve(path_of("every-table/every-table"))
    plugins = {plugin["ID"]: plugin for plugin in ask(cluster, "/v1/plugins?type=csi").json()}
    volumes = ask(cluster, "/v1/volumes?type=csi&namespace=*").json()
    assert volumes
    for stub in volumes:
        volume = ask(cluster, f"/v1/volume/csi/{stub['ID']}?namespace={stub['Namespace']}").json()
        of = plugins[stub["PluginID"]]
        for one in (stub, volume):
            assert one["NodesHealthy"] == of["NodesHealthy"] > 0
            assert one["Schedulable"] is True
        assert (volume["Secrets"], volume["Allocations"]) == (None, [])
    assert ask(cluster, f"/v1/volumes?type=csi&namespace=*&node_id={UNKNOWN}").json() == []


# -- refused requests


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("DELETE", "/v1/jobs", 405),
        ("HEAD", "/v1/jobs", 405),
        ("PATCH", "/v1/nodes", 405),
        ("PUT", "/v1/namespaces", 405),
        ("GET", "/v1/job/web/evaluate", 405),
        ("DELETE", "/v1/job/web/dispatch", 405),
        ("POST", "/v1/job/web/dispatch", 500),
        ("PUT", "/v1/jobs", 400),
        ("GET", "/v1/client/fs/ls/x", 500),
        ("GET", "/v1/client/stats", 400),
        ("GET", "/v1/event/stream", 501),
        ("PUT", "/v1/acl/bootstrap", 400),
        ("PUT", "/v1/job/web/periodic/force", 501),
        ("GET", "/v1/quotas", 501),
        ("GET", "/v1/namespace/", 400),
        ("GET", "/v1/job/nosuch", 404),
        ("GET", "/v1/node/nosuch", 500),
        ("GET", "/v1/allocation/nosuch", 500),
        ("GET", "/v1/evaluation/nosuch", 500),
        ("GET", "/v1/deployment/nosuch", 500),
        ("GET", "/v1/node/11111111-2222-3333-4444-555555555555", 404),
        ("GET", "/v1/namespace/nosuch", 404),
        ("GET", "/v1/acl/policy/nosuch", 404),
        ("GET", "/v1/acl/token/nosuch", 500),
        ("GET", "/v1/acl/role/nosuch", 404),
        ("GET", "/v1/jobs?per_page=x", 400),
        ("GET", "/v1/jobs?index=x", 400),
        ("GET", "/v1/jobs?wait=x", 400),
        ("GET", "/v1/jobs?stale=x", 400),
        ("GET", "/v1/jobs?meta=x", 500),
        ("GET", "/v1/job/web/submission?version=x", 400),
    ],
)
def test_unsupported_requests_are_refused_with_an_explanation(
    method: str, path: str, status: int, friday: ServedCluster
) -> None:
    answer = requests.request(
        method, friday.address + path, headers={"X-Nomad-Token": friday.token}, json={}, timeout=10
    )
    assert answer.status_code == status
    assert answer.text or method == "HEAD"
    assert "Traceback" not in answer.text


@pytest.mark.parametrize("path", ["/ui/", "/v1/nosuch", "/", "/v1", "/v1/jobs/"])
def test_an_unknown_path_is_not_found(path: str, friday: ServedCluster) -> None:
    answer = ask(friday, path)
    assert (answer.status_code, answer.text) == (404, "")


@pytest.mark.parametrize("name", ["evaluate", "dispatch", "versions", "versions/x/tag", "tag"])
def test_a_path_below_a_job_is_never_taken_for_a_job(name: str, friday: ServedCluster) -> None:
    """Otherwise a command would report success although nothing happened."""
    headers = {"X-Nomad-Token": friday.token}
    for method in ("DELETE", "PUT"):
        url = f"{friday.address}/v1/job/web/{name}?namespace=shop"
        answer = requests.request(method, url, headers=headers, timeout=10)
        done = (method, name) == ("PUT", "evaluate")
        assert answer.ok == done, (method, answer.text)


def test_extra_slashes_are_redirected(friday: ServedCluster) -> None:
    for path, target in [
        ("//v1/jobs?namespace=*", "/v1/jobs?namespace=*"),
        ("/v1//jobs", "/v1/jobs"),
        ("/v1/job", "/v1/job/"),
    ]:
        answer = requests.get(friday.address + path, allow_redirects=False, timeout=10)
        assert (answer.status_code, answer.headers["Location"]) == (307, target)


@pytest.mark.parametrize(
    ("body", "words"),
    [
        (b"", "Request body is empty"),
        (b"garbage", "invalid character 'g' looking for beginning of value"),
        (b"{", "unexpected EOF"),
        (b"[]", "json: cannot unmarshal array into Go value"),
        (b"1", "json: cannot unmarshal number into Go value"),
        (b"null", "Job must be specified"),
        (b"[" * 100_000, "the body is not JSON, or is nested too deeply"),
        (
            b'{"Job":{"ID":""}}',
            "3 errors occurred:\n\t* Missing job ID\n\t* Missing job name\n\t* Missing job task groups\n\n",
        ),
        (b'{"Job":{"ID":"x y"}}', "2 errors occurred:\n\t* Job ID contains a space\n\t* Missing job task groups\n\n"),
    ],
)
def test_an_invalid_job_is_refused_with_go_s_message(body: bytes, words: str, friday: ServedCluster) -> None:
    headers = {"X-Nomad-Token": friday.token}
    answer = requests.put(f"{friday.address}/v1/jobs", data=body, headers=headers, timeout=10)
    assert not answer.ok
    assert answer.text == words


def test_header_names_are_written_as_nomad_writes_them(friday: ServedCluster) -> None:
    """Scripts search for them with grep."""
    host, _, port = friday.address.removeprefix("http://").partition(":")
    connection = http.client.HTTPConnection(host, int(port), timeout=10)
    connection.request("GET", "/v1/jobs?namespace=*&per_page=1", headers={"X-Nomad-Token": friday.token})
    names = [name for name, _ in connection.getresponse().getheaders()]
    connection.close()
    wanted = {
        "Content-Type",
        "Vary",
        "X-Nomad-Index",
        "X-Nomad-Knownleader",
        "X-Nomad-Lastcontact",
        "X-Nomad-Nexttoken",
    }
    assert wanted <= set(names)


def test_json_can_be_compressed_and_formatted(friday: ServedCluster) -> None:
    plain = ask(friday, "/v1/jobs")
    headers = {"X-Nomad-Token": friday.token, "Accept-Encoding": "identity"}
    bare = requests.get(f"{friday.address}/v1/jobs", headers=headers, timeout=10)
    assert plain.headers["Content-Encoding"] == "gzip"
    assert "Content-Encoding" not in bare.headers
    assert plain.json() == bare.json()
    assert ask(friday, "/v1/jobs?pretty").text.startswith("[\n    {")
    assert ask(friday, "/v1/jobs?pretty").text.endswith("]\n")
    assert ask(friday, "/v1/jobs?pretty=0").text.startswith("[{")


# -- waiting queries


def test_a_query_with_an_index_waits_for_a_change(serve: Callable[..., ServedCluster]) -> None:
    cluster = serve(FRIDAY)
    index = ask(cluster, "/v1/namespaces").headers["X-Nomad-Index"]
    found: list[requests.Response] = []
    waiting = threading.Thread(
        target=lambda: found.append(ask(cluster, "/v1/namespaces", params={"index": index, "wait": "9s"}))
    )
    waiting.start()
    time.sleep(0.2)
    assert not found, "nothing has changed yet"
    headers = {"X-Nomad-Token": cluster.token}
    assert requests.put(f"{cluster.address}/v1/namespace/new", json={"Name": "new"}, headers=headers, timeout=10).ok
    waiting.join(5)
    assert "new" in {n["Name"] for n in found[0].json()}
    assert int(found[0].headers["X-Nomad-Index"]) > int(index)


@pytest.mark.parametrize(
    ("path", "status"), [("/v1/jobs", 200), ("/v1/job/nosuch", 404), ("/v1/nodes?filter=Name == x", 200)]
)
def test_without_a_change_the_query_ends_after_its_time(path: str, status: int, friday: ServedCluster) -> None:
    began = time.monotonic()
    answer = ask(friday, path, params={"index": "99999", "wait": "200ms"})
    assert answer.status_code == status
    assert 0.2 <= time.monotonic() - began < 5


@pytest.mark.parametrize(
    "path", ["/v1/jobs?index=1", "/v1/jobs?index=0", "/v1/regions?index=99999", "/v1/jobs?wait=5s"]
)
def test_other_queries_do_not_wait(path: str, friday: ServedCluster) -> None:
    began = time.monotonic()
    assert ask(friday, path).ok
    assert time.monotonic() - began < 4


def test_a_waiting_query_does_not_delay_close() -> None:
    with snapkit.serve(FRIDAY) as cluster:
        waiting = threading.Thread(target=lambda: _any_end(cluster), daemon=True)
        waiting.start()
        time.sleep(0.2)
        began = time.monotonic()
    assert time.monotonic() - began < 3
    waiting.join(5)
    assert not waiting.is_alive()


def _any_end(cluster: ServedCluster) -> None:
    with suppress(requests.RequestException):
        ask(cluster, "/v1/jobs?index=99999&wait=60s")


# -- changes over time


def test_restored_nodes_without_a_client_go_down(serve: Callable[..., ServedCluster]) -> None:
    now = 0.0
    cluster = serve(path_of("v1.8.4/monday"), heartbeat=30, clock=lambda: now)
    client = snapkit.Client(cluster.address, token=cluster.token)
    client.restore(FRIDAY)
    index = client.get("/v1/nodes").index
    before = {node["ID"]: node["Status"] for node in client.nodes()}
    assert "ready" in before.values()
    now = 29.0
    assert {node["ID"]: node["Status"] for node in client.nodes()} == before
    now = 31.0
    after = client.get("/v1/nodes")
    assert {node["Status"] for node in after.value} == {"down"}
    assert index is not None
    assert after.index is not None
    assert after.index > index
    running = client.get("/v1/allocations", namespace="*", filter='ClientStatus == "running"').value
    assert running == []
    with client.snapshot() as live, snapkit.open(FRIDAY) as snap:
        assert live.meta.index is not None
        assert live.meta.index > (snap.meta.index or 0), "and a save tells of it"
        assert (live.nodes["Status"] == "down").all()
        assert live.jobs.index.tolist() == snap.jobs.index.tolist()


def test_existing_nodes_stay_ready_after_a_restore(serve: Callable[..., ServedCluster]) -> None:
    now = 0.0
    cluster = serve(path_of("v2.0.5/monday"), heartbeat=30, clock=lambda: now)
    client = snapkit.Client(cluster.address, token=cluster.token)
    client.restore(FRIDAY)
    before = {node["ID"]: node["Status"] for node in client.nodes()}
    now = 1_000.0
    assert {node["ID"]: node["Status"] for node in client.nodes()} == before


def test_without_a_heartbeat_nodes_do_not_change(serve: Callable[..., ServedCluster]) -> None:
    cluster = serve(path_of("v1.8.4/monday"), clock=lambda: 1e9)
    client = snapkit.Client(cluster.address, token=cluster.token)
    client.restore(FRIDAY)
    assert "ready" in {node["Status"] for node in client.nodes()}


# -- other clients


def test_python_nomad_can_read(friday: ServedCluster) -> None:
    host, _, port = friday.address.removeprefix("http://").partition(":")
    other = nomad.Nomad(host=host, port=int(port), token=ROOT, namespace="shop", timeout=10)
    assert [job["ID"] for job in other.jobs.get_jobs()] == ["web"]
    assert other.job.get_job("web")["Version"] == 3
    assert {v["Version"] for v in other.job.get_versions("web")["Versions"]} == {0, 1, 2, 3}
    assert len(other.nodes.get_nodes()) == 3
    assert other.allocations.get_allocations()
    assert other.deployments.get_deployments()
    assert [n["Name"] for n in other.namespaces.get_namespaces()] == ["batch", "default", "payments", "shop"]
    assert other.acl.get_tokens()
    assert other.variables.get_variables() == [], "it asks in namespace default, which has none"
    assert other.status.leader.get_leader()
    assert other.agent.get_members()["Members"]
    with pytest.raises(nomad.api.exceptions.URLNotFoundNomadException):
        other.job.get_job("nosuch")


def test_an_invalid_policy_stays_unchanged(serve: Callable[..., ServedCluster]) -> None:
    def rename(policy: dict[bytes, Any]) -> bool:
        policy[b"Rules"] = b'namespace "default" { policy = ["read"] }'
        return True

    cluster = serve(with_changes({"acl_policies": rename}))
    answer = ask(cluster, "/v1/acl/policy/ops-read")
    assert answer.ok
    assert answer.json()["Rules"].endswith('["read"] }'), "shown, though it grants nothing"
    assert ask(cluster, "/v1/nodes", TOKENS["new"]["SecretID"]).status_code == 403


def test_a_served_cluster_restores_record_types_newer_than_its_release(
    serve: Callable[..., ServedCluster], monkeypatch: pytest.MonkeyPatch
) -> None:
    """A served cluster must restore what it saved, also after somebody adds a record type."""
    newer = dataclasses.replace(BY_TABLE["host_volumes"], since="9.9")
    monkeypatch.setitem(BY_BYTE, newer.byte, newer)  # type: ignore[arg-type]
    monkeypatch.setitem(BY_TABLE, newer.table, newer)  # type: ignore[arg-type]
    cluster = serve(FRIDAY)
    saved = ask(cluster, "/v1/operator/snapshot").content
    headers = {"X-Nomad-Token": cluster.token}
    answer = requests.put(f"{cluster.address}/v1/operator/snapshot", data=saved, headers=headers, timeout=30)
    assert (answer.status_code, answer.text) == (200, "")
    assert ask(cluster, "/v1/volumes?type=host&namespace=*").json()


def test_an_idempotency_token_applies_to_a_single_job() -> None:
    with snapkit.serve(FRIDAY) as cluster:
        client = snapkit.Client(cluster.address, token=cluster.token, namespace="batch")
        job = client.get("/v1/job/encode").value
        client.put("/v1/jobs", {"Job": job | {"ID": "encode-2", "Name": "encode-2"}})
        body = {"Payload": "eA==", "Meta": {"title": "x"}, "IdempotencyToken": "once"}
        first, again, other = (
            client.put(f"/v1/job/{name}/dispatch", body).value["DispatchedJobID"]
            for name in ("encode", "encode", "encode-2")
        )
        assert first == again
        assert other.startswith("encode-2/")


# -- jobs as people write them


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ('{"Job": {"ID": "a", "Priority": Infinity}}', "invalid character 'I' looking for beginning of value"),
        ('{"Job": {"ID": "a", "TaskGroups": [{"Name": "g", "Count": 2.5}]}}', "2.5"),
    ],
)
def test_a_number_that_go_refuses_is_refused(body: str, message: str, serve: Callable[..., ServedCluster]) -> None:
    cluster = serve(FRIDAY)
    headers = {"X-Nomad-Token": cluster.token}
    answer = requests.put(f"{cluster.address}/v1/jobs", body, headers=headers, timeout=10)
    assert answer.status_code == 400
    assert message in answer.text


def test_the_letter_case_of_a_jobs_fields_does_not_matter(serve: Callable[..., ServedCluster]) -> None:
    cluster = serve(FRIDAY)
    group = {"name": "g", "count": 2, "tasks": [{"name": "t", "driver": "raw_exec", "config": {"command": "true"}}]}
    job = {"id": "lower", "type": "batch", "taskGroups": [group]}
    headers = {"X-Nomad-Token": cluster.token}
    requests.put(f"{cluster.address}/v1/jobs", json={"job": job}, headers=headers, timeout=10).raise_for_status()
    stored = ask(cluster, "/v1/job/lower").json()
    assert (stored["Type"], stored["TaskGroups"][0]["Count"]) == ("batch", 2)
    assert stored["TaskGroups"][0]["Tasks"][0]["Config"] == {"command": "true"}
