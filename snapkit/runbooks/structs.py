"""Reads records as the structs of the model, and refuses a response that lacks what a decision needs."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, TypeVar

import msgspec

from snapkit._internal.model.decoding import read
from snapkit._internal.model.json_values import WrongTypeError, from_api
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ServerError
from snapkit.client.transfer import PROXY_ADVICE
from snapkit.errors import RecordError
from snapkit.snapshot import Snapshot

T = TypeVar("T", bound=msgspec.Struct)


def record_as(table: str, fields: Mapping[str, Any], kind: type[T]) -> T:
    """Return the JSON of a record as a struct.

    The packed record would not do: Nomad stores invalid UTF-8 and nil in lists, so an intruder could stop a runbook.
    """
    try:
        return from_api(fields, kind)
    except WrongTypeError as error:
        raise RecordError(f"A record can't be decoded ({error}).", f"{table} records") from error


def records_as(state: Snapshot, table: str, kind: type[T]) -> list[T]:
    """Return the records of a table as structs, with their secrets."""
    with suppress(RecordError):  # This is faster, but stricter.
        return read(state, table, kind)
    subset = dict.fromkeys(kind.__struct_fields__)
    return [record_as(table, fields, kind) for fields in state.objects(table, subset, reveal=True)]


def incomplete_response(client: Client, path: str, missing: str) -> ServerError:
    """Return the error for a response that lacks something, such as `the ID of a binding rule`."""
    return ServerError(f"The server's response for {path} lacks {missing}.", client.address, PROXY_ADVICE, 200)
