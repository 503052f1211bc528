"""Translates the suggested command of a rule into Python, for notebooks."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping, Sequence

FILES = "{files}"  # the placeholder for all snapshots


def python_step(command: str, values: Mapping[str, str], files: Sequence[str], key: Sequence[object]) -> str:
    """Return the Python equivalent of a command. Empty if there is none, as for some user-defined rules.

    Args:
        command: The command, with its placeholders.
        values: The value of each placeholder. It ends up in a string literal, so it can't become code.
        files: The value of `{files}`.
        key: The parts of the object's key.
    """
    try:
        template = shlex.split(command)
    except ValueError:  # an unclosed quote
        return ""
    words = [re.sub(r"{(\w+)}", lambda match: values.get(match[1], match[0]), word) for word in template]
    options = ""
    if template[-1:] == ["--reveal"]:
        words, options = words[:-1], ", reveal=True"
    sources = ", ".join(map(repr, files))
    match words[1:] if words[:1] == ["snapkit"] else []:
        case ["history", name, "{files}"]:
            return f"snapkit.history({name!r}, {sources}{options})"
        case ["history", name, "{files}", "--log", log]:
            return f"snapkit.history({name!r}, {sources}, log=snapkit.open_log({log!r}){options})"
        case ["history", name, "--log", log]:
            return f"snapkit.history({name!r}, log=snapkit.open_log({log!r}){options})"
        case ["show", file, table, name] if name == values["key"]:
            return f"snapkit.open({file!r}).get({', '.join(map(repr, (table, *key)))}{options})"
        case ["diff", "{files}", "--table", table]:
            return f"snapkit.compare({files[0]!r}, {files[-1]!r}, tables=[{table!r}]{options})"
        case ["search", file, text]:
            return f"snapkit.open({file!r}).search({text!r}{options})"
        case ["timeline", file]:
            return f"snapkit.timeline({sources if file == FILES else repr(file)})"
        case ["timeline", file, "--kind", kind] if file != FILES:
            return f"events = snapkit.timeline({file!r})\nevents[events.Kind.str.startswith({kind!r})]"
        case ["who", file, "--did"]:
            return f"snapkit.who_did({file!r})"
        case ["who", file, "--can", capability]:
            return f"snapkit.who_could({file!r}, {capability!r})"
        case ["who", file, "--can", capability, "--path", path] if len(key) == 2:
            return f"snapkit.who_could({file!r}, {capability!r}, {key[0]!r}, {path!r})"
        case ["who", file, "--policy" | "--role" | "--token" as kind, name]:
            return f"snapkit.rights(snapkit.open({file!r}), {kind.removeprefix('--')!r}, {name!r})"
    return ""
