"""Says where to find a column or an attribute that a user has guessed. Each call in a hint works as it is written."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator, Sequence
from functools import cache

from snapkit._internal.display.similar_names import longer_names, same_names, shorter_names
from snapkit._internal.remedies import remedy
from snapkit._internal.schema.types import BY_TABLE, Type, fields, table_name
from snapkit.errors import DID_YOU_MEAN, did_you_mean
from snapkit.snapshot.flat_tables import FLAT_TABLES, KEY_COLUMNS

MAX_DEPTH = 3  # levels of a record in which a field is searched
_AUTHOR = re.compile(r"(?:ed_?by|user|author|submitter|owner|who)$", re.IGNORECASE)
#: The functions of the package that need nothing but a snapshot.
_FUNCTIONS = ("browse", "cluster_overview", "failures", "health", "permissions", "placements", "sizes", "who_did")
#: The tables whose other facts are the keys of a map, which the schema does not list.
_MAPS = {"nodes": ("Attributes", "A node's version, OS and hardware are among its attributes")}


@cache
def flat_columns(table: str) -> tuple[str, ...]:
    """Return the columns that a flat table has by default."""
    return tuple(FLAT_TABLES[table].frame(lambda _: (), None).columns)


def attribute_hint(name: str, tables: Sequence[str], members: Sequence[str], of_meta: Collection[str]) -> str:
    """Return the advice for a name that is neither a table nor a member of a snapshot."""
    if name in of_meta:
        return f"Use snap.meta.{name}."
    if (table := table_name(name)) in BY_TABLE:
        return f'{DID_YOU_MEAN} {table}? For one object, use snap.get("{table}", KEY).'
    if name in _FUNCTIONS:
        return f"Use snapkit.{name}(snap)."
    if similar := longer_names(name, tables) or shorter_names(name, tables):
        return f"{DID_YOU_MEAN} {', '.join(similar)}?"
    overview = "snap.tables lists the tables, snap.meta has the time and the release, and help(snapkit) the functions."
    return f"{did_you_mean(name, [*tables, *members])} {overview}".strip()


def column_hint(table: str, name: str, loaded: Collection[str] = ()) -> str:
    """Return where to find a column that a frame of a table lacks. `loaded` has the columns of the frame."""
    if table == "variables" and re.match(r"(?i)(items?|values?)\b", name):
        return f"The items of variables are encrypted. {remedy('variable_items')}"
    if same_names(name, KEY_COLUMNS.get(table, ())[-1:]):
        if "ID" in loaded:
            return f"{DID_YOU_MEAN} ID?"
        return f"In the table {table}, that is ID, the index. Call reset_index() to make it a column."
    own = _fields_of(table)
    top, dot, rest = name.partition(".")
    if same := same_names(top, own):
        if same[0] in loaded and not dot:
            return f"{DID_YOU_MEAN} {same[0]}?"
        path = same[0] + dot + rest
        hint = f"{path} is loaded only on request: {_load_call(table, [path])}."
        similar = [each for each in longer_names(name, loaded) if each != path]
        return f"{hint} This frame has {', '.join(similar)}." if similar else hint
    hints = []
    if similar := longer_names(name, loaded):
        hints.append(f"{DID_YOU_MEAN} {', '.join(similar)}?")
    elif similar := longer_names(name, own):
        hints.append(_table_hint(table, similar))
    if _AUTHOR.search(name) and _source_of(table) in ("jobs", "job_versions", "job_submissions", "nodes"):
        hints.append(f"For the token behind each job version and each drain, use {remedy('who_did')}.")
    hints.append(_hint_in_tables(_related_tables(table), name, is_exact=True))
    return " ".join(filter(None, hints)) or _distant_hint(table, name)


def _distant_hint(table: str, name: str) -> str:
    """Return the hint for a name that neither a table nor its related tables have."""
    if hint := _hint_in_tables(_related_tables(table), name, is_exact=False):
        return hint
    path = next(_paths_to(name, BY_TABLE[table].type), "") if table in BY_TABLE else ""
    elsewhere = _hint_in_tables(["nodes", "jobs", "allocs", *FLAT_TABLES, *BY_TABLE], name, is_exact=True)
    if path:
        return f"{_table_hint(table, [path])} {elsewhere}".strip()
    own = _fields_of(table)
    if not elsewhere and (question := did_you_mean(name, own)):
        return question
    shorter = shorter_names(name, own)
    hints = [elsewhere or (_table_hint(table, shorter) if shorter else "")]
    if _source_of(table) in _MAPS:
        field, text = _MAPS[_source_of(table)]
        hints.insert(0, f"{text}: {_load_call(table, [field])}.")
    return " ".join(filter(None, hints)) or f"To list the columns, use {remedy('list_columns', table=table)}."


def _hint_in_tables(tables: Sequence[str], name: str, *, is_exact: bool) -> str:
    """Return the hint for the first table that has a name. The default columns of flat tables come first."""
    for columns_of in (_usual_fields_of, _fields_of):
        for table in tables:
            if found := (same_names if is_exact else longer_names)(name, columns_of(table)):
                return _table_hint(table, found)
    return ""


def _table_hint(table: str, columns: Sequence[str]) -> str:
    return f"The table {table} has {', '.join(columns)}: {_load_call(table, columns)}."


def _load_call(table: str, columns: Sequence[str]) -> str:
    if table in FLAT_TABLES:  # It has no index, so its rows need their key.
        names = [name for name in ("Task", "Name") if name in flat_columns(table)]
        columns = list(dict.fromkeys([*KEY_COLUMNS[_source_of(table)], *names, *columns]))
    return remedy("load_columns", table=table, list=json.dumps(columns), names=",".join(columns))


def _source_of(table: str) -> str:
    return FLAT_TABLES[table].sources[0] if table in FLAT_TABLES else table


def _related_tables(table: str) -> list[str]:
    """Return the other tables about the same objects. Those with one row for each object come first."""
    source = _source_of(table)
    related = [name for name in (source, *FLAT_TABLES) if name != table and _source_of(name) == source]
    return sorted(related, key=lambda name: name != source and not name.endswith("_resources"))


def _usual_fields_of(table: str) -> list[str]:
    if table in FLAT_TABLES:
        return list(flat_columns(table))
    # A field that only old releases have would be empty.
    known = fields(BY_TABLE[table].struct) if table in BY_TABLE else {}
    return [name for name, field in known.items() if not field.last]


def _fields_of(table: str) -> list[str]:
    of_item = FLAT_TABLES[table].fields_of_item if table in FLAT_TABLES else []
    return list(dict.fromkeys([*_usual_fields_of(table), *of_item]))


def _paths_to(name: str, record: Type) -> Iterator[str]:
    """Yield the paths of the nested fields with a name, the shortest first."""
    level = [("", record)]
    for _ in range(MAX_DEPTH):
        below = []
        for prefix, type_ in level:
            struct = (type_.element or type_).struct
            known = {key: field for key, field in fields(struct).items() if not field.last} if struct else {}
            yield from (prefix + key for key in same_names(name, known))
            below += [(f"{prefix}{key}.", field.type) for key, field in known.items()]
        level = below
