"""The predicates that make up a filter, such as `Status == "failed"` or `any TaskGroups as group { … }`.

A predicate receives the object in a `Scope`, finds the value that a `Selector` names, and compares it like Nomad.
Source: hashicorp/go-bexpr 0.1.16, evaluate.go; mitchellh/pointerstructure, get.go.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from functools import lru_cache
from typing import Any, NamedTuple

from snapkit._internal.opaque import hides_fields
from snapkit._internal.schema.types import ANY, Type, fields
from snapkit.emulator.go import parse_bool, parse_float, parse_integer, quote, zero_value
from snapkit.errors import SnapshotError

MAX_ELEMENTS = 2_000_000  # elements that `any` and `all` test in one request; nested ones multiply


class FilterError(SnapshotError):
    """A filter expression is not valid, or does not apply to the objects. `message` is that of a real server."""


# -- values

#: Go's reflect.Kind for the types of Python and of the schema.
_PYTHON_KINDS = {bool: "bool", int: "int64", float: "float64", str: "string", list: "slice", dict: "map"}
_SCHEMA_KINDS = {"list": "slice", "bytes": "slice", "time": "struct", "duration": "int64"}


@hides_fields
class Value(NamedTuple):
    """A value and its type, because Nomad compares each type in its own way."""

    value: Any
    type: Type
    path: tuple[str, ...] = ()  # its path in the object, such as `("TaskGroups", "0")`. Empty for the object itself
    is_key: bool = False  # whether it is the key or index of an element, which `any` and `all` can bind to a name

    @property
    def kind(self) -> str:
        """The name of the type in Go's reflection, such as `int64`, `slice` or `struct`. For a pointer, its target's.

        It is `invalid` for a pointer that is nil. Lists and maps have their type even then.
        """
        if self.value is None and self.type.kind not in ("list", "map", "bytes"):
            return "invalid"
        if self.type.kind == "any":
            return _PYTHON_KINDS.get(type(self.value), "struct")
        return _SCHEMA_KINDS.get(self.type.kind, self.type.kind)

    def part(self, name: str) -> Value:
        """Return the field, entry or item with this name. A LookupError has Nomad's reason."""
        path = (*self.path, name)
        content: Any = self.value or ()
        element = self.type.element or ANY
        match self.kind:
            case "struct":
                return Value(*_field_and_type(self.value, self.type.struct, name), path)
            case "map" if name in content:
                return Value(content[name], element, path)
            case "map":
                raise LookupError(f"couldn't find key {quote(name)}")
            case _:  # a list
                return Value(content[_parse_list_index(name, len(content))], element, path)


#: In Go, a variable consists of two structs. A filter has to name them, as in `VariableMetadata.Path`.
_PARTS_OF_VARIABLE = ("VariableMetadata", "VariableData")


def _field_and_type(value: Mapping[str, Any], struct: str, name: str) -> tuple[Any, Type]:
    """Return a field and its type."""
    missing = LookupError(f'couldn\'t find key: struct field with name "{name}"')
    if struct == "VariableEncrypted":
        if name not in _PARTS_OF_VARIABLE:
            raise missing
        return value, Type("struct", struct=name)
    field = fields("VariableEncrypted" if struct in _PARTS_OF_VARIABLE else struct).get(name)
    if field is None or field.last or field.json is None:  # it exists only in older releases, or not in the API
        raise missing
    content = value.get(field.json)
    if content is None and not field.nilable:  # Nomad's JSON omits some empty fields
        content = zero_value(field.type)
    return content, field.type


def _parse_list_index(text: str, length: int) -> int:
    """Parse a position in a list of this length."""
    try:
        number = parse_integer(text)
    except ValueError:
        raise LookupError(f"couldn't convert value {quote(text)} to type int") from None
    if not 0 <= number < length:
        raise LookupError(f"index {number} is out of range (length = {length})")
    return number


class Scope(NamedTuple):
    """The object that a predicate evaluates, and the variables of the filter."""

    item: Value
    names: Mapping[str, Value]  # the variables that `any` and `all` bind
    elements: Iterator[int]  # counts the elements that `any` and `all` test


Predicate = Callable[[Scope], bool]


class Selector(NamedTuple):
    """The name of a value, such as `Meta["owner"]` or, as a JSON pointer, `"/Meta/owner"`."""

    path: tuple[str, ...]
    text: str  # for errors, and for `Status == running`, where `running` is a string

    def find(self, scope: Scope) -> Value | None:
        """Return the value; None if a map has no such key."""
        value, parts = scope.item, self.path
        if parts and parts[0] in scope.names:  # such as `group` in `group.Meta.owner`
            value, parts = scope.names[parts[0]], parts[1:]
        if value.is_key and parts:
            kind = value.kind.removesuffix("64")
            raise FilterError(f"/{self.path[0]} references a {kind} so /{'/'.join(self.path)} is invalid")
        pointer = "".join(f"/{part.replace('~', '~0').replace('/', '~1')}" for part in (*value.path, *parts))
        problem = f"error finding value in datum: {pointer}"
        for number, part in enumerate(parts, 1):
            depth = len(value.path)
            if value.kind not in ("struct", "map", "slice"):
                raise FilterError(f"{problem}: at part {depth}, invalid value kind: {value.kind}")
            is_in_map = value.kind == "map" and depth > 0
            if is_in_map and number == len(parts) and part not in (value.value or ()):
                return None  # only the last part may be missing, and only in a map
            try:
                value = value.part(part)
            except LookupError as error:
                raise FilterError(f"{problem} at part {depth}: {error.args[0]}") from None
        return value


# -- comparisons


def comparison(selector: Selector, operator: str, text: str = "") -> Predicate:
    """Return the predicate for an operator, such as `==` or `not in`. Some operators have no operand `text`."""
    words = operator.replace("!=", "not ==").split()
    is_negated = "not" in words
    plain_operator = " ".join(word for word in words if word != "not")

    def test(scope: Scope) -> bool:
        value = selector.find(scope)
        if value is None:
            return (plain_operator in ("is empty", "is nil")) != is_negated
        return _compare(plain_operator, selector, value, text) != is_negated

    return test


_PRIMITIVE = re.compile("bool|string|u?int(8|16|32|64)?|float(32|64)")


def _compare(operator: str, selector: Selector, value: Value, text: str) -> bool:
    def require(operation: str, *kinds: str) -> None:
        if value.kind not in kinds:
            name = quote(selector.text)
            raise FilterError(f"cannot perform {operation} operations on type {value.kind} for selector: {name}")

    match operator:
        case "==":
            if not _PRIMITIVE.fullmatch(value.kind):
                raise FilterError("unable to find suitable primitive comparison function for matching")
            return bool(value.value == _convert(text, value.kind))
        case "matches":
            if value.kind != "string":
                raise FilterError(f"value of type {value.kind} is not convertible to []byte")
            return _regular_expression(text).search(value.value.encode("utf-8", "replace")) is not None
        case "is empty":
            require("is-empty", "map", "slice", "string")
            return not value.value
        case "is nil":
            require("is-nil", "map", "slice", "struct", "invalid")
            return value.value is None
        case _:  # `in` and `contains`
            _convert(text, value.kind)  # Nomad converts the operand first, so this error takes precedence
            require("in/contains", "map", "slice", "string")
            if value.kind == "slice":
                return _list_contains(value, text)
            return text in (value.value or ())


def _list_contains(value: Value, text: str) -> bool:
    element = value.type.element or ANY
    items = [Value(item, element) for item in value.value or ()]
    of_structs = element.nested and element is not ANY
    if of_structs or any(not _PRIMITIVE.fullmatch(item.kind) for item in items):
        raise FilterError('unable to find suitable primitive comparison function for "in" comparison')
    return any(item.value == _convert(text, item.kind) for item in items)


def _convert(text: str, kind: str) -> Any:
    try:
        if kind == "bool":
            return parse_bool(text)
        if kind.startswith(("int", "uint")):
            return parse_integer(text, kind)
        if kind.startswith("float"):
            return parse_float(text)
    except ValueError as error:
        raise FilterError(f"error getting match value in expression: {error}") from None
    return text


@lru_cache
def _regular_expression(text: str) -> Any:
    """Compile a regular expression with RE2, which has Go's syntax and always matches in linear time."""
    import re2

    options = re2.Options()
    options.log_errors = False
    try:
        return re2.compile(text.encode("utf-8", "replace"), options)
    except re2.error as error:
        reason, _, where = error.args[0].decode("utf-8", "replace").partition(": ")
        reason = reason.replace("invalid perl operator", "invalid or unsupported Perl syntax")
        message = f"failed to compile regular expression {quote(text)}: error parsing regexp: {reason}: `{where}`"
        raise FilterError(message) from None


# -- combinations


def negate(test: Predicate) -> Predicate:
    return lambda scope: not test(scope)


def all_of(*tests: Predicate) -> Predicate:
    return lambda scope: all(test(scope) for test in tests)


def any_of(*tests: Predicate) -> Predicate:
    return lambda scope: any(test(scope) for test in tests)


def any_element(selector: Selector, names: tuple[str, ...], inner: Predicate) -> Predicate:
    """Return the predicate for `any X as y { … }` or `any X as i, y { … }`."""
    return lambda scope: any(inner(each) for each in _element_scopes(selector, names, scope))


def every_element(selector: Selector, names: tuple[str, ...], inner: Predicate) -> Predicate:
    """Return the predicate for `all X as y { … }` or `all X as i, y { … }`."""
    return lambda scope: all(inner(each) for each in _element_scopes(selector, names, scope))


def _element_scopes(selector: Selector, names: tuple[str, ...], scope: Scope) -> Iterator[Scope]:
    """Yield a scope for each element of a list or map, with the names bound.

    Two names bind the index or key, and the element. A single name binds the element of a list, or the key of a map.
    """
    collection = selector.find(scope)
    if collection is None:
        return
    if collection.kind not in ("slice", "map"):
        raise FilterError(f"{selector.text} is not a list or a map")
    keys, key_type = collection.value or (), Type("string")
    if collection.kind == "slice":
        keys, key_type = range(len(keys)), Type("int64")
    for key in keys:
        if next(scope.elements) > MAX_ELEMENTS:
            raise FilterError(f"the filter evaluates more than {MAX_ELEMENTS:,} elements")
        bindings = [Value(key, key_type, is_key=True), collection.part(str(key))]
        if len(names) == 1 and collection.kind == "slice":
            bindings.reverse()
        yield scope._replace(names={**scope.names, **dict(zip(names, bindings, strict=False))})
