"""Defines the keywords in values that Nomad parses. They are preserved, because a job is invalid without them."""

from __future__ import annotations

import re
from collections.abc import Callable

_WORDS = {
    "Constraint.Operand Affinity.Operand": "regexp|semver|distinct_property|set_contains(?:_all|_any)?",
    "ParameterizedJobConfig.Payload": "optional|forbidden",
    "TaskCSIPluginConfig.Type": "monolith",
    "Service.OnUpdate ServiceCheck.OnUpdate": "ignore_warnings",
    "ServiceCheck.InitialStatus": "passing|warning|critical",
    "ServiceCheck.Method": "(?i:post|put|head|patch|options|trace)",
    "ConsulIngressListener.Protocol ConsulExposePath.Protocol": "http2",
    "ConsulMeshGateway.Mode": "remote",
    "ConsulUpstream.DestinationType": "prepared_query",
    "ConsulGatewayProxy.EnvoyDNSDiscoveryType": "(?:STRICT|LOGICAL)_DNS",
    "ConsulGatewayTLSConfig.TLSMinVersion ConsulGatewayTLSConfig.TLSMaxVersion": "TLS_AUTO",
    "ConsulGatewayTLSConfig.CipherSuites": r"TLS_(?:ECDHE_)?(?:RSA|ECDSA)_WITH_[A-Z\d_]{1,40}",
    "DisconnectStrategy.Reconcile": "best_score|keep_original|keep_replacement|longest_running",
    "TaskArtifact.GetterMode": "dir",
    "VolumeMount.SELinuxLabel": "[zZ]",
    "VolumeMount.PropagationMode": "host-to-task",
    "Task.KillSignal SidecarTask.KillSignal Template.ChangeSignal Vault.ChangeSignal WorkloadIdentity.ChangeSignal": (
        "(?i:sig[a-z]{2,6}[12]?)"
    ),
    "PeriodicConfig.TimeZone TaskScheduleCron.Timezone": (
        r"(?:Africa|America|Antarctica|Arctic|Asia|Atlantic|Australia|Brazil|Canada|Chile|Etc|Europe|Indian|Mexico"
        r"|Pacific|US)/[\w/+-]{1,40}|[A-Z][A-Za-z\d+-]{1,9}"
    ),
}
_CRON = (
    r"(?i)\b(?:\d{0,2}(?:LW|L|W)|(?:mon|tues|wednes|thurs|fri|satur|sun)day|january|february|march|april|june"
    r"|july|august|september|october|november|december)\b"
)
#: Escapes, character ranges, flags and named groups in a regular expression, and the `v` before a version.
_SYNTAX = (
    r"\\[pPx]\{\w{1,20}\}|\\x\w\w|\\[pP]\w|\\\w|\[:\^?[a-z]{4,6}:\]|\[\^?(?:\\?[^\]\\]){0,12}?\w-\w(?:\\?[^\]\\]){0,12}\]"
    r"|\(\?[imsU-]{1,5}[:)]|\(\?P|\bv(?=\d+(?:\.\d|\s*(?:,|$)))"
)
#: `Struct.Field` -> the parts of its value that are preserved, other than the words in `nomad_words.txt`.
KEYWORDS = {
    qualname: re.compile(pattern, re.ASCII)
    for qualnames, pattern in {
        **{qualnames: rf"\A(?:{words})\Z" for qualnames, words in _WORDS.items()},
        "PeriodicConfig.Spec PeriodicConfig.Specs TaskScheduleCron.Start TaskScheduleCron.End": _CRON,
        "Constraint.RTarget Affinity.RTarget": _SYNTAX,
        "Task.Kind Service.Kind": r"\A(?:ingress|terminating|mesh)-gateway\b",
    }.items()
    for qualname in qualnames.split()
}
#: The type and the digits of an artifact's checksum.
CHECKSUM = re.compile(rb"(\s*(?:md5|sha1|sha256|sha512):)([0-9a-fA-F]+\s*)|(file:)(.*)", re.DOTALL)
#: Long values that Nomad itself writes into metadata and driver settings.
DEFAULTS = re.compile(
    r"(?:docker\.io/)?envoyproxy/envoy:v(?:\$\{NOMAD_envoy_version\}|[\d.]+(?:@sha256:[0-9a-f]{64})?)"
    r"|\$\{meta\.connect\.\w+\}|\$\{NOMAD_SECRETS_DIR\}/envoy_bootstrap\.json|--disable-hot-restart"
)


def around_keywords(value: bytes, qualname: str, replace: Callable[[bytes], bytes]) -> bytes:
    """Return the value of a field with the text between its keywords replaced."""
    pattern = KEYWORDS.get(qualname)
    if pattern is None:
        return replace(value)
    parts, position = [], 0
    for keyword in pattern.finditer(value.decode("latin-1")):  # one character for each byte
        parts += [replace(value[position : keyword.start()]), value[keyword.start() : keyword.end()]]
        position = keyword.end()
    return b"".join([*parts, replace(value[position:])])
