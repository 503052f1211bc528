"""JSON becomes the same structs as records do, on any thread."""

import time
from concurrent.futures import ThreadPoolExecutor

import msgspec
import pytest

from snapkit._internal.model.acl import Token
from snapkit._internal.model.decoding import decoded
from snapkit._internal.model.jobs import Job
from snapkit._internal.model.json_values import WrongTypeError, from_api
from snapkit._internal.model.nodes import NodeWithSecret
from snapkit._internal.schema.codec import pack
from snapkit._internal.time_units import SECOND
from tests.support import samples


def test_nulls_and_unknown_fields_hide_nothing_beside_them():
    disk = {"Sticky": True, "Migrate": None, "New": [2**70, "\ud800"]}
    group = {"Name": "g", "Count": None, "EphemeralDisk": disk, "Volumes": {"gone": None, "data": {"Type": "csi"}}}
    job = from_api({"ID": "db", "Stop": None, "TaskGroups": [None, group]}, Job)
    assert (job.ID, job.Stop, job.NodePool) == ("db", False, "")
    assert job.group("g").disk.is_sticky
    assert [volume.Type for volume in job.group("g").volumes] == ["csi"]


@pytest.mark.parametrize(
    "value",
    [[], "ok", {"ID": 1}, {"ID": "\ud800"}, {"Version": 2**70}, {"TaskGroups": [{"EphemeralDisk": {"Sticky": "yes"}}]}],
)
def test_a_wrong_type_is_refused_even_in_a_packed_field(value):
    with pytest.raises(WrongTypeError):
        from_api(value, Job)


@pytest.mark.parametrize(
    ("text", "seconds"),
    [(None, 0), ("0001-01-01T00:00:00Z", 0), ("1970-01-01T00:01:00Z", 60), ("1970-01-01T02:01:00+02:00", 60)],
)
def test_a_time_is_read_from_text(text, seconds):
    assert from_api({"ExpirationTime": text}, Token).expires_at == seconds * SECOND


@pytest.mark.parametrize(
    ("fields", "rules"),
    [
        ({"Periodic": False, "ParameterizedJob": False}, ""),
        ({"Periodic": True}, "periodic parent"),
        ({"Periodic": {"Enabled": True}}, "periodic periodic_active parent"),
        ({"Periodic": {"Enabled": True}, "Stop": True}, "periodic parent gcable"),
        ({"Periodic": {"Enabled": True}, "ParameterizedJob": {}}, "periodic parameterized parent"),
        ({"ParameterizedJob": {}, "Status": "dead"}, "parameterized parent"),
        ({"ParameterizedJob": {}, "Dispatched": True, "Status": "dead"}, "gcable"),
        ({"Status": "dead", "VersionTag": {"Name": "keep"}}, ""),
        ({"Status": "dead", "Type": "service"}, ""),
    ],
)
def test_the_rules_of_a_job(fields, rules):
    job = from_api({"Type": "batch"} | fields, Job)
    names = ("periodic", "periodic_active", "parameterized", "parent", "gcable")
    assert [name for name in names if getattr(job, f"is_{name}")] == rules.split()


def test_invalid_text_and_nil_hide_no_record():
    fields = {"Name": b"ci\xff", "Type": "management", "Roles": [None, {"ID": "r"}], "ExpirationTime": samples.GO_TIME}
    token = decoded(pack(fields), Token)
    assert (token.Name, token.is_management, [link.ID for link in token.Roles]) == ("ci\ufffd", True, ["r"])
    assert token.expires_at > 0


def test_a_binary_template_hides_no_task():
    task = {"KillTimeout": 5, "Templates": [{"EmbeddedTmpl": b"\xff"}], "Services": [None]}
    job = decoded(pack({"TaskGroups": [{"Name": "g", "Tasks": [task]}]}), Job)
    assert [task.KillTimeout for task in job.group("g").tasks] == [5]


@pytest.mark.parametrize("kind", [Token, NodeWithSecret])
def test_a_repr_has_no_secret(kind):
    assert "hunter2" not in repr(kind(SecretID="hunter2"))


@pytest.mark.parametrize("use", [lambda kind: decoded(b"\x80", kind), lambda kind: from_api({}, kind)])
def test_no_two_threads_analyze_a_struct_at_once(use, monkeypatch):
    """That can crash the interpreter, but only by chance. So this slows the analysis down, and counts the threads."""
    analyze = msgspec.msgpack.Decoder
    convert = msgspec.convert
    inside = []
    counts = []
    analyzed = set()

    def slow_decoder(kind):
        inside.append(kind)
        time.sleep(0.005)
        counts.append(len(inside))
        decoder = analyze(kind)
        analyzed.add(inside.pop())
        return decoder

    def checked_convert(value, kind):
        assert kind in analyzed, "convert() would analyze it without the lock"
        return convert(value, kind)

    monkeypatch.setattr(msgspec.msgpack, "Decoder", slow_decoder)
    monkeypatch.setattr(msgspec, "convert", checked_convert)
    unused = msgspec.defstruct("Unused", [("ID", str, "")])
    with ThreadPoolExecutor(8) as pool:
        assert list(pool.map(use, [unused] * 8)) == [unused()] * 8
    assert set(counts) == {1}
