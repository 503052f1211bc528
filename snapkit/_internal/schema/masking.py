"""Decides how much of a string in a record is masked. Without `reveal`, every string passes `shown_text()`."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from itertools import pairwise
from typing import Literal

from snapkit._internal.schema.credentials import MASKED, Mask, mask_credentials, names_credential
from snapkit._internal.schema.types import ANY, Type

#: The settings of a driver that are shown.
_SETTINGS = {
    "image": Type("any", content="image"),
    "ports": Type("any", Type("any", content="image"), content="image"),
    "command": Type("any", content="command"),
}
_METADATA = Type("any", content="metadata")
#: The functions of templates that take the path of a variable, or of a secret in Vault.
_READS = frozenset({"nomadVar", "nomadVarExists", "nomadVarList", "nomadVarListSafe", "secret", "secrets"})
_TEMPLATE_TOKEN = r"""/\*(?s:.*?)(?:\*/|\Z)|"(?>[^"\\\n]|\\.)*+"?|`[^`]*+`?|[\w.$]+|\S"""
_PATH = re.compile(r"""["`]([\w./@~*-]{1,256}(?:\?version=\d+)?)["`]""")


@dataclass(frozen=True, slots=True)
class MetadataShown:
    """A mask that shows metadata, apart from the credentials in it."""

    mask: Callable[[bytes], str]

    def __call__(self, secret: bytes) -> str:
        return self.mask(secret)


def entry_type(type_: Type, name: str) -> Type:
    """Return the type of an entry in a map. What is shown of it can depend on its name."""
    if type_.content == "config":
        return _SETTINGS.get(name, ANY)
    if type_.content == "metadata" and not names_credential(name):
        return _METADATA
    if type_.content == "metadata":
        return ANY
    return type_.element or ANY


def hides_items(type_: Type, shape: Literal["map", "list"]) -> bool:
    """Whether to mask strings in the items of a map or list for which the schema has no type.

    These are the unknown fields of a struct, and all items where the schema expects something other than a map or list.
    A newer Nomad may store secrets there.
    """
    return type_.kind not in (shape, "any")


def is_container(type_: Type) -> bool:
    """Whether the schema has a struct, list or map. Text in its place may be a secret that was inside it."""
    return type_.kind in ("struct", "list", "map")


def is_shown(type_: Type, mask: Mask) -> bool:
    """Whether a string in a sensitive field is shown, apart from its credentials."""
    if mask is None or type_.content in ("image", "command"):
        return True
    return type_.content == "metadata" and isinstance(mask, MetadataShown)


def is_custom_address(value: bytes, type_: Type) -> bool:
    """Whether the address of a registered service is no IP address. Only then can it have an interpolated secret."""
    if type_.content != "address":
        return False
    try:
        ipaddress.ip_address(value.decode())
    except ValueError:
        return True
    return False


def shown_text(value: bytes, type_: Type, mask: Mask, secret: bool) -> str:
    """Return a string of a record as output shows it. `secret`: it is in a sensitive field.

    | text | what is shown |
    | --- | --- |
    | in a field that is not sensitive | all but its credentials |
    | the image, the command and the port labels of a task | the same. The options of a command are masked too |
    | metadata | its mask. With `MetadataShown`, all but its credentials |
    | a template | its mask, and the paths that it reads: `masked:… (nomadVar "nomad/jobs/web")` |
    | the address of a registered service | an IP address. Otherwise, its mask |
    | in other sensitive fields | its mask |

    The mask in an image, a command or a template is that of the whole text, so it equals the mask in older output.
    """
    text = value.decode("utf-8", errors="go")  # `codec` registers this handler
    if mask is None or not value:
        return text
    if type_.content == "tag" or is_custom_address(value, type_):
        # Credentials are masked first, as in a store of format 3. So a migrated row gets the same mask as a new one.
        shown = mask_credentials(text, mask, free_text=type_.content == "tag")
        return shown if MASKED.fullmatch(shown) else mask(shown.encode(errors="replace"))
    if not secret:
        return mask_credentials(text, mask, free_text=type_.content == "free")
    if type_.content == "template":
        reads = ", ".join(dict.fromkeys(f'{function} "{path}"' for function, path in paths_read(text)))
        return mask(value) + (reads and f" ({mask_credentials(reads, mask, free_text=True)})")
    if not is_shown(type_, mask):
        return mask(value)
    if type_.content == "metadata":
        return mask_credentials(text, mask, free_text=True)
    program, *options = re.split(r"\s(?=-)", text, maxsplit=1)
    shown = MASKED.sub(mask(value), mask_credentials(program, mask, free_text=" " in program))
    return f"{shown} {mask(value)}" if options else shown


def paths_read(
    template: str, left: str = "{{", right: str = "}}", functions: Collection[str] = _READS
) -> Iterator[tuple[str, str]]:
    """Yield each function and literal path with which a template reads a variable or a secret in Vault.

    Only actions count, which are between the delimiters. Other text is the content of a file, where `secret "…"` can be
    the secret itself.
    """
    for words in template_actions(template, left, right):
        yield from literal_calls(words, functions)


def literal_calls(words: list[str], functions: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield each of the functions that an action calls with a literal path, and that path."""
    for function, argument in pairwise(words):
        if function in functions and (path := _PATH.fullmatch(argument)):
            yield function, path[1]


def template_actions(template: str, left: str, right: str) -> Iterator[list[str]]:
    """Yield the tokens of each action of a template. A string or a comment is one token."""
    tokens = re.compile(f"{re.escape(right)}|{_TEMPLATE_TOKEN}")
    position = 0
    while (start := template.find(left, position)) >= 0:
        words = []
        for token in tokens.finditer(template, start + len(left)):
            if token[0] == right:
                break
            words.append(token[0])
        else:
            return  # the action has no end
        yield words
        position = token.end()
