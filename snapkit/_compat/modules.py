"""Imports modules, and names in them, by their old paths."""

from __future__ import annotations

import sys
from collections.abc import Callable
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, cast

from snapkit._compat.library import resolve, warn
from snapkit._compat.moved_modules import MovedModules
from snapkit._compat.old_names import NAMES


class OldModules:
    """Finds modules by their old names. Python consults it only for modules that do not exist.

    `importlib.abc` has the classes for this, but takes as long to import as the rest of `snapkit`.
    """

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        """Return how to import an old module; None if the name is unknown."""
        if not name.startswith("snapkit."):
            return None
        # Python first imports the packages above a module: `snapkit.cluster` for `snapkit.cluster.client`.
        if name in NAMES or any(old.startswith((f"{name}.", f"{name}:")) for old in NAMES):
            return ModuleSpec(name, cast("Any", self), is_package=True)
        return None

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python create an empty module."""

    def exec_module(self, module: ModuleType) -> None:
        """Look up each name when it is used."""
        vars(module)["__getattr__"] = with_moved_names(module.__name__)


def with_moved_names(module: str) -> Callable[[str], Any]:
    """Return a `__getattr__` for a module, which finds the names that have moved to other modules."""

    def find(name: str) -> Any:
        old = f"{module}:{name}"
        if old in NAMES:
            new = NAMES[old]
        elif module in NAMES and name == "__all__":  # `from … import *`
            target = resolve(NAMES[module])
            return getattr(target, name, [each for each in vars(target) if not each.startswith("_")])
        elif module in NAMES and not name.startswith("__"):
            new = f"{NAMES[module]}:{name}"
        else:
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        value = resolve(new)
        warn(old, new)
        return value

    return find


def install() -> None:
    """Let programs import old modules."""
    # First, because Python would import an old directory in which only bytecode is left.
    sys.meta_path.insert(0, MovedModules())
    sys.meta_path.append(OldModules())
