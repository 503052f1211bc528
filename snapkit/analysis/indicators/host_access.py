"""Finds the options of a task driver by which a task reaches its host.

Sources: drivers/docker/config.go in Nomad, config.go in nomad-driver-podman, and the README of nomad-driver-exec2.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping
from typing import Any

from snapkit._internal.schema.codec import as_list, maps
from snapkit.analysis.indicators.definitions import Indicator, public
from snapkit.analysis.records.excerpts import Excerpt

_TRUE = ("true", "1")  # A client converts these strings to a boolean. Another letter case is still an attempt.
_UNCONFINED = re.compile(r"(seccomp|apparmor|systempaths|label)[=:](?:type:)?unconfined(?:_t)?")
_DANGEROUS_CAPABILITY = re.compile(
    r"(?i)(?:cap_)?(?:all|bpf|sys_(?:admin|ptrace|module|rawio|time)|net_(?:admin|raw)|dac_(?:override|read_search))"
)
#: The paths that give control of a host, and that are the same on all Linux hosts, so that they are not secret.
_SYSTEM_PATH = re.compile(
    r"/(?:etc|root|proc|dev)?"
    r"|(?:/var)?/run(?:/user(?:/\d{1,10})?|/k3s)?(?:/podman|/containerd)?(?:/(?:docker|podman|containerd)\.sock)?"
    r"|/dev/(?:k?mem|port|root|(?:[shv]|xv)d[a-z]{1,2}\d{0,3}|(?:nvme|mmcblk|md|dm-)\d[\dnp]{0,8})"
)
#: Such paths that may contain a name: a runtime's socket anywhere, a disk, and a way out of the allocation's directory.
_OTHER_SYSTEM_PATH = re.compile(
    r"(?:/|\$\{(?!NOMAD_\w+_DIR)).*/(?:docker|podman|containerd)\.sock"
    r"|/dev/(?:disk|block|mapper|md)(?:/.*)?"
    r"|\.\./\.\.(?:/.*)?"
)
_COMMON_PATH = re.compile(r"/(?:sys|home|var(?:/log|/lib/docker)?)")
#: What so many ordinary tasks use that it is no indicator: the time zone, certificates, and hardware other than disks.
_EVERYDAY_PATH = re.compile(
    r"/etc/(?:localtime|timezone|mime\.types|os-release|ssl/certs)|/usr/share/zoneinfo"
    r"|/dev/(?:null|zero|u?random|shm|fuse|kvm|kfd|net/tun|(?:tty(?:USB|ACM|AMA|S)|video|apex_)\d+|nvidia[\w-]*)"
    r"|/dev/(?:dri|snd|dvb|serial|bus/usb)(?:/.*)?"
)
_PROCESS_ROOT = re.compile(r"^(?:/proc/(?:\d+|self)/root(?=/|$))+")  # a link to the host's root


def host_access(config: Mapping[str, Any], path: str) -> Iterator[Indicator]:
    """Yield the indicators for a task's access to its host. `path` is the field of its driver's options."""
    if config.get("network_mode") == "host":
        yield Indicator("host-network", f"{path}.network_mode")
    for option, setting in _isolation_removed(config):
        yield Indicator("host-access", f"{path}.{option}", public(setting))
    for name in map(str, as_list(config.get("cap_add"))):
        if _DANGEROUS_CAPABILITY.fullmatch(name):
            yield Indicator("dangerous-capability", f"{path}.cap_add", public(name))
        else:
            yield Indicator("capability", f"{path}.cap_add", Excerpt("{}", name))
    for option, spelling in _sources(config):
        source = _normalized(spelling)
        if _SYSTEM_PATH.fullmatch(source):
            yield Indicator("system-path", f"{path}.{option}", public(source))
        elif _OTHER_SYSTEM_PATH.fullmatch(source):
            yield Indicator("system-path", f"{path}.{option}", Excerpt("{}", source))
        elif source.startswith("/") and not _EVERYDAY_PATH.fullmatch(source):
            is_common = _COMMON_PATH.fullmatch(source) is not None
            yield Indicator("host-path", f"{path}.{option}", Excerpt("{}", source, public=is_common))


def _isolation_removed(config: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield each option that removes a part of a container's isolation, and the setting in one spelling."""
    if str(config.get("privileged")).lower() in _TRUE:
        yield "privileged", "privileged true"
    for option in ("ipc_mode", "pid_mode"):
        if config.get(option) == "host":
            yield option, f"{option} host"
    for setting in as_list(config.get("security_opt")):
        if unconfined := _UNCONFINED.fullmatch(str(setting)):
            yield "security_opt", f"{unconfined[1]} unconfined"
    if config.get("apparmor_profile") == "unconfined":
        yield "apparmor_profile", "apparmor unconfined"


def _sources(config: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield each option that can name a path of the host, and that path."""
    for option in ("volumes", "devices"):  # `HOST:CONTAINER:MODE`
        for item in as_list(config.get(option)):
            if isinstance(item, str):
                yield option, item.partition(":")[0]
    for device in _blocks(config, "devices"):
        yield "devices", str(device.get("host_path"))
    for item in as_list(config.get("unveil")):  # `MODE:PATH`
        yield "unveil", str(item).partition(":")[2]
    for option in ("mount", "mounts"):
        for mount in _blocks(config, option):
            if mount.get("type") not in (None, "", "volume", "tmpfs"):
                yield option, str(mount.get("source"))
            elif device_path := _volume_device(mount):
                yield option, device_path


def _volume_device(mount: Mapping[str, Any]) -> str:
    """Return the directory or the disk of the host behind a named volume. Empty for other volumes, such as NFS."""
    options: dict[str, Any] = {}
    for volume in _blocks(mount, "volume_options"):
        for driver in _blocks(volume, "driver_config"):
            for block in _blocks(driver, "options"):
                options.update(block)
    device, flags = str(options.get("device", "")), str(options.get("o")).split(",")
    return device if "bind" in flags or "rbind" in flags or _normalized(device).startswith("/dev/") else ""


def _blocks(parent: Mapping[str, Any], name: str) -> list[Mapping[str, Any]]:
    """Return the blocks with a name. Nomad stores a list of maps, or a single map if the job was written that way."""
    value = parent.get(name)
    return [value] if isinstance(value, dict) else list(maps(parent, name))


def _normalized(source: str) -> str:
    """Return a path without `//`, `.`, `..`, a trailing slash or a detour through /proc."""
    source = posixpath.normpath(source).replace("//", "/")  # `normpath()` keeps two leading slashes
    return _PROCESS_ROOT.sub("", source) or "/"
