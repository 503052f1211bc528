"""`differences()` compares two records: each change has its path, and together they turn one record into the other."""

from __future__ import annotations

import copy
import json
import random
import re
from collections.abc import Iterator
from typing import Any

import msgpack
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import snapkit
from snapkit._internal.schema.codec import pack, unpack
from snapkit._internal.schema.types import ANY, LIST_NAMES, TYPES, Type, fields
from snapkit.analysis.records.field_diff import FieldChange, certainly_equal, differences
from snapkit.errors import RecordError
from tests.conftest import ARCHIVES, path_of

JOB = Type("struct", struct="Job")
STEP = re.compile(r'(?:^|\.)([A-Za-z_][\w-]*)|\[("(?:[^"\\]|\\.)*")\]|\[(\d+)\]')


def diff(before: Any, after: Any, kind: Type = JOB) -> list[tuple[str, str, Any, Any]]:
    return [plain(change) for change in differences(pack(before), pack(after), kind)]


def plain(change: FieldChange) -> tuple[str, str, Any, Any]:
    before, after = (None if packed is None else unpack(packed) for packed in (change.before, change.after))
    return change.path, change.change, before, after


def applied(record: Any, changes: list[FieldChange], kind: Type) -> Any:
    """Apply changes to the earlier record. Paths name list items by name or position."""
    record = copy.deepcopy(record)
    order = {"removed": 0, "added": 1, "changed": 2, "moved": 3}
    removed = sorted((c for c in changes if c.change == "removed"), key=lambda c: _position(c.path), reverse=True)
    rest = sorted((c for c in changes if c.change != "removed"), key=lambda c: (order[c.change], _position(c.path)))
    for change in [*removed, *rest]:
        steps = [
            word.encode() if word else json.loads(name).encode() if name else int(position)
            for word, name, position in STEP.findall(change.path)
        ]
        assert "".join(match[0] for match in STEP.finditer(change.path)) == change.path
        if not steps:
            return unpack(change.after or b"\xc0")
        holder, kind_of = record, kind
        for step in steps[:-1]:
            holder, kind_of = _into(holder, kind_of, step)
        _set(holder, kind_of, steps[-1], change)
    return record


def _position(path: str) -> int:
    match = re.search(r"\[(\d+)\]$", path)
    return int(match[1]) if match else -1


def _into(holder: Any, kind: Type, step: Any) -> tuple[Any, Type]:
    if isinstance(holder, dict):
        field = fields(kind.struct).get(step.decode())
        return holder[step], field.type if field else kind.element or ANY
    return holder[_place(holder, kind, step)], kind.element or ANY


def _place(holder: list[Any], kind: Type, step: Any) -> int:
    if isinstance(step, int):
        return step
    name = LIST_NAMES[(kind.element or ANY).struct].encode()
    return next(i for i, item in enumerate(holder) if item[name] == step)


def _set(holder: Any, kind: Type, step: Any, change: FieldChange) -> None:
    value = unpack(change.after or b"\xc0")
    if change.change == "moved":
        field = fields(kind.struct).get(step.decode()) if isinstance(step, bytes) else None
        listed = field.type if field else kind
        name = LIST_NAMES[(listed.element or ANY).struct].encode()
        holder[step].sort(key=lambda item: value.index(item[name]))
    elif isinstance(holder, dict):
        if change.change == "removed":
            del holder[step]
        else:
            holder[step] = value
    elif change.change == "removed":
        del holder[_place(holder, kind, step)]
    elif change.change == "added":
        holder.insert(step if isinstance(step, int) else len(holder), value)
    else:
        holder[_place(holder, kind, step)] = value


def without_nil(value: Any, kind: Type) -> Any:
    """Remove the fields of a struct that are nil, because nil means the same as a missing field."""
    if isinstance(value, dict):
        known = fields(kind.struct)
        items = ((k, v, known.get(k.decode() if isinstance(k, bytes) else str(k))) for k, v in value.items())
        return {
            k: without_nil(v, field.type if field else kind.element or ANY)
            for k, v, field in items
            if field is None or v is not None
        }
    return [without_nil(item, kind.element or ANY) for item in value] if isinstance(value, list) else value


def mirrored(changes: list[tuple[str, str, Any, Any]]) -> list[tuple[str, str, Any, Any]]:
    other = {"added": "removed", "removed": "added"}
    return sorted(((p, other.get(c, c), after, before) for p, c, before, after in changes), key=repr)


# -- paths and values


def test_equal_records_have_no_differences() -> None:
    assert diff({"ID": "a"}, {"ID": "a"}) == []
    assert diff({"Meta": {"a": "1", "b": "2"}, "ID": "a"}, {"ID": "a", "Meta": {"b": "2", "a": "1"}}) == []


def test_the_same_number_in_another_encoding_is_no_difference() -> None:
    short, long = b"\x81\xa8Priority\x32", b"\x81\xa8Priority\xcf" + (50).to_bytes(8, "big")
    assert list(differences(short, long, JOB)) == []


def test_a_bool_differs_from_a_number() -> None:
    assert diff({"Stop": True}, {"Stop": 1}) == [("Stop", "changed", True, 1)]
    assert diff({"Meta": {"a": 1}}, {"Meta": {"a": 1.0}}) == [("Meta.a", "changed", 1, 1.0)]


def test_nil_equals_a_missing_field_but_not_a_missing_map_entry() -> None:
    assert diff({"ID": "a"}, {"ID": "a", "Payload": None}) == []
    assert diff({"Meta": {}}, {"Meta": {"a": None}}) == [("Meta.a", "added", None, None)]
    assert diff({"Stop": None}, {"Stop": False}) == [("Stop", "changed", None, False)]


def test_list_items_are_matched_by_name() -> None:
    before = {"TaskGroups": [{"Name": "a", "Count": 1}, {"Name": "b", "Count": 1}]}
    after = {"TaskGroups": [{"Name": "c", "Count": 1}, {"Name": "a", "Count": 2}]}
    assert diff(before, after) == [
        ('TaskGroups["a"].Count', "changed", 1, 2),
        ('TaskGroups["b"]', "removed", {b"Name": b"b", b"Count": 1}, None),
        ('TaskGroups["c"]', "added", None, {b"Name": b"c", b"Count": 1}),
        ("TaskGroups", "moved", [b"a", b"b"], [b"c", b"a"]),
    ]


def test_items_with_the_same_name_are_matched_by_position() -> None:
    before = {"TaskGroups": [{"Name": "a", "Count": 1}, {"Name": "a", "Count": 2}]}
    after = {"TaskGroups": [{"Name": "a", "Count": 1}, {"Name": "a", "Count": 3}]}
    assert diff(before, after) == [("TaskGroups[1].Count", "changed", 2, 3)]


def test_items_without_names_are_matched_by_position() -> None:
    assert diff({"Datacenters": ["a", "b"]}, {"Datacenters": ["a", "c"]}) == [
        ("Datacenters[1]", "changed", b"b", b"c"),
    ]
    assert diff({"Datacenters": ["a", "b"]}, {"Datacenters": ["b", "c"]}) == [
        ("Datacenters[0]", "removed", b"a", None),
        ("Datacenters[1]", "added", None, b"c"),
    ]


def test_special_characters_in_keys_are_quoted() -> None:
    before, after = {"Meta": {"a.b": "1", 'c"]': "1"}}, {"Meta": {"a.b": "2", 'c"]': "2"}}
    assert [path for path, *_ in diff(before, after)] == ['Meta["a.b"]', 'Meta["c\\"]"]']


def test_secret_fields_are_marked() -> None:
    task = {"Name": "t", "Env": {"POOL": "a"}, "User": "u"}
    before = {"TaskGroups": [{"Name": "g", "Tasks": [task]}]}
    after = {"TaskGroups": [{"Name": "g", "Tasks": [task | {"Env": {"POOL": "b"}, "User": "v"}]}]}
    found = {c.path: c.secret for c in differences(pack(before), pack(after), JOB)}
    assert found == {'TaskGroups["g"].Tasks["t"].Env.POOL': True, 'TaskGroups["g"].Tasks["t"].User': False}


def test_a_record_that_is_not_a_map_is_a_single_change() -> None:
    assert diff({"ID": "a"}, ["a"]) == [("", "changed", {b"ID": b"a"}, [b"a"])]


def test_records_nested_too_deep_are_an_error() -> None:
    def nested(depth: int, leaf: int) -> Any:
        return leaf if depth == 0 else {"a": nested(depth - 1, leaf)}

    assert len(list(differences(pack(nested(150, 1)), pack(nested(150, 2)), ANY))) == 1
    with pytest.raises(RecordError, match="nested more than 200 levels deep"):
        list(differences(pack(nested(250, 1)), pack(nested(250, 2)), ANY))


def test_long_lists_are_compared() -> None:
    before = {"Datacenters": [str(i) for i in range(3000)]}
    after = {"Datacenters": ["new", *before["Datacenters"][:-1]]}
    assert applied(unpack(pack(before)), list(differences(pack(before), pack(after), JOB)), JOB) == unpack(pack(after))


# -- changes to real records


def real_records() -> Iterator[tuple[Type, Any]]:
    for archive in ARCHIVES:
        with snapkit.open(path_of(archive)) as snapshot:
            for byte, packed in snapshot.raw():
                kind = next(kind for kind in TYPES if kind.byte == byte)
                if kind.key:
                    yield Type("struct", struct=kind.struct), unpack(packed)


RECORDS = list(real_records())


def leaves(value: Any, path: tuple[Any, ...] = ()) -> Iterator[tuple[Any, ...]]:
    if isinstance(value, dict) and value:
        for key, item in value.items():
            yield from leaves(item, (*path, key))
    elif isinstance(value, list) and value:
        for i, item in enumerate(value):
            yield from leaves(item, (*path, i))
    elif path:
        yield path


def named(path: tuple[Any, ...], record: Any, kind: Type) -> str:
    """Return the expected path of a value."""
    told = ""
    for step in path:
        if isinstance(step, int):
            field = LIST_NAMES.get((kind.element or ANY).struct, "").encode()
            names: list[Any] = [item.get(field) if isinstance(item, dict) else None for item in record]
            unique = field and all(isinstance(n, bytes) and n for n in names) and len(set(names)) == len(names)
            told += f"[{json.dumps(names[step].decode(), ensure_ascii=False)}]" if unique else f"[{step}]"
            kind = kind.element or ANY
        else:
            name = step.decode()
            word = re.fullmatch(r"[A-Za-z_][\w-]*", name, re.ASCII)
            told += (f".{name}" if told else name) if word else f"[{json.dumps(name, ensure_ascii=False)}]"
            known = fields(kind.struct).get(name)
            kind = known.type if known else kind.element or ANY
        record = record[step]
    return told


def changed(record: Any, path: tuple[Any, ...], chosen: random.Random) -> Any:
    """Return the record with one changed value."""
    record = copy.deepcopy(record)
    holder = record
    for step in path[:-1]:
        holder = holder[step]
    old = holder[path[-1]]
    others = [b"another", 7, True, None, 2.5, b"\xff"]
    holder[path[-1]] = chosen.choice([v for v in others if (type(v), v) != (type(old), old)])
    return record


def is_name(path: tuple[Any, ...], record: Any, kind: Type) -> bool:
    """Whether the value is the name of a list item. With another name, it would be another item."""
    for step in path[:-1]:
        known = fields(kind.struct).get(step.decode()) if isinstance(step, bytes) else None
        kind = known.type if known else kind.element or ANY
    return LIST_NAMES.get(kind.struct, "").encode() == path[-1]


@settings(max_examples=100)
@given(st.integers(0, len(RECORDS) - 1), st.randoms(use_true_random=False))
def test_a_single_change_is_reported_with_its_path(number: int, chosen: random.Random) -> None:
    kind, record = RECORDS[number]
    path = chosen.choice([p for p in leaves(record) if not is_name(p, record, kind)])
    after = changed(record, path, chosen)
    found = list(differences(pack(record), pack(after), kind))
    holder = record
    for step in path[:-1]:
        holder = holder[step]
    old = holder[path[-1]]
    assert [(c.path, c.change) for c in found] == [(named(path, record, kind), "changed")]
    assert unpack(found[0].before or b"\xc0") == old


@settings(max_examples=80)
@given(st.integers(0, len(RECORDS) - 1), st.randoms(use_true_random=False), st.integers(1, 5))
def test_applying_the_changes_gives_the_later_record(number: int, chosen: random.Random, count: int) -> None:
    kind, record = RECORDS[number]
    after = record
    for _ in range(count):
        paths = list(leaves(after))
        if not paths:
            break
        path = chosen.choice(paths)
        after = changed(after, path, chosen) if chosen.random() < 0.5 else _shuffled(after, path, chosen)
    found = list(differences(pack(record), pack(after), kind))
    assert without_nil(applied(record, found, kind), kind) == without_nil(after, kind)
    back = list(differences(pack(after), pack(record), kind))
    assert mirrored([plain(c) for c in found]) == sorted((plain(c) for c in back), key=repr)


def _shuffled(record: Any, path: tuple[Any, ...], chosen: random.Random) -> Any:
    """Remove or repeat an item, or reorder a list, somewhere on the way to a value."""
    record = copy.deepcopy(record)
    holders = []
    holder = record
    for step in path:
        holders.append((holder, step))
        holder = holder[step]
    holder, step = chosen.choice(holders)
    if isinstance(holder, list):
        match chosen.randrange(3):
            case 0:
                del holder[step]
            case 1:
                holder.insert(step, copy.deepcopy(holder[-1]))
            case 2:
                chosen.shuffle(holder)
    elif holder is not record:
        del holder[step]
    return record


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-5, 5) | st.sampled_from([b"a", b"b", b"\xff"]),
    lambda inner: (
        st.lists(inner, max_size=4) | st.dictionaries(st.sampled_from([b"a", b"b.c", b"d"]), inner, max_size=3)
    ),
    max_leaves=12,
)


@settings(max_examples=100)
@given(VALUES, VALUES)
def test_generated_values_are_compared(before: Any, after: Any) -> None:
    found = list(differences(pack(before), pack(after), ANY))
    assert applied(before, found, ANY) == after
    assert bool(found) == (pack_sorted(before) != pack_sorted(after))
    back = list(differences(pack(after), pack(before), ANY))
    assert mirrored([plain(c) for c in found]) == sorted((plain(c) for c in back), key=repr)


def pack_sorted(value: Any) -> bytes:
    def ordered(value: Any) -> Any:
        if isinstance(value, dict):
            return {k: ordered(value[k]) for k in sorted(value)}
        return [ordered(item) for item in value] if isinstance(value, list) else value

    packed: bytes = msgpack.packb(ordered(value), use_bin_type=False)
    return packed


ITEMS = st.lists(st.integers(0, 3), max_size=9)


@settings(max_examples=100)
@given(ITEMS, ITEMS)
def test_lists_with_repeated_items_give_the_same_changes_in_both_directions(
    before: list[int], after: list[int]
) -> None:
    found = [plain(c) for c in differences(pack(before), pack(after), ANY)]
    back = [plain(c) for c in differences(pack(after), pack(before), ANY)]
    assert mirrored(found) == sorted(back, key=repr)


def test_the_names_of_list_items_are_fields_of_the_schema() -> None:
    assert all(name in fields(struct) for struct, name in LIST_NAMES.items())


def test_only_the_order_of_map_keys_is_ignored() -> None:
    record = pack({"Groups": [{"a": False, "b": 0}, 1, 2]})
    assert certainly_equal(record, pack({"Groups": [{"b": 0, "a": False}, 1, 2]}))
    for groups in (
        [{"a": 0, "b": False}, 1, 2],
        [{"a": False, "c": 0}, 1, 2],
        [{"a": False, "b": 0}, 2, 1],
        [{"a": False, "b": 0}, 200],
        [["a", False, "b", 0], 1, 2],
    ):
        other = pack({"Groups": groups})
        assert len(other) == len(record)
        assert not certainly_equal(record, other)
