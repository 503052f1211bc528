"""Finds the variables, services and Vault paths that a template reads."""

from __future__ import annotations

import re
from collections.abc import Iterator

from snapkit._internal.schema.masking import paths_read

_KINDS = {
    **dict.fromkeys(("nomadVar", "nomadVarExists", "nomadVarList", "nomadVarListSafe"), "variable"),
    **dict.fromkeys(("nomadService", "service", "connect"), "service"),
    **dict.fromkeys(("secret", "secrets", "pkiCert"), "Vault path"),
}
#: The arguments before the name in `nomadService 2 $id "redis"`, which chooses two instances.
_CHOICE = re.compile(r'(?<=nomadService)\s+\d+\s+(?:\$\w+|\(env\s+"\w+"\)|"[\w-]*")')


def references(template: str, left: str, right: str) -> Iterator[tuple[str, str]]:
    """Yield the kind and the literal name of each. `left` and `right` are the template's delimiters, or empty."""
    for function, name in paths_read(_CHOICE.sub("", template), left or "{{", right or "}}", _KINDS):
        yield _KINDS[function], name
