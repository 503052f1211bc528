"""Evaluates the constraint operators `version` and `semver`.

Source: hashicorp/go-version, and helper/constraints/semver in Nomad.
"""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

ORDERS: Mapping[str, Callable[[Any, Any], bool]] = {
    "=": operator.eq, "!=": operator.ne, "<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge,
}  # fmt: skip
_WORDS = r"[0-9A-Za-z~-]++(?>\.[0-9A-Za-z~-]++)*+"
_VERSION = re.compile(
    rf"v?(?P<numbers>[0-9]{{1,19}}+(?>\.[0-9]{{1,19}}+)*+)(?![0-9])(?P<suffix>{_WORDS})?(?:\+{_WORDS})?"
)
_CONDITION = re.compile(r"(?P<operand>~>|[<>!]=|[<>=])?\s*+(?P<version>\S++)")


class Version(NamedTuple):
    numbers: tuple[int, ...]
    prerelease: str  # such as `91-generic` in `5.15.0-91-generic`

    def padded(self, length: int) -> tuple[int, ...]:
        return self.numbers + (0,) * (length - len(self.numbers))

    def key(self, length: int) -> tuple[Any, ...]:
        """Return its sort key. A pre-release comes before its release."""
        parts = [_part_key(part) for part in self.prerelease.split(".")]
        return self.padded(length), not self.prerelease, parts


def _part_key(part: str) -> tuple[int, str]:
    """Return the sort key of a part of a pre-release. Numbers come before words."""
    if part.isdecimal():
        return 0, part.zfill(20)
    return 1, part


def meets(version: str, conditions: str, *, is_semver: bool) -> bool:
    """Whether a version meets conditions such as `>= 1.2, < 2.0`. If either is malformed, it does not."""
    actual = _parse(version)
    if actual is None:
        return False
    for condition in conditions.split(","):
        match = _CONDITION.fullmatch(condition.strip())
        required = _parse(match["version"]) if match else None
        if match is None or required is None:
            return False
        if not _compare(actual, match["operand"] or "=", required, is_semver=is_semver):
            return False
    return True


def _parse(text: str) -> Version | None:
    match = _VERSION.fullmatch(text)
    if match is None:
        return None
    numbers = tuple(map(int, match["numbers"].split(".")))
    return Version(numbers, (match["suffix"] or "").removeprefix("-"))


def _compare(actual: Version, operand: str, required: Version, *, is_semver: bool) -> bool:
    length = max(len(actual.numbers), len(required.numbers))
    if actual.prerelease and not is_semver and operand not in ("=", "!="):
        # `version` orders a pre-release only among the pre-releases of the same release.
        is_same_release = actual.padded(length) == required.padded(length)
        if not (required.prerelease and is_same_release):
            return False
    if operand != "~>":
        return ORDERS[operand](actual.key(length), required.key(length))
    if is_semver or (required.prerelease and not actual.prerelease):
        return False
    fixed = len(required.numbers) - 1  # only the last number may be higher
    return actual.key(length) >= required.key(length) and actual.padded(length)[:fixed] == required.numbers[:fixed]
