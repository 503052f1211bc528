"""Jobs that some releases reject, and similar ones that all accept."""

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
