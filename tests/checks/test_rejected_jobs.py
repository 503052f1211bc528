"""The known rules name the jobs that a release rejects. Real servers are the judges of these rules."""

import pytest

import snapkit
from snapkit.checks.backup.retired_job_settings import REJECTED, retired_settings
from snapkit.restore.objects.job_validation import validate_jobs
from snapkit.snapshot.release import parse
from tests.cli import output_of
from tests.reported_jobs import MILL
from tests.support import samples
from tests.support.agents import installed, servers

MINUTE = 60 * 10**9


def job(task=(), group=(), **fields):
    task = {"Name": "t", "Driver": "docker", "Config": {"image": "app"}, **dict(task)}
    group = {"Name": "g", "Tasks": [task], **dict(group)}
    return {"Namespace": "default", "Type": "service", "Datacenters": ["dc1"], "TaskGroups": [group], **fields}


def constraint(attribute, operand="!="):
    return {"Constraints": [{"LTarget": attribute, "Operand": operand, "RTarget": "1"}]}


def device(attribute):
    return job({"Resources": {"Devices": [{"Name": "gpu", "Count": 1, **constraint(attribute)}]}})


def service(**fields):
    network = {"Mode": "bridge", "DynamicPorts": [{"Label": "http"}]}
    return job(group={"Networks": [network], "Services": [{"Name": "s", **fields}]})


def ingress(name):
    listener = {"Port": 80, "Protocol": "http", "Services": [{"Name": name, "Hosts": ["example.com"]}]}
    return service(Connect={"Gateway": {"Proxy": {}, "Ingress": {"Listeners": [listener]}}})


def plugin(stage):
    return job({"CSIPluginConfig": {"ID": "p", "Type": "node", "MountDir": "/csi", "StagePublishBaseDir": stage}})


def slow_to_stop(deadline):
    return job({"KillTimeout": 20 * MINUTE}, {"Update": {"ProgressDeadline": deadline * MINUTE}})


VOLUME = {"Type": "csi", "Source": "v", "AccessMode": "single-node-writer", "AttachmentMode": "file-system"}
PER_ALLOC = {"Volumes": {"v": {"Name": "v", "PerAlloc": True, **VOLUME}}}
CHECKS = [{"Type": "http", "Path": "/", "Interval": MINUTE, "Timeout": MINUTE, "TLSSkipVerify": True}]
#: A job, a release that rejects it, and the adjacent release that accepts it.
INVALID = {
    "per-alloc": (job(group=PER_ALLOC, Type="system"), "1.5.0", "1.4.0"),
    "wildcard": (ingress("*"), "1.5.0", "1.4.0"),
    "kill-timeout": (slow_to_stop(10), "1.5.6", "1.5.5"),
    "skip-verify": (service(Provider="nomad", PortLabel="http", Checks=CHECKS), "1.9.5", "1.9.6"),
    "stage-inside": (plugin("/csi/stage"), "1.7.2", "1.7.1"),
    "stage-beside": (plugin("/csi-stage"), "2.0.0", "2.0.1"),
    "identity-ttl": (job({"Identity": {"Name": "default", "TTL": MINUTE}}), "1.9.0", "1.8.4"),
    "identity-signal": (job({"Identity": {"Name": "default", "ChangeMode": "signal"}}), "1.9.0", "1.8.4"),
    "native": (service(Connect={"Native": True}), "1.9.2", "1.9.1"),
    "alloc": (job({"Name": "alloc"}), "1.11.0", "1.10.5"),
    "count": (job(group={"Count": 50_001}), "1.11.0", "1.10.5"),
    "node-name": (job(**constraint("${node.name}")), "1.11.2", "1.11.1"),
    "no-brace": (job(constraint("$attr.arch")), "1.11.2", "1.11.1"),
    "suffix": (job(group=constraint("${meta.rack}-a")), "1.11.2", "1.11.1"),
    "property": (job(group=constraint("${node.region}", "distinct_property")), "1.11.2", "1.11.1"),
    "device": (device("${driver.memory}"), "1.11.2", "1.11.1"),
    "cores": (job({"Resources": {"Cores": -1}}), "2.0.5", "2.0.4"),
    "cores-backport": (job({"Resources": {"Cores": -1}}), "1.11.9+ent", "1.11.8+ent"),
    "only-sidecar": (job({"Lifecycle": {"Hook": "prestart", "Sidecar": True}}), "2.0.6", "2.0.5"),
    "only-poststop": (job({"Lifecycle": {"Hook": "poststop"}}), "1.10.16+ent", "1.10.15+ent"),
}
MAIN_TASK = job()["TaskGroups"][0]["Tasks"][0]
VALID = {
    "per-alloc-service": job(group=PER_ALLOC),
    "hosts": ingress("web"),
    "same-deadline": slow_to_stop(20),
    "no-deadline": slow_to_stop(0),
    "consul-check": service(Provider="consul", PortLabel="http", Checks=CHECKS),
    "stage-apart": plugin("/local/csi"),
    "identity": job({"Identity": {"Name": "default", "ChangeMode": "signal", "ChangeSignal": "SIGHUP"}}),
    "native-port": service(Connect={"Native": True}, PortLabel="http"),
    "sidecar": service(Connect={"SidecarService": {}}, PortLabel="http"),
    "alloc-group": job(group={"Name": "alloc", "Count": 50_000}),
    "unique-name": job(**constraint("${node.unique.name}")),
    "literal": job(**constraint("node.name")),
    "distinct": job(**constraint("${node.name}", "distinct_hosts")),
    "device-model": device("${device.model}"),
    "main-task": job(group={"Tasks": [MAIN_TASK, MAIN_TASK | {"Name": "init", "Lifecycle": {"Hook": "prestart"}}]}),
}


def warned(jobs, target):
    archive = samples.archive({"jobs": [body | {"ID": name} for name, body in jobs.items()]})
    return [each.place for each in snapkit.verify(archive, target).finding_list if each.check == "target.job-setting"]


@pytest.mark.parametrize("name", INVALID)
def test_a_job_is_a_warning_only_for_a_release_that_rejects_it(name):
    body, rejecting, accepting = INVALID[name]
    assert warned({name: body}, rejecting) == [f"job default/{name}, group g"]
    assert warned({name: body}, accepting) == []


@pytest.mark.parametrize("target", ["1.7.7", "2.0.5", "2.1.1"])
def test_similar_jobs_are_no_warning(target):
    assert warned(VALID, target) == []


def test_the_command_names_each_job_and_what_it_does_not_check():
    lines = output_of("verify", "--target", "2.0.5", MILL).splitlines()
    warnings = [line.partition("job default/")[2] for line in lines if "target.job-setting" in line]
    assert {warning.partition(",")[0] for warning in warnings} == {"avoid", "disc", "named", "native"}
    assert "a constraint on ${node.name}" in warnings[0]
    assert lines[-1].startswith("not checked: ")
    assert "Consul" in lines[-1]
    assert "not checked" not in output_of("verify", MILL)


@pytest.mark.nomad
@pytest.mark.parametrize("release", ["1.7.7", "1.9.7", "1.11.3"])
def test_a_real_server_rejects_the_same_jobs(release, tmp_path):
    jobs = VALID | {name: body for name, (body, _, _) in INVALID.items()}
    with servers(tmp_path, 1, acls=False, nomad=installed(release)) as (server,):
        client = snapkit.Client(server.address)
        for name, body in jobs.items():
            error = client.put("/v1/validate/job", {"Job": body | {"ID": name}}).value["Error"]
            effects = [setting.effect for _, setting in retired_settings(body, parse(release))]
            assert effects == [REJECTED] * bool(error), (name, error)

        # A rehearsal sends jobs as a server has stored them, and its server lacks the cluster's configuration.
        stored = {name: body for name, body in VALID.items() if name != "hosts"}  # a gateway needs Consul
        for name, body in stored.items():
            client.put("/v1/jobs", {"Job": body | {"ID": name, "Stop": True}})
        with client.snapshot() as snapshot:
            assert validate_jobs(client, snapshot, release) == ([], len(stored))
        configured = client.get("/v1/job/literal").value | {"Priority": 150, "Region": "eu"}
        configured["TaskGroups"][0]["Tasks"][0]["Vault"] = {
            "Policies": ["db"],
            "Cluster": "default",
            "ChangeMode": "noop",
        }
        with snapkit.open(samples.archive({"jobs": [configured]})) as snapshot:
            assert validate_jobs(client, snapshot, release) == ([], 1)
