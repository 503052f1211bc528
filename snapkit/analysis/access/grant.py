"""A set of capabilities with the place where they apply, and its description."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from snapkit._internal.display.text import joined
from snapkit._internal.schema.credentials import Mask, mask_credentials
from snapkit.analysis.access.acl import matches
from snapkit.analysis.access.capability_words import activities, joined_phrases, level_of


class Target(NamedTuple):
    """What a rule applies to. Both parts can have wildcards."""

    name: str  # the namespace, node pool or host volume; "" in scopes without names, such as `node`
    path: str = ""  # the path of variables; "" in other scopes

    def includes(self, name: str, path: str) -> bool:
        return matches(self.name, name) and matches(self.path, path)


@dataclass(frozen=True, slots=True)
class Grant:
    """Capabilities that were gained or lost together. `name` and `path` are as in `Target`."""

    scope: str
    name: str
    path: str
    capabilities: frozenset[str]
    exceptions: tuple[Target, ...] = ()  # where a gained capability is not allowed, or a lost one is allowed
    unchanged: tuple[Target, ...] = ()  # where a gained capability was already allowed, or a lost one was not
    is_lost: bool = False
    is_uncertain: bool = False  # whether it is only a rule, which was not compared with the others

    def applies_to(self, name: str, path: str = "") -> bool:
        """Whether the capabilities were gained or lost for a namespace, node pool, host volume or variable."""
        is_spared = any(target.includes(name, path) for target in (*self.exceptions, *self.unchanged))
        return Target(self.name, self.path).includes(name, path) and not is_spared

    def describe(self, mask: Mask, *, gerund: bool = False) -> str:
        """Return a phrase that can follow `may` or `may no longer`. With `gerund`, it can follow `allows`."""
        conjunction = "or" if self.is_lost else "and"
        phrases = activities(
            self.scope, self.capabilities, self._objects_phrase(), gerund=gerund, conjunction=conjunction
        )
        text = joined_phrases(phrases, conjunction)
        if len(phrases) > 1 and self._namespace_phrase():
            text += ","  # or the namespace would seem to belong to the last phrase only
        return mask_credentials(
            f"{text}{self._namespace_phrase()}{self.exceptions_phrase()}{self._uncertainty_remark()}", mask
        )

    def line(self, heading: str, mask: Mask) -> str:
        """Return a line with the namespace first: `Now allowed in namespace shop: read logs`."""
        what = self._activity_phrase(self._objects_phrase())
        limits = f"{self.exceptions_phrase()}{self._uncertainty_remark()}"
        if self.scope == "namespace":
            return mask_credentials(f"{heading}{self._namespace_phrase()}{limits}: {what}", mask)
        return mask_credentials(f"{heading}{self._namespace_phrase()}: {what}{limits}", mask)

    def loss_line(self, mask: Mask) -> str:
        """Return the line of a loss. With exceptions, it avoids a negation that the reader would have to resolve."""
        if not self.exceptions:
            return self.line("No longer allowed", mask)
        if self.scope == "variable":
            was = "all variables" if self.path == "*" else self.path
            permission = (
                f"The permission to {self._activity_phrase('variables')} in {objects_named('namespace', self.name)}"
            )
            return mask_credentials(
                f"{permission} is narrowed from {was} to {self._join_target_names(self.exceptions)}", mask
            )
        what = self._activity_phrase(f"{self.scope.replace('_', ' ')}s")
        was = objects_named(self.scope, self.name)
        now = joined([objects_named(self.scope, target.name) for target in self.exceptions])
        return mask_credentials(f"Access narrowed from {was} to only {now}: {what}", mask)

    def _activity_phrase(self, objects: str) -> str:
        what = joined_phrases(activities(self.scope, self.capabilities, objects))
        level = level_of(self.scope, self.capabilities)
        return f"{level} access ({what})" if level else what

    def _objects_phrase(self) -> str:
        pattern = self.path if self.scope == "variable" else self.name
        return objects_named(self.scope, pattern, is_negated=self.is_lost)

    def _namespace_phrase(self) -> str:
        if self.scope not in ("namespace", "variable"):
            return ""
        return f" in {objects_named('namespace', self.name, is_negated=self.is_lost)}"

    def exceptions_phrase(self) -> str:
        """Return ` except prod`, or "" if there is no exception."""
        if not self.exceptions:
            return ""
        comma = "," if self.scope == "variable" else ""
        return f"{comma} except {self._join_target_names(self.exceptions)}"

    def _uncertainty_remark(self) -> str:
        if self.is_uncertain:
            return " (according to one rule, not compared with other or earlier rules)"
        if self.is_lost or not self.unchanged:
            return ""
        preposition = "in " if self.scope == "namespace" else ""
        return f" (instead of only {preposition}{self._join_target_names(self.unchanged)})"

    def _join_target_names(self, targets: Sequence[Target]) -> str:
        return joined(list(dict.fromkeys(map(self._target_name, targets))))

    def _target_name(self, target: Target) -> str:
        if self.scope != "variable":
            return target.name
        if matches(target.name, self.name):
            return target.path
        variables = "those" if matches(target.path, self.path) else target.path
        return f"{variables} in {objects_named('namespace', target.name)}"


def objects_named(scope: str, pattern: str, *, is_negated: bool = False) -> str:
    """Return `namespace shop`, `the namespaces prod-*` or `all namespaces`. After a negation: `any namespace`."""
    noun = scope.replace("_", " ")
    if pattern == "*":
        return f"any {noun}" if is_negated else f"all {noun}s"
    return f"the {noun}s {pattern}" if "*" in pattern else f"{noun} {pattern}"
