"""A cached property whose value the caller may change."""

from __future__ import annotations

from copy import copy
from functools import cached_property
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    copied_property = cached_property
else:

    class copied_property(cached_property):  # noqa: N801
        """Caches a list or a DataFrame, and returns a shallow copy, so that changing that changes no later answer."""

        def __get__(self, instance: object, owner: type | None = None) -> Any:
            if instance is None:
                return self
            return copy(super().__get__(instance, owner))

        # Without this method, Python would find the cached value in the instance, and not call `__get__()`.
        def __set__(self, instance: object, value: object) -> None:
            vars(instance)[self.attrname] = value
