"""Finds the variables, services and Vault paths that a template reads."""

from __future__ import annotations

import re
from collections.abc import Iterator

from snapkit._internal.schema.masking import literal_calls, paths_read, template_actions

_KINDS = {
    **dict.fromkeys(("nomadVar", "nomadVarExists", "nomadVarList", "nomadVarListSafe"), "variable"),
    **dict.fromkeys(("nomadService", "service", "connect"), "service"),
    **dict.fromkeys(("secret", "secrets", "pkiCert"), "Vault path"),
}
_BLOCKS = ("if", "with", "range", "define", "block")
#: The arguments before the name in `nomadService 2 $id "redis"`, which chooses two instances.
_CHOICE = re.compile(r'(?<=nomadService)\s+\d+\s+(?:\$\w+|\(env\s+"\w+"\)|"[\w-]*")')


def references(template: str, left: str, right: str) -> Iterator[tuple[str, str]]:
    """Yield the kind and the literal name of each. `left` and `right` are the template's delimiters, or empty."""
    for function, name in paths_read(_CHOICE.sub("", template), left or "{{", right or "}}", _KINDS):
        yield _KINDS[function], name


def unconditional_variables(template: str, left: str, right: str) -> Iterator[tuple[str, str]]:
    """Yield the function and the literal name of each read of one variable that every rendering performs.

    The read that opens a block counts: `with nomadVar "path"` waits for the variable, even if the block has an `else`.
    """
    if "nomadVar" not in template:
        return
    depth = 0
    for words in template_actions(template, left or "{{", right or "}}"):
        can_short_circuit = "and" in words or "or" in words
        if depth == 0 and not can_short_circuit:
            yield from literal_calls(words, ("nomadVar", "nomadVarExists"))
        keyword = next((word for word in words if word != "-"), "")
        if keyword in _BLOCKS:
            depth += 1
        elif keyword == "end":
            depth -= 1
