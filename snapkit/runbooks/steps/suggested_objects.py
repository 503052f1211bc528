"""Suggests the parameter `objects` of the runbook recover-objects."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Sequence

from snapkit._internal.display.text import key_text

MAX_NAMES = 10  # of one namespace. A pattern replaces more
_IN_NAMESPACE = ("namespaces", "variables", "jobs")  # the tables whose keys begin with a namespace


def objects_line(deleted: Sequence[tuple[str, ...]]) -> str:
    """Return Python code that selects deleted objects, or "". It omits tokens, which may have been revoked."""
    sizes = Counter(key[1] for key in deleted if key[0] in _IN_NAMESPACE)
    whole_namespaces = {key[1] for key in deleted if key[0] == "namespaces"}
    whole_namespaces |= {namespace for namespace, size in sizes.items() if size > MAX_NAMES}
    selectors = set()
    for key in deleted:
        if key[0] in _IN_NAMESPACE and key[1] in whole_namespaces:
            selectors.add(f"*/{key[1]}/*")
        elif key[0] != "acl_tokens":
            selectors.add(key_text(key))
    if not selectors:
        return ""
    return f"objects = [{', '.join(map(_python_literal, sorted(selectors)))}]"


def _python_literal(text: str) -> str:
    return json.dumps(text, ensure_ascii=False) if text.isprintable() else repr(text)
