"""Checks the JSON of a live object against the schema. A recovery keeps it as a dict, for its unknown fields."""

from __future__ import annotations

from snapkit._internal.schema.types import ANY, BY_TABLE, Type, fields
from snapkit.client.client import Client
from snapkit.client.typed_reads import incomplete_response, wrong_type
from snapkit.restore.objects.api_objects import Object

#: The fields that a recovery sends back, or compares as numbers -> their types. Other scalars are only displayed.
_SCALARS = {"ID": str, "AccessorID": str, "Name": str, "Version": int, "ModifyIndex": int, "JobModifyIndex": int}
#: A table -> the field by which the object is written again.
_IDS = {"acl_roles": "ID", "acl_binding_rules": "ID", "acl_tokens": "AccessorID"}


def checked_object(client: Client, path: str, table: str, value: object) -> Object:
    """Return a response as an object of a table. Unknown fields and null values are accepted.

    Raises:
        ClusterError: The value or a known field has another type, or the object lacks the ID that a write needs.
    """
    if not isinstance(value, dict):
        raise wrong_type(client, path, "Expected an object")
    if place := _find_type_mismatch(value, BY_TABLE[table].type, "$") or _mismatched_item(table, value):
        raise wrong_type(client, path, f"Unexpected type at '{place}'")
    if table in _IDS and not value.get(_IDS[table]):
        raise incomplete_response(client, path, f"the {_IDS[table]}")
    return value


def _find_type_mismatch(value: object, type_: Type, place: str) -> str:
    """Return the place of the first value whose type is not that of the schema, or "" if there is none."""
    if value is None or type_.kind == "any":
        return ""
    if not type_.nested:
        return place if isinstance(value, dict | list) else ""
    element = type_.element or ANY
    if type_.kind == "list" and isinstance(value, list):
        parts = [(item, element, f"{place}[{position}]") for position, item in enumerate(value)]
    elif type_.kind == "map" and isinstance(value, dict):
        parts = [(item, element, f"{place}[...]") for item in value.values()]  # A key can be secret.
    elif type_.kind == "struct" and isinstance(value, dict):
        parts = []
        for field in fields(type_.struct).values():
            item = value.get(field.json)
            if item is not None and not isinstance(item, _SCALARS.get(field.name, object)):
                return f"{place}.{field.json}"
            parts.append((item, field.type, f"{place}.{field.json}"))
    else:
        return place
    return next(filter(None, (_find_type_mismatch(*part) for part in parts)), "")


def _mismatched_item(table: str, value: Object) -> str:
    """Check the items of a variable. The schema lacks them, because a snapshot has them encrypted."""
    items = value.get("Items") if table == "variables" else None
    if items is None:
        return ""
    is_text = isinstance(items, dict) and all(isinstance(item, str | None) for item in items.values())
    return "" if is_text else "$.Items"
