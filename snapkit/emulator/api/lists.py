"""Filters, sorts and paginates the lists of the API. All of this happens on rows, before objects are decoded."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import dropwhile, islice, tee
from operator import itemgetter
from typing import Any, NamedTuple

from snapkit.emulator.api.core import LOOKUP_FAILED, Api, ApiError, Request, Response, Stub, authorize, check_uuid
from snapkit.emulator.api.table import Row, Table
from snapkit.emulator.filters import FilterError, Matcher

#: The tables that Nomad lists by CreateIndex, and not by ID.
_SORTED_BY_CREATION = ("acl_tokens", "allocs", "deployments", "evals")


@dataclass(frozen=True, slots=True)
class Selection:
    """The rows of a table that belong in a list."""

    table: str
    values: Mapping[str, str] = field(default_factory=dict)  # required values of indexed fields
    predicate: Callable[[Row], bool] = lambda _: True  # any other condition, such as the caller's permissions

    def where(self, **values: str) -> Selection:
        """Require more values. Empty ones are ignored, like empty query parameters."""
        return replace(self, values={**self.values, **{name: value for name, value in values.items() if value}})

    def in_namespace(self, namespace: str) -> Selection:
        """Require a namespace, unless it is the wildcard `*`."""
        return self if namespace == "*" else self.where(Namespace=namespace)


def namespace_filter(request: Request, capability: str) -> Callable[[str], bool]:
    """Return a predicate for the requested namespaces in which the caller has the capability."""
    requested, acl = request.namespace, request.acl
    authorize(requested == "*" or acl.allow_namespace(requested, capability))
    return cache(lambda name: requested in ("*", name) and acl.allow_namespace(name, capability))


def in_namespaces(request: Request, capability: str, table: str) -> Selection:
    """Select the rows in the requested namespaces in which the caller has the capability."""
    is_allowed = namespace_filter(request, capability)
    selection = Selection(table, predicate=lambda row: is_allowed(row.get("Namespace") or "default"))
    return selection.in_namespace(request.namespace)


def full_list(
    api: Api,
    request: Request,
    table: str,
    rows: Iterable[Row],
    order: Sequence[str] = (),
    *,
    fields: Iterable[str] = (),
    stub: Stub = dict,
) -> Response:
    """Return a list without pagination, sorted by `order`. Its last field must begin with the request's `prefix`."""
    source = api.table(table)
    order = order or source.kind.key
    prefix = request.query.get("prefix", "")
    matches = [row for row in rows if str(row[order[-1]]).startswith(prefix)]
    matches.sort(key=itemgetter(*order))
    return Response([stub(item) for item in source.decode(matches, fields)], api.index(table))


class Page(NamedTuple):
    rows: list[Row]
    next_row: Row | None  # the first row of the next page; None on the last page
    next_token: str  # identifies that row in the request for the next page


def paginate(
    api: Api,
    request: Request,
    selection: Selection,
    order: tuple[str, ...] = (),
    *,
    fields: Iterable[str] = (),
    stub: Stub = dict,
    reversible: bool = True,
    by_prefix: bool = True,
) -> Response:
    """Return the objects of `select_page()`. `fields` are those that `stub` needs; by default all."""
    page = select_page(api, request, selection, order, reversible=reversible, by_prefix=by_prefix)
    index = api.index(selection.table)
    if selection.table == "jobs":
        index = api.index("jobs", "job_summaries")  # a stub contains the summary
    items = api.table(selection.table).decode(page.rows, fields)
    return Response([stub(item) for item in items], index, page.next_token)


def select_page(
    api: Api,
    request: Request,
    selection: Selection,
    order: tuple[str, ...] = (),
    *,
    reversible: bool = True,
    by_prefix: bool = True,
) -> Page:
    """Return one page of rows, according to `prefix`, `filter`, `reverse`, `per_page` and `next_token`.

    The rows are sorted by the fields in `order`, and `prefix` applies to the last of them. As in Nomad, some lists
    ignore `reverse` or `prefix`.
    """
    table = api.table(selection.table)
    order = order or table.kind.key
    prefix = request.query.get("prefix", "") if by_prefix else ""
    if prefix:  # Nomad looks it up in its index of IDs, which is sorted by ID
        if selection.table in LOOKUP_FAILED:
            check_uuid(prefix, LOOKUP_FAILED[selection.table][1], is_prefix=True)
    elif selection.table in _SORTED_BY_CREATION:
        order = ("CreateIndex", *order)
    reverse = reversible and request.query.get("reverse") == "true"
    rows = table.sorted_by(order, selection.values, prefix=prefix, reverse=reverse)
    size = int(request.query.get("per_page") or 0)
    return take_page(request, table, rows, selection.predicate, order, size, reverse=reverse)


def take_page(
    request: Request,
    table: Table,
    rows: Sequence[Row],
    predicate: Callable[[Row], bool],
    order: tuple[str, ...],
    size: int,
    *,
    reverse: bool,
) -> Page:
    """Return the page of sorted rows that begins at the request's `next_token`. The size 0 means no limit.

    Its rows match `predicate` and the request's `filter`. `order` has the fields of a page token.
    """
    matches = _from_token(request.query.get("next_token", ""), rows, predicate, order, reverse)
    if expression := request.query.get("filter"):
        matches = _apply_filter(expression, table, matches)
    page = list(islice(matches, max(size, 0) if size else None))  # Nomad returns no items for a negative size
    next_row = next(matches, None)
    return Page(page, next_row, "" if next_row is None else _page_token(next_row, order))


def _page_token(row: Row, order: Sequence[str]) -> str:
    """Return the token of the page that begins with a row, such as `shop.web` or `1200.5ad2c3f0-…`."""
    return ".".join(str(row[name]) for name in order)


def _from_token(
    token: str, rows: Sequence[Row], predicate: Callable[[Row], bool], order: tuple[str, ...], reverse: bool
) -> Iterator[Row]:
    """Return the matching rows from the one that a token identifies or, if it no longer exists, from the next one."""
    if not token:
        return filter(predicate, rows)
    if order == ("ModifyIndex",) and not token.isdecimal():  # the order of /v1/jobs/statuses
        token = "0"  # Nomad ignores the parse error
    sort_key: Callable[[str], Any] = str
    if order == ("ModifyIndex",) or (order[0] == "CreateIndex" and re.match(r"\d+\.", token)):
        sort_key = _index_and_id
    target = sort_key(token)

    def is_reached(row: Row) -> bool:
        current = sort_key(_page_token(row, order))
        return bool(current <= target if reverse else current >= target)

    start = 0
    if order[0] == "Namespace":
        start = _bisect_namespaces(rows, is_reached)
    elif order[0] != "CreateIndex" or sort_key is _index_and_id:  # as strings, indexes are not in order
        start = bisect_left(rows, True, key=is_reached)
    remaining = (rows[position] for position in range(start, len(rows)))
    return dropwhile(lambda row: not is_reached(row), filter(predicate, remaining))


def _bisect_namespaces(rows: Sequence[Row], is_reached: Callable[[Row], bool]) -> int:
    """Return the position of the first row that has reached a token.

    Tokens are in order only within a namespace: `shop` comes before `shop-eu`, but `shop.web` after `shop-eu.web`.
    """
    start = 0
    while start < len(rows):
        namespace = rows[start]["Namespace"]
        end = bisect_left(rows, True, start, key=lambda row: row["Namespace"] != namespace)
        start = bisect_left(rows, True, start, end, key=is_reached)
        if start < end:
            break
    return start


def _index_and_id(token: str) -> tuple[int, str]:
    """Split a token, because Nomad compares indexes as numbers and everything else as strings."""
    index, _, item_id = token.partition(".")
    return int(index), item_id


def _apply_filter(expression: str, table: Table, rows: Iterable[Row]) -> Iterator[Row]:
    """Yield the rows whose objects match a filter expression. Only the fields in the expression are decoded."""
    try:
        matches = Matcher(expression, table.kind.struct)
    except FilterError as error:
        message = f"failed to create result paginator: failed to read filter expression: {error.message}"
        raise ApiError(400, message) from error
    fields = [*table.kind.key, *filter(str.isidentifier, matches.names)]
    candidates, to_decode = tee(rows)
    for row, item in zip(candidates, table.decode(to_decode, fields), strict=True):
        try:
            is_match = matches(item)
        except FilterError as error:
            raise ApiError(400, f"failed to read result page: {error.message}") from error
        if is_match:
            yield row
