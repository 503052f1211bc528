"""After all cells have run again, a runbook still shows what was planned and done."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from html import unescape
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit import Client
from snapkit.restore.journal import read, state_of
from snapkit.runbooks.verdict import Verdict
from tests.restore.restoring import CONFIRM, THURSDAY
from tests.runbooks.running import RUNBOOKS, run_cells

MANY = [f"many/{number:02}" for number in range(30)]  # more than a sentence lists, or a table shows at first


@pytest.fixture
def client(operator: None, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    """A cluster in which a policy and a variable have changed since `old.snap`, and many variables are new."""
    with snapkit.serve(THURSDAY) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        client = Client(cluster.address, token=cluster.token)
        for word in ("old", "new"):
            client.put(
                "/v1/acl/policy/deploy", {"Name": "deploy", "Description": word, "Rules": 'node {policy="read"}'}
            )
            client.put("/v1/var/config", {"Items": {"password": f"{word}-hunter2"}})
            if word == "old":
                client.save("old.snap")
        for path in MANY:
            client.put(f"/v1/var/{path}", {"Items": {"key": "value"}})
        yield client


def given(client: Client) -> dict[str, Any]:
    return {"address": client.address, "confirm": CONFIRM, "work": "work", "timeout": 0}


def visible(verdict: Verdict) -> str:
    """Return the text that an export shows without a click."""
    markup = re.sub(r"<details>.*?</details>", "", verdict._repr_html_(), flags=re.DOTALL)
    return " ".join(unescape(re.sub(r"<[^>]*>", " ", markup)).split())


def restored(client: Client) -> snapkit.RestoreCluster:
    run = snapkit.RestoreCluster(backup="old.snap", **given(client))
    run.connect(), run.choose_backup(), run.plan(), run.restore()
    return run


def test_the_plan_of_a_restore_stays(client: Client) -> None:
    first = restored(client)
    for verdict in (first.plan(), restored(client).verdicts["Plan"]):
        text = visible(verdict)
        assert "already begun" in text
        assert "changes acl_policies deploy" in text
        assert "changes variables default/config its encrypted items differ" in text
        assert all(f"goes away variables default/{path}" in text for path in MANY)


def interrupted_rollback(client: Client) -> snapkit.UndoRestore:
    """Return a second run after a rollback that has deleted `later`, and was interrupted after its upload."""
    journal = restored(client).journal
    client.put("/v1/var/later", {"Items": {"key": "value"}})
    first, second = (snapkit.UndoRestore(**given(client)) for _ in range(2))
    first.connect(), first.plan(), first.roll_back()
    journal.write_bytes(b"".join(journal.read_bytes().splitlines(keepends=True)[:-1]))
    assert state_of(read(journal)) == "rolling back"
    return second


@pytest.mark.parametrize("written_since", [(), ("after",)])
def test_the_summary_of_an_interrupted_rollback_names_its_losses(client: Client, written_since) -> None:
    second = interrupted_rollback(client)
    for path in written_since:
        client.put(f"/v1/var/{path}", {"Items": {"key": "value"}})
    second.connect(), second.plan()
    assert "The rollback deleted variables default/later." in second.roll_back().outcome
    assert all(client.find(f"/v1/var/{path}") for path in written_since)


def test_the_losses_of_an_interrupted_rollback_are_unknown_without_its_saved_state(client: Client) -> None:
    second = interrupted_rollback(client)
    client.put("/v1/var/after", {"Items": {"key": "value"}})
    [saved] = Path("work").glob("*rolled-back.snap")
    saved.unlink()
    second.connect(), second.plan()
    outcome = second.roll_back().outcome
    assert (saved.name in outcome, "default/after" in outcome) == (True, False)


def test_the_task_for_a_new_token_stays(client: Client) -> None:
    token = client.put("/v1/acl/token", {"Name": "nightly", "Type": "client", "Policies": ["deploy"]}).value
    client.save("new.snap")
    client.delete(f"/v1/acl/token/{token['AccessorID']}")
    name = f"acl_tokens/{token['AccessorID']}"
    for times in (2, 1):  # Each cell runs twice, and then all cells run again.
        run = run_cells("recover-objects", times=times, **given(client), backup="new.snap", objects=[name])
        assert [task for task in run.finish().todo if "1 token" in task]
    assert f"so they are skipped: {name}" in repr(run.verdicts["Plan"])
    assert [each["Name"] for each in client.get("/v1/acl/tokens").value].count("nightly") == 1


def test_the_changes_of_a_rollback_stay(client: Client) -> None:
    restored(client)
    for path in MANY:
        client.put(f"/v1/var/later/{path}", {"Items": {"key": "value"}})
    for _ in range(2):
        run = snapkit.UndoRestore(**given(client))
        run.connect(), run.plan()
        assert "The rollback deleted variables default/later/many/00" in run.roll_back().outcome
    text = visible(run.verdicts["Plan"])
    assert "changes acl_policies deploy" in text
    assert all(f"goes away variables default/later/{path}" in text for path in MANY)
    assert "comes back | variables | default/many/29" in repr(run.verdicts["Plan"])

    [saved] = Path("work").glob("*rolled-back.snap")
    saved.unlink()
    assert f"{saved.name} can't be read" in visible(run.plan())


def test_each_write_of_a_recovery_stays(client: Client) -> None:
    token = client.put("/v1/acl/token", {"Name": "nightly", "Type": "client", "Policies": ["deploy"]}).value
    client.save("new.snap")
    client.delete(f"/v1/acl/token/{token['AccessorID']}")
    client.put("/v1/acl/policy/deploy", {"Name": "deploy", "Description": "bad", "Rules": 'node {policy="read"}'})
    client.put("/v1/var/config", {"Items": {"password": "bad-hunter2"}})
    for path in MANY:
        client.delete(f"/v1/var/{path}")
    objects = ["variables/default/*", "acl_policies/deploy", f"acl_tokens/{token['AccessorID']}"]
    parameters = given(client) | {"backup": "new.snap", "overwrite": True}
    first = run_cells("recover-objects", **parameters, objects=objects)
    assert not first.finish().details[-1].always_open
    text = visible(run_cells("recover-objects", **parameters, objects=objects).finish())
    assert all(f"Created variables/default/{path}." in text for path in MANY)
    assert "Replaced acl_policies/deploy. Description: bad → new" in text
    assert "Replaced variables/default/config. Items" in text
    [new] = [each for each in client.get("/v1/acl/tokens").value if each["Name"] == "nightly"]
    assert new["AccessorID"] in text
    assert "hunter2" not in text + Path("work/timeline.jsonl").read_text()

    client.delete(f"/v1/acl/token/{new['AccessorID']}")
    run_cells("recover-objects", **parameters, objects=objects)
    assert [each["Name"] for each in client.get("/v1/acl/tokens").value].count("nightly") == 1


def test_a_revocation_stays(client: Client) -> None:
    for _ in range(2):
        run = run_cells("lost-token", address=client.address, confirm=CONFIRM, backup="old.snap", leaked="intern")
    assert 'written Deleted the token "intern"' in visible(run.finish())


def test_no_plan_shows_the_ciphertext_of_a_variable(client: Client) -> None:
    plan = snapkit.plan_restore(client, "old.snap")
    [effect] = [each for each in plan.effects if each.key == ("default", "config")]
    assert effect.values == effect.text == "its encrypted items differ"
    stored_earlier = replace(effect, values="Data: 7pJdeDwpSah5Zaw… → ul5p7CcmsPQ87h2…")
    assert stored_earlier.text == effect.text


def test_the_timeline_explains_the_warning_of_a_recovery(operator: None) -> None:
    verdict = run_cells("recover-objects").verdicts["Recover"]
    assert (verdict.status, len(verdict.todo)) == ("warning", 2)
    assert verdict.text.endswith("2 tasks remain.")


def test_the_advice_after_a_reload_begins_with_the_parameters() -> None:
    for path in RUNBOOKS.glob("*.ipynb"):
        advice = set(re.findall(r"If a reload [^,]*, ([^.]*)\.", path.read_text("utf-8")))
        assert advice == {"check that the first cell still has your parameters"}, path.name
