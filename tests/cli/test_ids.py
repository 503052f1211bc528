"""Short IDs work wherever a command takes an ID, as in the nomad command."""

from __future__ import annotations

import json
import re
import shlex
from pathlib import Path

import pytest

import snapkit
from tests.support import damage
from tests.support.shells import quoted

from ..conftest import path_of
from . import failed, output_of, run

MASK = re.compile(r"masked:\w+")  # each store has its own key
WEDNESDAY, FRIDAY = path_of("v2.0.5/wednesday"), path_of("v2.0.5/friday")
INTERN, ON_CALL = "1ee34c74-5914-e20a-c0ee-3efb0952fa5d", "78c65ed0-c07b-4849-866c-5ec8f3ff43e4"


@pytest.mark.parametrize("table", ["allocs", "evals", "nodes", "deployments", "acl_tokens"])
def test_show_accepts_eight_characters(table: str) -> None:
    with snapkit.open(FRIDAY) as snap:
        ids = list(snap.table(table, []).index)
    for id_ in ids[:2]:
        key = "AccessorID" if table == "acl_tokens" else "ID"
        assert json.loads(output_of("show", FRIDAY, table, id_[:8]))[key] == id_


def test_show_accepts_names_and_printed_keys() -> None:
    job = output_of("show", FRIDAY, "jobs", "shop", "web")
    assert output_of("show", FRIDAY, "jobs", "shop/web") == output_of("show", FRIDAY, "jobs/shop/web") == job
    version = json.loads(output_of("show", FRIDAY, "job_versions", "batch/nightly-report/periodic-1795471740/0"))
    assert version["ID"] == "nightly-report/periodic-1795471740"
    assert json.loads(output_of("show", FRIDAY, "nodes", "client1"))["Name"] == "client1"
    assert "3 objects have the name 'web.front[0]'" in failed(run("show", FRIDAY, "allocs", "web.front[0]"))


def test_an_ambiguous_id_lists_its_matches() -> None:
    line = failed(run("show", FRIDAY, "allocs", "0"))
    assert line == (
        "snapkit: table allocs: 3 IDs begin with '0'. Use a longer prefix: 07725bc9-7bed-7c9e-d99a-b3ef35a00218, "
        "09680067-e2d2-f711-8ecf-fc64cb46cdeb, 02423c8f-68f9-25cc-2373-aaacd060511f."
    )
    for name in ("we", "w"):
        assert "has no record" in failed(run("show", FRIDAY, "jobs", "shop", name)), "names are whole"


def test_who_accepts_short_ids_and_names() -> None:
    whole = output_of("who", WEDNESDAY, "--token", INTERN, "--json")
    assert output_of("who", WEDNESDAY, "--token", INTERN[:8], "--json") == whole
    assert output_of("who", WEDNESDAY, "--token", "intern", "--json") == whole
    role = output_of("who", WEDNESDAY, "--role", ON_CALL, "--json")
    assert output_of("who", WEDNESDAY, "--role", ON_CALL[:6], "--json") == role
    assert "2 IDs begin with '1'" in failed(run("who", WEDNESDAY, "--token", "1"))
    assert "has no record" in failed(run("who", WEDNESDAY, "--token", "inter"))
    changes = run("who", WEDNESDAY, "--against", path_of("v2.0.5/tuesday"), "--token", "b11d19dc", "--json")
    assert changes.status == 1, "it is in the later one alone"
    assert json.loads(changes.out)


def test_timeline_accepts_short_ids_and_names() -> None:
    with snapkit.open(WEDNESDAY) as snap:
        id_, name = next(iter(snap.table("nodes", ["Name"])["Name"].items()))
    events = output_of("timeline", WEDNESDAY, "--node", id_, "--json")
    assert json.loads(events)
    for node in (str(id_)[:8], name):
        assert output_of("timeline", WEDNESDAY, "--node", node, "--json") == events
    unknown = run("timeline", WEDNESDAY, "--node", "ffffffff", "--job", "nosuch", "--kind", "job", "--kind", "jib")
    assert (unknown.status, unknown.out) == (0, "0 events\n")
    first, second, third = unknown.err.splitlines()
    assert first.startswith("snapkit: note: There is no node ffffffff.")
    assert second.startswith("snapkit: note: No snapshot has the job nosuch.")
    assert third.startswith("snapkit: note: There are no events of the kind jib. ")


def test_timeline_refuses_an_ambiguous_node_in_both_views() -> None:
    every_table = path_of("every-table/every-table")
    for options in ([], ["--all"]):
        assert "2 IDs begin with '2'" in failed(run("timeline", every_table, "--node", "2", *options))


def test_recover_accepts_short_ids(tmp_path: Path) -> None:
    output_of("recover", FRIDAY, "acl_roles", ON_CALL[:8], "--to", tmp_path / "files")
    assert json.loads((tmp_path / "files" / "on-call.role.json").read_text())["Name"] == "on-call"
    failed(run("recover", FRIDAY, "acl_roles", "ffff", "--to", tmp_path / "more"))
    assert "IDs begin with ''" not in failed(run("recover", FRIDAY, "acl_roles", "", "--to", tmp_path / "more"))
    assert not (tmp_path / "more").exists()


@pytest.mark.parametrize("command", ["who", "sizes"])
def test_an_empty_earlier_snapshot_is_an_error(command: str) -> None:
    assert failed(run(command, WEDNESDAY, "--against", ""))


def test_a_job_without_a_namespace_is_shown(tmp_path: Path) -> None:
    remove = damage.edited("jobs", lambda job: job.pop(b"Namespace") and None, ID="payments")
    (tmp_path / "a.snap").write_bytes(remove(WEDNESDAY.read_bytes()))
    assert "payments" in run("show", tmp_path / "a.snap", "jobs").out


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize(
    ("full", "typed"),
    [
        ("nodes/65e4f3e5-0bfa-d8bf-5aa5-5bc503b44072", "node client0"),
        ("nodes/65e4f3e5-0bfa-d8bf-5aa5-5bc503b44072", "nodes/65E4"),
        ("acl_tokens/b11d19dc-ef33-7f21-5ff8-f259fc98a764", "token/svc-backup"),
        ("jobs/shop/web", "job web"),
        ("variables/shop/nomad/jobs/web", "variables nomad/jobs/web"),
    ],
)
def test_all_commands_accept_the_same_names(full: str, typed: str) -> None:
    for command in ("show {file} {name}", "history {name} {file}", "fleet history {file} {name}"):
        wanted, found = (
            output_of(*shlex.split(command.format(file=quoted(WEDNESDAY), name=name)), "--json")
            for name in (full, typed)
        )
        assert MASK.sub("", found) == MASK.sub("", wanted)
