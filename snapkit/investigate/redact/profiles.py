"""Defines what each redaction profile does with each field. docs/redaction.md explains the profiles."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import cache
from typing import Literal, NamedTuple, TypeAlias

from snapkit._internal.schema.types import ANY, Field, RecordType, Type, fields

Profile: TypeAlias = Literal["share", "training", "strict"]

#: The actions for the text of a field:
#:
#: - `keep`: keep the text. Structs in the field follow their own rules.
#: - `secret`, `name`, `hash`: replace all text.
#: - `url`: replace what looks like a secret, such as a password in a URL.
#: - `free_text`: the same, and addresses.
#: - `attributes`, `constraints`, `constraint_keys`: replace only what names a single host, such as
#:   `${attr.unique.hostname} = web1`. It is in Node.Attributes, in lists of constraints, and in keys of maps.
#: - `encrypted`: leave it unchanged. `EncryptedRecordRedactor` replaces it.
FieldAction: TypeAlias = Literal[
    "keep", "secret", "name", "hash", "url", "free_text", "attributes", "constraints", "constraint_keys", "encrypted"
]

_ENCRYPTED_FIELDS = frozenset({"VariableEncrypted.Data", "RootKey.WrappedKeys"})
#: Structs that can name a single host.
_HOST_STRUCTS = {"Constraint", "Affinity", "Spread"}


class FieldRule(NamedTuple):
    """The action for one field."""

    name: str  # the field's name
    qualname: str  # `Struct.Field`
    type: Type  # the type in the schema
    action: FieldAction  # the action for the field's strings


#: The action of each profile for each sensitivity in the schema.
_ACTIONS: Mapping[Profile, Mapping[str, FieldAction]] = {
    "share": {"always": "secret", "may": "secret", "url": "url"},
    "training": {"always": "secret", "may": "secret", "url": "free_text", "identifies": "name"},
    "strict": {"always": "secret", "may": "secret"},
}


def _action_for(struct: str, field: Field, profile: Profile) -> FieldAction:
    qualname = f"{struct}.{field.name}"
    if qualname in _ENCRYPTED_FIELDS:
        return "encrypted"
    if field.name == "Hash" and field.type.kind == "bytes":
        return "hash"  # it may be the hash of a secret
    action = _ACTIONS[profile].get(field.sensitivity)
    if action is not None:
        return action
    if profile == "strict":
        return "name"
    if profile == "training":
        if qualname == "Node.Attributes":
            return "attributes"
        if qualname == "AllocMetric.ConstraintFiltered":
            return "constraint_keys"
        if (field.type.element or ANY).struct in _HOST_STRUCTS:
            return "constraints"
    if field.sensitivity == "free" or field.type.content == "address":
        return "url"
    return "keep"


@cache
def field_rules(struct: str, profile: Profile) -> Mapping[bytes, FieldRule]:
    """Return the rule for each field of a struct."""
    return {
        name.encode(): FieldRule(name, f"{struct}.{name}", field.type, _action_for(struct, field, profile))
        for name, field in fields(struct).items()
    }


def kept_fields(kind: RecordType, profile: Profile) -> dict[str, str]:
    """Return the text fields that a profile keeps in records of a type, with their sensitivity.

    `Task.Env (names)` means that the names in a map are kept, and its values are replaced.
    """
    kept: dict[str, str] = {}

    def is_kept(rule: FieldRule) -> bool:
        return rule.action not in ("secret", "name", "hash", "encrypted")

    # The structs in a replaced field have nothing that is kept.
    for struct, rule in _nested_rules(kind.struct, profile, is_kept):
        if rule.action == "secret" and profile != "strict" and _has_entry_names(rule.type):
            kept[f"{rule.qualname} (names)"] = "free"
        if is_kept(rule) and _has_text(rule.type):
            kept[rule.qualname] = fields(struct)[rule.name].sensitivity
    if kind.table == "variables" and profile != "strict":
        kept["VariableEncrypted.Data (names)"] = "free"
    return kept


def _has_entry_names(type_: Type) -> bool:
    """Whether a value can have maps, whose keys are names."""
    return type_.kind in ("map", "any") or (type_.element is not None and _has_entry_names(type_.element))


def _has_text(type_: Type) -> bool:
    if type_.kind == "map":
        return True  # its keys
    if type_.element:
        return _has_text(type_.element)
    return type_.kind in ("string", "bytes", "any")


def nested_action(outer: FieldAction, inner: FieldAction) -> FieldAction:
    """Return the action for a field inside a replaced struct: the outer action, unless the field itself is a secret."""
    if outer == "secret" or (outer == "name" and inner != "secret"):
        return outer
    return inner


def all_fields(struct: str) -> frozenset[str]:
    """Return the names of all fields of a struct and of its nested structs."""
    return frozenset(rule.name for _, rule in _nested_rules(struct))


def _nested_rules(
    struct: str, profile: Profile = "share", descend: Callable[[FieldRule], bool] = lambda rule: True
) -> Iterator[tuple[str, FieldRule]]:
    """Yield the rules for the fields of a struct and of its nested structs, each with the name of its struct.

    Each struct is visited once. The structs in a field are skipped if `descend` returns False for its rule.
    """
    pending, seen = [struct], {struct}
    while pending:
        struct = pending.pop()
        for rule in field_rules(struct, profile).values():
            yield struct, rule
            nested = struct_of(rule.type)
            if nested and nested not in seen and descend(rule):
                seen.add(nested)
                pending.append(nested)


def struct_of(type_: Type) -> str:
    """Return the struct in a field, directly or in lists and maps; "" if the field has no struct."""
    if type_.element is not None:
        return struct_of(type_.element)
    return type_.struct
