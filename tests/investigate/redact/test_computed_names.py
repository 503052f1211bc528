"""A copy lacks the secrets in the names of services, and in the paths that templates wait for.

The names and messages have the form that Nomad 1.7 and 1.11 write.
"""

import pytest

import snapkit
from snapkit.investigate.redact.leaks import COPY, leaks
from tests.support import samples


def snapshot(pattern="web", name="web", message="Task started by client", *, has_alloc=True):
    task = {
        "Name": "main",
        "Services": [{"Name": pattern}],
        "Templates": [{"EmbeddedTmpl": "{{ nomadVar `shared/db` }}"}],
    }
    job = {"Namespace": "default", "ID": "store-front", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
    owner = {"Namespace": "default", "JobID": "store-front"}
    events = [{"Type": "Template", "DisplayMessage": message}]
    alloc = {"ID": "a", **owner, "TaskGroup": "g", "Job": job, "TaskStates": {"main": {"Events": events}}}
    service = {"ID": f"_nomad-task-a-main-{name}-", "ServiceName": name, "AllocID": "a", **owner}
    return samples.archive({"jobs": [job], "allocs": [alloc] if has_alloc else [], "services": [service]})


def redacted(original, folder, profile="share"):
    snapkit.redact_snapshot(original, folder / "copy.snap", profile=profile)
    assert leaks(folder / "copy.snap", original).empty
    with snapkit.open(folder / "copy.snap") as copy:
        return b"".join(copy.chunks())


@pytest.mark.runs("always", cases=9)
@pytest.mark.parametrize("profile", ["share", "training"])
@pytest.mark.parametrize(
    "case",
    [
        {"pattern": "hook-${PW}", "name": "hook-wombat77"},
        {"pattern": "hook-${PW}", "name": "hook-wombat77", "has_alloc": False},
        {"pattern": "${NAME}", "name": "a-red-wombat"},
        {"pattern": "a-${NOMAD_META_key}-${NOMAD_ALLOC_INDEX}-z", "name": "a-wombat77-0-z"},
        {"message": "Missing: nomad.var.block(keys/wombat77@default.global)"},
        {"message": "Missing: nomad.var.block(keys/p!ss@wombat.global)"},
        {"message": "Missing: kv.block(a), vault.read(secret/wombat77/db)"},
    ],
    ids=str,
)
def test_the_copy_lacks_the_value_and_the_check_finds_it_in_the_original(case, profile, tmp_path):
    original = snapshot(**case)
    assert b"wombat" not in redacted(original, tmp_path, profile)
    paths = leaks(original, original).query("Detector == @COPY", local_dict={"COPY": COPY})["Path"]
    assert {"ServiceName", "TaskStates.main.Events[0].DisplayMessage"} & set(paths)


@pytest.mark.parametrize("profile", ["share", "training", "strict"])
@pytest.mark.parametrize("value", ["Zq7xk2", "prod", "production", "42", "x"])
@pytest.mark.parametrize(
    "text",
    [
        "hook-{}",
        "Missing: nomad.var.block(keys/{}@default.global)",
        "validate: service (a_{}) failed validation: Service name must be valid",
    ],
)
def test_a_short_or_plain_value_is_replaced_too(text, value, profile, tmp_path):
    text = text.format(value)
    original = snapshot("hook-${PW}", text) if text.startswith("hook") else snapshot(message=text)
    assert text.encode() not in redacted(original, tmp_path, profile)
    found = leaks(original, original)
    assert COPY in set(found["Detector"])
    assert text not in found.to_csv()


@pytest.mark.runs("always")
def test_a_short_value_stays_in_unrelated_text(tmp_path):
    redacted(snapshot("hook-${PW}", "hook-main"), tmp_path)
    with snapkit.open(tmp_path / "copy.snap") as copy:
        [service] = copy.objects("services")
    assert service["ServiceName"] != "hook-main"
    assert service["ID"] == f"_nomad-task-a-main-{service['ServiceName']}-"


@pytest.mark.parametrize(
    "case",
    [
        {"pattern": "literal-name-1", "name": "literal-name-1"},
        {"pattern": "web-${node.unique.name}-${NOMAD_ALLOC_INDEX}", "name": "web-worker-17-0"},
        {"pattern": "${APP}", "name": "store-front"},
        {"message": "Missing: nomad.var.block(nomad/jobs/store-front@default.global)"},
        {"message": "Missing: nomad.var.block(shared/db@default.global)"},
    ],
    ids=str,
)
def test_ordinary_names_and_paths_stay(case, tmp_path):
    assert (case.get("name") or case["message"]).encode() in redacted(snapshot(**case), tmp_path)
