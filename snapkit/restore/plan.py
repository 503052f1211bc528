"""The plan of a restore: what it will change, and what to type to confirm it."""

from __future__ import annotations

import json
import os
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any, Unpack

import msgspec

from snapkit.archive import RereadableSource, Source
from snapkit.arguments import check_arguments
from snapkit.client.client import Client
from snapkit.errors import SnapshotError, SourceError, as_sentence
from snapkit.files import atomic
from snapkit.formats import PLAN
from snapkit.report.findings import Finding, Report, fragment
from snapkit.report.frames import typed_frame
from snapkit.report.hash_chain import canonical, digest
from snapkit.report.html import page, plain, render
from snapkit.report.text import format_time, listed
from snapkit.restore.impact import MANAGED, Effect, effects
from snapkit.restore.options import PreflightOptions, RestoreOptions
from snapkit.restore.preflight import judge
from snapkit.restore.preflight_inputs import PreflightInputs, collect_inputs
from snapkit.snapshot import Snapshot

if TYPE_CHECKING:
    import pandas as pd

CONFIRMED = 8  # characters of the live ClusterID that somebody types to confirm a restore
SHOWN = 30  # rows of a plan that a notebook's cell shows
NAMED = 5  # objects or places that one line of text names
NEW_PLAN = "Make a new plan with `snapkit restore FILE --plan -o plan.json --overwrite`."
_PLURALS = {"comes back": "come back", "goes away": "go away", "changes": "change"}


class RestoreError(SnapshotError):
    """A restore did not begin, or is not finished."""


class PlanChangedError(RestoreError):
    """The backup or the live state changed since the plan. Nothing was restored."""


class ConfirmationError(RestoreError):
    """The confirmation is not the first eight characters of the live cluster's ID. Nothing was sent."""


@dataclass(frozen=True, slots=True)
class Plan:
    """The planned effects of a restore."""

    #: The backup: `source`, `sha256` (of the file), `id`, `index`, `created`, `cluster_id`, and `keystore` if given
    archive: Mapping[str, Any]
    #: The cluster: `address`, `region`, `cluster_id`, `index`, `taken`, `servers` (names with releases), `autopilot`
    live: Mapping[str, Any]
    effects: tuple[Effect, ...]  #: The objects of people that come back, go away or change
    #: For each table that servers and clients write: its name, the live records, and those in the backup
    counts: tuple[tuple[str, int, int], ...]
    report: Report  #: The report of the preflight checks

    @property
    def id(self) -> str:
        """The SHA-256 of the backup's hash, the cluster's ID and the effects; 64 hex digits."""
        rows = [[e.table, list(e.key), e.happens, e.live, e.what] for e in self.effects]
        about = {"archive": self.archive["sha256"], "cluster": self.live["cluster_id"], "effects": rows}
        return digest(canonical(about))

    @property
    def confirmation(self) -> str:
        """The text to type: the first eight characters of the live cluster's ID, or of the plan's ID if it has none."""
        return str(self.live["cluster_id"] or self.id)[:CONFIRMED]

    def errors(self, accept: Collection[str] = ()) -> list[Finding]:
        """Return the errors that stop the restore: those of checks that are not accepted."""
        return [f for f in self.report.finding_list if f.severity == "error" and f.check not in accept]

    @property
    def table(self) -> pd.DataFrame:
        """Return the objects that people write and the restore changes, one per row.

        Returns:
            Table (str), Key (object; tuples), Happens (str; comes back, goes away or changes), Name (str), Live (Int64;
            the index at which the live object was written last, if known), What (str; the fields that change).
        """
        dtypes = {"Table": "str", "Key": "object", "Happens": "str", "Name": "str", "Live": "Int64", "What": "str"}
        return typed_frame(dtypes, [(e.table, e.key, e.happens, e.name, e.live, e.text) for e in self.effects])

    @property
    def summary(self) -> str:
        """Such as `3 come back, 1 goes away, 2 change`."""
        counts = Counter(str(effect.happens) for effect in self.effects)
        parts = [_counted(counts[happens], happens) for happens in _PLURALS if counts[happens]]
        return ", ".join(parts) or "nothing that people write changes"

    def __repr__(self) -> str:
        return plain(f"<Plan {self.id[:12]}: {self.archive['source']} into {self.live['address']}: {self.summary}>")

    def to_text(self, *, details: bool = False) -> str:
        """Return the plan as text: what prevents the restore, what to do, then what changes.

        Args:
            details: Add every object, finding and fact, as a change ticket needs them.
        """
        return "".join(f"{plain(line)}\n" for line in self._lines(details))

    def _lines(self, details: bool) -> Iterator[str]:
        yield f"Plan: restore {self.archive['source']} into {self.live['address']}"
        if errors := self.errors():
            yield "This prevents the restore:"
            yield from _grouped(errors)
        warnings = [finding for finding in self.report.finding_list if finding.severity == "warning"]
        # Those about the cluster come before those of `verify` about the file.
        warnings.sort(key=lambda finding: not finding.check.startswith("preflight."))
        if warnings:
            yield "Look at this first:"
            yield from _grouped(warnings)
        yield f"What changes: {self.summary}"
        groups: dict[tuple[str, str], list[Effect]] = {}
        for effect in self.effects:
            groups.setdefault((effect.table, effect.happens), []).append(effect)
        for (name, happens), group in groups.items():
            keys = ["/".join(effect.key) + effect.label for effect in group]
            line = f"  {name}: {_counted(len(keys), happens)}"
            if any(keys):  # the single record of cluster_metadata has none
                line += f" ({listed(keys, NAMED)})"
            yield line
        if details:
            yield from self._details()
        yield f"To confirm, type {self.confirmation}: the beginning of the live cluster's ID."

    def _details(self) -> Iterator[str]:
        yield f"Plan ID: {self.id}"
        for name, value in self._facts():
            yield f"{name}: {value}"
        yield "Every object that changes:"
        for effect in self.effects:
            line = f"  {effect.happens}: {effect.place}{effect.label}"
            if effect.text:
                line += f": {effect.text}"
            yield line
        yield "Records that servers and clients write:"
        for name, live, wanted in self.counts:
            yield f"  {name}: {live:,} now, {wanted:,} after the restore"
        yield f"Every finding: {self.report.summary}"
        for finding in self.report.finding_list:
            yield f"  {finding}"

    def _facts(self) -> Iterator[tuple[str, str]]:
        backup, live = self.archive, self.live
        taken = "at an unknown time"
        if backup["created"]:
            taken = _utc(backup["created"])
        yield "archive", f"{backup['source']}, taken {taken}, index {backup['index']}, id {backup['id']}"
        yield "SHA-256", str(backup["sha256"])
        place = f"{live['address']}, region {live['region'] or 'unknown'}"
        yield "cluster", f"{place}, index {live['index']} at {_utc(live['taken'])}"
        yield "ClusterID", f"{live['cluster_id'] or 'none'}; to confirm, type {self.confirmation}"
        if live["servers"]:
            yield "servers", ", ".join(live["servers"])

    def to_html(self) -> str:
        """Return the plan as an HTML page."""
        return page("A restore, as planned", [self._fragment(None)])

    def _repr_html_(self) -> str:
        return self._fragment(SHOWN)

    def _fragment(self, most: int | None) -> str:
        """Return the plan as a part of a page, with at most this many objects. None: all."""
        return render("plan.html", plan=self, known=list(self._facts()), most=most, report=fragment(self.report, most))

    def to_json(self) -> dict[str, Any]:
        """Return plain data for json. `schema` is `snapkit.plan/1`."""
        return {
            "schema": PLAN.schema,
            "id": self.id,
            "confirmation": self.confirmation,
            "archive": dict(self.archive),
            "live": dict(self.live),
            "effects": [asdict(effect) | {"key": list(effect.key)} for effect in self.effects],
            "counts": [list(count) for count in self.counts],
            "report": self.report.to_json(),
        }

    def save(self, path: str | os.PathLike[str], *, overwrite: bool = False) -> None:
        """Write the plan to a file, as JSON.

        Raises:
            TargetExistsError: The file exists, and `overwrite` is false.
            SourceError: The file can't be written.
        """
        with atomic(path, overwrite) as file:
            file.write(json.dumps(self.to_json(), indent=1).encode() + b"\n")

    @classmethod
    def load(cls, path: str | os.PathLike[str]) -> Plan:
        """Read a plan from a file.

        Raises:
            SourceError: The file can't be read.
            RestoreError: The file is no plan, or was altered.
        """
        try:
            document = json.loads(Path(path).read_bytes())
        except OSError as error:
            message = f"The plan can't be read ({error.strerror})"
            raise SourceError(message, os.fspath(path), "Check the path") from error
        except (ValueError, RecursionError) as error:
            raise _no_plan(os.fspath(path)) from error
        return cls.from_json(document, os.fspath(path))

    @classmethod
    def from_json(cls, document: Any, place: str = "the plan") -> Plan:
        """Return the plan that `to_json()` gave.

        Raises:
            RestoreError: This is no plan, or it was altered.
        """
        try:
            number = PLAN.number_of(document["schema"])
            if number is None:
                raise ValueError("another kind of document")
            document = PLAN.upgrade(document, number, place)
            # In JSON, the field `finding_list` of a report is called `findings`.
            report = {**document["report"], "finding_list": document["report"]["findings"]}
            plan = msgspec.convert({**document, "report": report}, cls)
            is_altered = plan.id != document["id"] or plan.confirmation != document["confirmation"]
        except SnapshotError as error:  # a later version wrote it
            raise RestoreError(error.message, error.place, error.advice) from error
        except (KeyError, TypeError, ValueError, AttributeError) as error:
            raise _no_plan(place) from error
        if is_altered:
            raise RestoreError("The plan was altered.", place, "Make a new one.")
        return plan

    def to_frame(self) -> pd.DataFrame:
        """Return `table`."""
        return self.table


def _counted(count: int, happens: str) -> str:
    """Return `1 comes back` or `3 go away`."""
    if count != 1:
        happens = _PLURALS[happens]
    return f"{count:,} {happens}"


def _grouped(findings: Iterable[Finding]) -> Iterator[str]:
    """Return one line for each check, with the first places that it names."""
    groups: dict[tuple[str, str], list[Finding]] = {}
    for finding in findings:
        groups.setdefault((finding.check, finding.advice), []).append(finding)
    for (check, advice), group in groups.items():
        places = [finding.located.removesuffix(".") for finding in group[:NAMED]]
        if len(group) > NAMED:
            places.append(f"and {len(group) - NAMED:,} more")
        yield f"  {check}: {as_sentence('; '.join(places))} {as_sentence(advice)}"


def _utc(moment: Any) -> str:
    try:
        return f"{format_time(datetime.fromisoformat(moment).astimezone(UTC))} UTC"
    except (TypeError, ValueError, OverflowError):
        return str(moment)


def _no_plan(place: str) -> RestoreError:
    advice = "Make one with `snapkit restore FILE --plan -o plan.json`"
    return RestoreError("The file is not a restore plan", place, advice)


@check_arguments(RestoreOptions)  # so that `plan()` and `apply()` can be given the same options
def plan(client: Client, src: Source, **options: Unpack[PreflightOptions]) -> Plan:
    """Return what a restore will do, with the report of the preflight checks. Nothing is changed.

    Args:
        client: The live cluster.
        src: The backup.
        options: See `PreflightOptions`.

    Raises:
        SourceError: There is nothing to read.
        RestoreError: The live state or the backup can't be read, so nothing can be planned.
    """
    with RereadableSource(src) as source, collect_inputs(client, source, options) as inputs:
        return plan_from(inputs)


def plan_from(inputs: PreflightInputs) -> Plan:
    """Return the plan for inputs that are collected already."""
    live, backup, source = inputs.live, inputs.backup, inputs.source
    if live is None or backup is None:
        first = next((finding for finding in judge(inputs).finding_list if finding.severity == "error"), None)
        if first is None:
            message = "The restore can't be planned, because the backup can't be read."
            raise RestoreError(message, "", f"Type `snapkit verify {source.name}` to see why.")
        raise RestoreError(first.message, first.place, first.advice)
    about_backup = {
        "source": source.path or source.name,
        "sha256": source.sha256,
        "id": backup.meta.id,
        "index": backup.meta.index,
        "created": backup.meta.created.isoformat() if backup.meta.created is not None else None,
        "cluster_id": backup.meta.cluster_id,
    }
    if keystore := inputs.options.get("keystore"):
        about_backup["keystore"] = str(Path(keystore).absolute())
    about_live = {
        "address": inputs.client.address,
        "region": inputs.region,
        "cluster_id": live.meta.cluster_id,
        "index": live.meta.index,
        "taken": f"{inputs.now.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}",
        "servers": [f"{server.name} {server.build} {server.status}" for server in inputs.servers],
        "autopilot": inputs.autopilot,
    }
    changes = tuple(effects(live, backup))
    return Plan(about_backup, about_live, changes, _counts(live, backup), judge(inputs, changes))


def _counts(live: Snapshot, wanted: Snapshot) -> tuple[tuple[str, int, int], ...]:
    now, then = (dict(zip(side.tables.index, map(int, side.tables["Count"]), strict=True)) for side in (live, wanted))
    names = [name for name in {**now, **then} if name not in MANAGED]
    return tuple((name, now.get(name, 0), then.get(name, 0)) for name in sorted(names))
