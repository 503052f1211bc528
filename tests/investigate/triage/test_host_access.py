"""Each way in which a task reaches its host. The options are as Nomad 1.4.9 and 1.11.3 store HCL 1, HCL 2 and JSON."""

from __future__ import annotations

import pytest

from snapkit.investigate.triage import triage
from tests.investigate.triage.builders import job, snapshots

OPENS_HOST, NEW_PATH = "triage.job-opens-host", "triage.job-new-host-path"


def volume(source):
    return {"volumes": [f"{source}:/m:ro"]}


def bind(source):
    return {"type": "bind", "source": source, "target": "/m"}


def named_volume(**options):
    return {"mount": [{"source": "data", "volume_options": [{"driver_config": [{"options": [options]}]}]}]}


DANGEROUS = [
    {"mount": [bind("/")]},
    {"mount": bind("/")},
    {"mounts": [bind("local"), bind("/etc")]},
    named_volume(type="none", o="rw,bind", device="/etc"),
    named_volume(type="ext4", device="/dev/sda1"),
    {"mounts": [{"type": "volume", "volume_options": {"driver_config": {"options": {"o": "rbind", "device": "/"}}}}]},
    {"mounts": [{"volume_options": {"driver_config": {"options": [{"o": "bind"}, {"device": "/root"}]}}}]},
    {"unveil": ["r:${NOMAD_TASK_DIR}", "rwxc:/"]},
    {"devices": [{"host_path": "/dev/sda", "container_path": "/dev/x"}]},
    {"devices": {"host_path": "/dev/mem"}},
    {"devices": ["/dev/nvme0n1p2:/dev/x:rw"]},
    {"devices": ["/dev/mapper/vg-root"]},
    {"security_opt": ["no-new-privileges", "seccomp=unconfined"]},
    {"security_opt": ["apparmor:unconfined"]},
    {"apparmor_profile": "unconfined"},
    {"privileged": "true"},
    {"privileged": "1"},
    *map(volume, ["/run/podman/podman.sock", "/run/user/1000/podman/podman.sock", "/run/user/1000/docker.sock"]),
    *map(volume, ["/run/containerd/containerd.sock", "/var/run/containerd", "/run/podman", "/run/user/1000"]),
    *map(volume, ["/home/ann/.docker/run/docker.sock", "${XDG_RUNTIME_DIR}/podman/podman.sock"]),
    *map(volume, ["//", "/.", "/etc/", "//etc", "/srv/../etc", "/etc/../", "/var//run/./docker.sock"]),
    *map(volume, ["/proc/1/root", "/proc/1/root/etc", "../../../../../../etc", "local/../../.."]),
]
HARMLESS = [
    {"mount": [bind("local/app.yml")]},
    {"mount": [{"type": "volume", "source": "data", "target": "/etc"}]},
    {"mount": [{"source": "/etc", "target": "/m"}]},  # The default type is `volume`, and Docker rejects this name.
    {"mount": [{"type": "tmpfs", "target": "/run"}]},
    named_volume(type="nfs", o="addr=10.0.0.5,rw", device=":/"),
    named_volume(type="cifs", device="//etc"),
    {"unveil": ["r:/etc/mime.types", "r:${NOMAD_TASK_DIR}"]},
    {"devices": [{"host_path": "/dev/dri/renderD128"}, {"host_path": "/dev/net/tun"}]},
    {"devices": ["/dev/fuse", "/dev/ttyUSB0:/dev/ttyUSB0", "/dev/nvidia0", "nvidia.com/gpu=all"]},
    {"security_opt": ["no-new-privileges", "seccomp=/etc/docker/unconfined.json"]},
    {"privileged": "false"},
    {"privileged": False},
    *map(volume, ["/etc/localtime", "../alloc/data", "local/docker.sock", "${NOMAD_ALLOC_DIR}/docker.sock"]),
    {"mount": "/", "mounts": [None, "/"], "devices": [7, {}], "unveil": [None], "security_opt": "unconfined"},
]


def after_gain(config, *, reveal=False):
    """Return the result for an existing job that gains some options, and a new job with them."""
    return triage(snapshots(job(), [job(config=config), job("other", config=config)]), reveal=reveal)


@pytest.mark.parametrize("config", DANGEROUS, ids=str)
def test_control_of_the_host_is_a_warning(config) -> None:
    warned = {each.place: each.severity for each in after_gain(config).finding_list if OPENS_HOST in each.checks}
    assert warned == {"jobs/default/web": "warning", "jobs/default/other": "warning"}


@pytest.mark.parametrize("config", HARMLESS, ids=str)
def test_an_everyday_option_is_only_a_changed_setting(config) -> None:
    findings = after_gain(config).finding_list
    assert [(each.severity, each.checks) for each in findings] == [("note", ("triage.job-settings-changed",))]


@pytest.mark.parametrize(
    "config", [volume("/srv/a"), {"mount": [bind("/srv/a")]}, {"unveil": ["r:/srv/a"]}, {"devices": ["/dev/hidraw0"]}]
)
def test_another_path_is_a_note_for_a_new_job(config) -> None:
    [finding] = triage(snapshots(job(), job("other", config=config))).finding_list
    assert (finding.severity, finding.checks) == ("note", (NEW_PATH,))


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (volume("/var/run/docker.sock"), {"mount": [bind("/var/run//docker.sock")]}),
        (volume("/srv/data/"), {"mounts": [bind("/srv/data")]}),
        ({"privileged": True}, {"privileged": "true"}),
    ],
)
def test_another_spelling_is_no_new_access(old, new) -> None:
    [finding] = triage(snapshots(job(config=old), job(config=new))).finding_list
    assert finding.checks == ("triage.job-settings-changed",)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    "config",
    [
        {"mount": [bind("/srv/zebra")]},
        {"unveil": ["r:/home/zebra/docker.sock"]},
        {"devices": ["/dev/disk/by-id/zebra"]},
        named_volume(o="bind", device="/srv/zebra"),
        volume("../../zebra"),
    ],
)
def test_a_path_that_may_be_secret_is_masked(config) -> None:
    masked = after_gain(config)
    assert "zebra" not in f"{masked.to_text()}{masked.to_json()}{masked._repr_html_()}"
    assert "zebra" in after_gain(config, reveal=True).to_text()
