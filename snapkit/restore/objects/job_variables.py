"""Puts the HCL variables of a submitted job back into Nomad's order of precedence.

That order is: `NOMAD_VAR_` in the environment, each `-var-file`, and `-var`. The last value wins. A submission loses
it, because it has all files as one text, and the environment and `-var` as one map. Source: jobspec2/parse.go.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Literal, NamedTuple

from snapkit._internal.display.text import listed
from snapkit.restore.objects.hcl_text import as_expression, statements, without_comments
from snapkit.restore.objects.job_files import flags_as_hcl

Origin = Literal["env", "var-file", "var"]

_ASSIGNMENT = re.compile(r"\s*+([\w-]++)\s*+=(.*)", re.DOTALL)
_SCALAR = re.compile(r'"((?>[^"\\]|\\.)*+)"|([\w.-]+)')
_BOM = "\ufeff"


class VariableFile(NamedTuple):
    origin: Origin
    content: str  # HCL or JSON


class JobVariables(NamedTuple):
    files: list[VariableFile]  # a later one overrides an earlier one
    undecided: list[str]  # variables with two values, of which the job does not show which one it got

    @property
    def notes(self) -> list[str]:
        """What the user has to check."""
        if not self.undecided:
            return []
        names = listed(self.undecided, most=5)
        note = (
            f"Check the value of {names}. Nomad has one value from a variable file, and one from -var or NOMAD_VAR_. "
            "snapkit uses the second, which is right only if it came from -var."
        )
        return [note]

    def merged(self) -> str:
        """Return one variable file with the values that win."""
        return _as_file(_final_values([file.content for file in self.files]))


def job_variables(submission: Mapping[str, Any], job: Mapping[str, Any]) -> JobVariables:
    """Return the variables of a submission as files. `job` shows whether a value overrode that of a file."""
    joined = str(submission.get("Variables") or "")
    flags = _parse_variable_file(flags_as_hcl(submission))
    contents = _split_files(joined)
    if len(contents) > 1 and not joined.endswith("\n"):
        # Each file ends with a line break. Nomad 2.0.5 appends the lists and maps of the flags without one.
        joined, _, collections = joined.rpartition("\n\n")
        flags |= _parse_variable_file(collections)
        contents = _split_files(f"{joined}\n")
    in_files = _final_values(contents)
    source = without_comments(str(submission["Source"]))
    environment = {}
    undecided = []
    for name, value in list(flags.items()):
        if name not in in_files or _expression_scalars(value) == _expression_scalars(in_files[name]):
            continue
        used = _value_used(name, (value, in_files[name]), source, job)
        if used is None:
            undecided.append(name)
        elif used != value:
            environment[name] = flags.pop(name)
    files = [VariableFile("env", _as_file(environment))]
    files += [VariableFile("var-file", content) for content in contents]
    files.append(VariableFile("var", _as_file(flags)))
    return JobVariables([file for file in files if file.content], undecided)


def _split_files(joined: str) -> list[str]:
    """Split joined variable files where Nomad could not read them as one: at a repeated name, and around JSON."""
    files: list[list[str]] = [[]]
    names: set[str] = set()
    for text in statements(joined):
        statement = text.removeprefix(_BOM)
        if statement.lstrip().startswith("{"):
            files += [[statement.lstrip()], []]
            names.clear()
            continue
        assigned = _parse_variable_file(statement)
        if not names.isdisjoint(assigned):
            files.append([])
            names.clear()
        names.update(assigned)
        files[-1].append(statement)
    contents = ["".join(file) for file in files]
    return [content for content in contents if content.strip()]


def _parse_variable_file(content: str) -> dict[str, str]:
    """Return the HCL expression of each variable in a file."""
    if content.startswith("{"):
        try:
            return {name: as_expression(value) for name, value in json.loads(content).items() if name != "//"}
        except (ValueError, RecursionError):
            return {}
    assignments = map(_ASSIGNMENT.match, statements(without_comments(content)))
    return {assignment[1]: assignment[2].strip() for assignment in assignments if assignment}


def _final_values(contents: Sequence[str]) -> dict[str, str]:
    values: dict[str, str] = {}
    for content in contents:
        values |= _parse_variable_file(content)
    return values


def _as_file(values: Mapping[str, str]) -> str:
    return "".join(f"{name} = {value}\n" for name, value in values.items())


def _expression_scalars(expression: str) -> list[str]:
    """Return the strings, numbers and booleans in an expression, as text."""
    return [quoted or bare for quoted, bare in _SCALAR.findall(expression)]


def _value_used(name: str, values: Sequence[str], source: str, job: Mapping[str, Any]) -> str | None:
    """Return the only one of a variable's values that a job contains, or None."""
    reference = rf"var\.{name}(?![\w-])"
    attributes: list[str] = []
    for line in source.splitlines():
        if re.search(reference, line):
            attributes += map(_normalize_field_name, re.findall(r'(?<![\w-])([\w-]++)"?\s*+=', line))
    fields = list(_walk_scalars(job))
    # A short value such as 1 is in every job, so the fields that the variable is assigned to decide, if they are known.
    assigned = [text for field, text in fields if _normalize_field_name(field).startswith(tuple(attributes))]
    text = "\n".join(assigned or [text for _, text in fields])
    affixes = {("", ""), *re.findall(rf"(?<![\w.])([\w.]*+)\$\{{\s*{reference}\s*\}}([\w.]*)", source)}

    def has(scalar: str) -> bool:
        words = "|".join(re.escape(f"{prefix}{scalar}{suffix}") for prefix, suffix in affixes)
        return re.search(rf"(?<![\w.])(?:{words})(?![\w.])", text) is not None

    present = [value for value in values if all(map(has, _expression_scalars(value)))]
    if len(present) == 1 and any(_expression_scalars(present[0])):  # an empty value is in any text
        return present[0]
    return None


def _normalize_field_name(name: str) -> str:
    """Return the name of a field in a form that is alike for HCL and JSON: `node_pool` and `NodePool`."""
    return name.replace("_", "").lower()


def _walk_scalars(value: Any, name: str = "") -> Iterator[tuple[str, str]]:
    """Yield the name and the text of each scalar in a job. Strings are escaped as in an expression."""
    if isinstance(value, Mapping):
        for key, item in value.items():
            yield from _walk_scalars(item, key)
    elif isinstance(value, list):
        for item in value:
            yield from _walk_scalars(item, name)
    elif value is not None:
        yield name, as_expression(value)
