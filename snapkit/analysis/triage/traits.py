"""Lists what a job does: its drivers, images, hosts and scripts, and its access to secrets."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any

from snapkit.analysis.records.excerpts import Excerpt
from snapkit.analysis.records.packed import json_of
from snapkit.schema.codec import as_list, decompress_payload, entries, maps, text
from snapkit.schema.credentials import mask_credentials
from snapkit.schema.masking import paths_read

#: Options of a driver that open the host to a container.
_OPEN_TO_HOST = {"privileged": (True,), "network_mode": ("host",), "ipc_mode": ("host",), "pid_mode": ("host",)}
_PRIVATE_PATHS = r"secrets/|/alloc/|/proc/\d|\.ssh|/etc/shadow"
#: A suspicious thing that scripts do -> the ways to do it in one line. What comes after `…` can stand anywhere later.
_SCRIPTS = {
    "downloads and runs": [r"(?:curl|wget|base64 -d)\b…\||&&|;…sh|python|perl|chmod|\./"],
    "mines": [r"(?i)stratum|xmrig|minerd|cpuminer|nicehash|monero|randomx|ethminer|hashrate|mining|--donate-level"],
    "opens a shell to the outside": [r"/dev/tcp/", r"\bn(?:c|cat)\b… -e", r"bash -i", r"socat…exec"],
    "sends data away": [
        r"\|\s*(?:curl|wget|nc)\b",
        r"\b(?:curl|wget)\b…\s(?:-d|-F|-T|--data\S*|--upload-file)\s",
    ],
    "waits for a date": [r'eq|ge|gt…timestamp "0?1?[\d]*"…"\d+"', r"\bdate \+…==|-eq|-ge…\d{3}"],
    "opens a tunnel": [
        r"\b(?:chisel|ngrok|frpc|cloudflared|rathole|gost|inlets|autossh|zerotier-one|tailscaled?)\b",
        r"\bssh\b…\s-\w*[RD]\b",
    ],
    "has a debug console": [
        r"(?i)debug[_-]?(?:console|shell|port)[=: ]'?(?!(?:0|false|no|none|off|disabled?)\b)[\w.:\[]",
        r"\s--inspect(?:-brk)?\b",
        r"-agentlib:jdwp",
    ],
    "encrypts files": [r"\bopenssl\s+enc\b", r"\bgpg\b…\s(?:-c|-e|--symmetric|--encrypt)\b", r"\bage1\w{10}"],
    "accepts everybody": [r"\b0\.0\.0\.0/0\b", r"(?i)\binsecure|skip-?(?:tls-?)?verify|no-?auth\b|allow-?all\b"],
    "switches a check off": [
        r"(?i)(?:auth|verify|mask|filter|check|limit|approval|password|token)s?[=:]'?(?:none|off|false|0)?'?(?:\s|$)",
        r"(?i)(?:ssl|tls|ssl_?mode|audit|alerts?|mfa)[=:]'?(?:none|off|false|0|disabled?)\b",
        r"(?i)(?:skip|disable|bypass|ignore)\w{0,40}(?:auth|verif|check|limit|tls|ssl|audit|alert|mfa)\w{0,40}[=:]'?"
        r"(?:true|1|yes|on)\b",
    ],
    "looks around": [r"\bwhoami\b", r"\buname -a", r"(?:^|[;&|] ?|-c )id *[;&|]", r"/etc/passwd", r"/proc/cpuinfo"],
    "deletes files": [r"--?wipe\b", r"\brm -\w*[rf]", r"\bfind\b…-delete", r"\bshred\b"],
}
#: Each way, as the expressions that match a line one after the other, and what it does.
_WAYS = [
    ([re.compile(part, re.MULTILINE) for part in way.split("…")], deed)
    for deed, ways in _SCRIPTS.items()
    for way in ways
]
_ADDRESS = re.compile(r"\b[a-z][a-z0-9+.-]{1,20}://(?:[^/@\s\"']{1,200}@)?([\w.-]{3,253})", re.IGNORECASE)
_HOST_AND_PORT = re.compile(r"(?<![\w.@/-])((?:[a-z0-9-]{1,63}\.){1,9}[a-z]{2,20}):\d{2,5}\b", re.IGNORECASE)
_IP_ADDRESS = re.compile(r"(?<![\w./-])((?!0\.0\.0\.0|127\.)(?:\d{1,3}\.){3}\d{1,3})(?![\w./-])")
CONTACTS = "contacts {}"  # the words of the trait of an address
#: Values in the settings of a driver that are the same on all Linux machines, and therefore no secret.
_WELL_KNOWN = re.compile(
    r"/(?:(?:var/)?run(?:/docker\.sock)?|etc|root|proc|dev|sys|home|var(?:/log|/lib/docker)?)?/?"
    r"|(?i:(?:cap_)?(?:all|bpf|sys_(?:admin|ptrace|module|rawio|time)|net_(?:admin|raw)|dac_(?:override|read_search)))"
)


@lru_cache(maxsize=10_000)
def traits_of_job(packed: bytes | None) -> Sequence[Excerpt]:
    """Return what a packed job does. See `traits()`."""
    return tuple(dict.fromkeys(traits(json_of("jobs", packed))))


def traits(job: Mapping[str, Any]) -> Iterator[Excerpt]:
    """Yield what a job does, such as `driver raw_exec`, `contacts example.com` or `script that mines`."""
    for service in services(job):
        if service.get("Address"):
            yield _cut_from(str(service["Address"]), CONTACTS, domain(str(service["Address"])))
    for group in maps(job, "TaskGroups"):
        for task in maps(group, "Tasks"):
            yield from _traits_of_task(task)
    if meta := [f"{name}={value}" for name, value in entries(job, "Meta")]:
        yield from traits_of_text("\n".join(meta))
    yield from traits_of_text(_payload(job.get("Payload")))


def services(job: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """Yield the services that a job offers."""
    for group in maps(job, "TaskGroups"):
        for part in (group, *maps(group, "Tasks")):
            yield from maps(part, "Services")


def _traits_of_task(task: Mapping[str, Any]) -> Iterator[Excerpt]:
    config = dict(entries(task, "Config"))
    yield Excerpt("driver {}", str(task.get("Driver")), public=True)
    if isinstance(image := config.get("image"), str):
        yield _cut_from(image, "image {}", without_tag(image))
        registry = image.partition("/")[0]
        if "." in registry:  # `redis` and `library/redis` name none
            yield _cut_from(image, CONTACTS, domain(registry))
    if task.get("User") in ("root", "0"):
        yield Excerpt("user root")
    for name, values in _OPEN_TO_HOST.items():
        if config.get(name) in values:
            yield Excerpt(f"{name} {str(config[name]).lower()}")  # one of the values above
    yield from (_setting("capability {}", str(name)) for name in as_list(config.get("cap_add")))
    for volume in as_list(config.get("volumes")):
        if str(volume).startswith("/"):
            yield _setting("host path {}", str(volume).partition(":")[0])
    for source in (str(artifact.get("GetterSource")) for artifact in maps(task, "Artifacts")):
        yield _cut_from(source, "download from {}", host(source))
    templates = []
    for template in maps(task, "Templates"):
        templates.append(str(template.get("EmbeddedTmpl")))
        delimiters = str(template.get("LeftDelim") or "{{"), str(template.get("RightDelim") or "}}")
        for _, path in paths_read(templates[-1], *delimiters):
            yield Excerpt("secret {}", path, public=True, free_text=True)
    line = " ".join(map(str, (*as_list(config.get("entrypoint")), config.get("command"), *as_list(config.get("args")))))
    environment = [f"{name}={value}" for name, value in entries(task, "Env")]
    yield from traits_of_text("\n".join((line, *environment, *templates)))


def _cut_from(whole: str, words: str, part: str) -> Excerpt:
    """Return a part of a field that output shows. It is public unless it is in a credential of this field."""
    return Excerpt(words, part, public=part.lower() in mask_credentials(whole, lambda _: "\0").lower())


def _setting(words: str, value: str) -> Excerpt:
    """Return a value in the settings of a driver, which are sensitive."""
    return Excerpt(words, value, public=_WELL_KNOWN.fullmatch(value) is not None)


@lru_cache(maxsize=10_000)  # the versions of a job, its runs and its copies have the same texts
def traits_of_text(content: str) -> Sequence[Excerpt]:
    """Return what a command line, a script or a setting does. All that is cut from it is secret."""
    places = [place for pattern in (_ADDRESS, _HOST_AND_PORT, _IP_ADDRESS) for place in pattern.findall(content)]
    found = [Excerpt(CONTACTS, domain(place)) for place in places]
    possible = [(parts, deed) for parts, deed in _WAYS if parts[0].search(content)]  # most texts match none
    for line in content.splitlines():
        found += [Excerpt(f"script that {deed}") for parts, deed in possible if _has_in_order(line, parts)]
    if re.search(_PRIVATE_PATHS, content):
        found += [Excerpt("reads {}", word) for word in content.split() if re.search(_PRIVATE_PATHS, word)]
    return found


def _payload(value: Any) -> str:
    """Return the payload of a dispatched job as text."""
    try:
        packed = base64.b64decode(value or "", validate=True)
    except (TypeError, ValueError):
        return ""
    return text(decompress_payload(packed) or b"")


def _has_in_order(line: str, parts: Sequence[re.Pattern[str]]) -> bool:
    """Whether a line has matches of all patterns, one after the other.

    One pattern for all of them would take for ever on a long text that a hostile snapshot holds.
    """
    position = 0
    for part in parts:
        match = part.search(line, position)
        if match is None:
            return False
        position = match.end()
    return True


def without_tag(image: str) -> str:
    """Return an image without its tag and digest: `redis` for `redis:7` and `redis:7@sha256:…`."""
    name = image.partition("@")[0]
    repository, colon, tag = name.rpartition(":")
    return repository if colon and "/" not in tag else name  # a colon before a slash belongs to a port


def host(source: str) -> str:
    """Return the host of an artifact's source: `git::https://user@example.com/x` is from `example.com`."""
    address = re.sub(r"^(?:[a-z0-9]+::)?(?:[a-z0-9+]+://)?(?:[^@/]*@)?", "", source)
    return re.split("[/:?]", address, maxsplit=1)[0]


def domain(name: str) -> str:
    """Return what somebody has to own for a host name: `example.com` for `logs.eu.example.com`. IP addresses stay."""
    name = name.partition(":")[0].strip(".").lower()
    if re.fullmatch(r"[\d.]+", name):
        return name
    return ".".join(name.split(".")[-2:])
