"""`recover()` names the volumes without which Nomad does not place a recovered job."""

import pytest

import snapkit
from snapkit.client.client import ApiResponse, Client
from snapkit.client.cluster_errors import PermissionDeniedError, ServerError
from snapkit.restore.objects.api_objects import ApiObject, api_objects
from snapkit.restore.objects.job_notes import note_volumes
from snapkit.restore.recover import Step
from tests.support import samples
from tests.support.failed_requests import fail_requests


class Volumes(Client):
    """A cluster whose node still reports the dynamic volume `forgotten`. Its other volumes are in `shop`."""

    def __init__(self, may_read=("volume", "nodes")):
        super().__init__("http://127.0.0.1:1")
        self.may_read = may_read

    def get(self, path, **query):
        if path.split("/")[2] not in self.may_read:
            raise PermissionDeniedError("Permission denied", status=403)
        if path == "/v1/nodes":
            volumes = {"static": {}, "dynamic": {"ID": "d"}, "forgotten": {"ID": "f"}}
            return ApiResponse([{"HostVolumes": None}, {"HostVolumes": volumes}], 1, True)
        if query["namespace"] == "shop" and path.removeprefix("/v1/volume/") in ("csi/db", "csi/db%5B0%5D", "host/d"):
            return ApiResponse({}, 1, True)
        raise ServerError("volume not found", status=404, body="volume not found")


def note_of(client, kind, source, *, namespace="shop", count=2, per_alloc=False, action="create"):
    volume = {"Type": kind, "Source": source, "PerAlloc": per_alloc}
    body = {"ID": "web", "TaskGroups": [{"Name": "g", "Count": count, "Volumes": {"data": volume}}]}
    step = Step(ApiObject("jobs", ("shop", "web"), (namespace, "web"), body), action)
    note_volumes(client, [step])
    return step.note


@pytest.mark.parametrize(
    ("kind", "source", "options", "missing"),
    [
        ("csi", "db", {}, None),
        ("csi", "gone", {}, "CSI volume gone"),
        ("csi", "gone", {"count": 0}, None),
        ("csi", "gone", {"action": "same"}, None),
        ("csi", "db", {"namespace": "other"}, "CSI volume db"),
        ("csi", "db", {"per_alloc": True}, "without the CSI volume db[1], which"),
        ("host", "static", {"namespace": "other"}, None),
        ("host", "dynamic", {}, None),
        ("host", "forgotten", {}, "host volume forgotten"),
        ("host", "gone", {}, "host volume gone"),
    ],
)
def test_only_a_volume_that_the_cluster_lacks_is_named(kind, source, options, missing):
    note = note_of(Volumes(), kind, source, **options)
    assert missing in note if missing else note == ""


@pytest.mark.parametrize(
    ("kind", "source", "may_read"), [("csi", "gone", ()), ("host", "gone", ()), ("host", "forgotten", ("nodes",))]
)
def test_a_volume_that_the_token_may_not_read_is_not_called_missing(kind, source, may_read):
    assert note_of(Volumes(may_read), kind, source) == ""


@pytest.mark.parametrize(("table", "field"), [("csi_volumes", "ExternalID"), ("host_volumes", "HostPath")])
def test_a_named_volume_is_refused_with_a_way_forward(table, field):
    with snapkit.open(samples.archive({})) as snapshot, pytest.raises(snapkit.SnapshotError) as raised:
        api_objects(snapshot, [f"{table}/shop/db"])
    assert "nomad volume register" in raised.value.advice
    assert field in raised.value.advice


@pytest.mark.parametrize("kind", ["csi", "host"])
def test_a_volume_whose_request_fails_is_unchecked(kind, monkeypatch):
    fail_requests(monkeypatch, "GET .*")
    assert "could not be checked" in note_of(Client("http://127.0.0.1:1"), kind, "gone")


def test_volumes_that_were_not_looked_up_get_a_note():
    assert "host volume gone[0]" in note_of(Volumes(), "host", "gone", per_alloc=True, count=101)
    assert "and 96 more" in note_of(Volumes(), "host", "gone", per_alloc=True, count=101)
    assert "Only the volumes of the first 1,000" in note_of(Volumes(), "host", "gone", per_alloc=True, count=1_001)
