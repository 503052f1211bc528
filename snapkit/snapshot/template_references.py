"""Finds the variables, services and Vault paths that a template reads."""

from __future__ import annotations

import re
from collections.abc import Iterator

_KINDS = {"nomadVar": "variable", "nomadService": "service", "service": "service", "secret": "Vault path"}
_CALL = re.compile(rf'\b({"|".join(_KINDS)})\s+"([\w./@-]+)"')


def references(template: str, left: str, right: str) -> Iterator[tuple[str, str]]:
    """Yield the kind and the name of each. `left` and `right` are the template's delimiters, or empty."""
    for part in template.split(left or "{{")[1:]:
        action, end, _ = part.partition(right or "}}")
        if end:
            yield from ((_KINDS[function], name) for function, name in _CALL.findall(action))
