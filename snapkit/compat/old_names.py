"""Leads the names of earlier releases to today's. An old name works and warns.

`NAMES` has modules, attributes, arguments, commands and options. Each of these kinds has a part of this file.
"""

from __future__ import annotations

import sys
import warnings
from collections.abc import Callable, Sequence
from functools import wraps
from importlib.machinery import ModuleSpec
from itertools import pairwise
from types import ModuleType
from typing import Any, TypeVar, cast

from snapkit.errors import SnapshotError

F = TypeVar("F", bound=Callable[..., Any])
C = TypeVar("C", bound=type)

#: What each old name is called today. A text with spaces is advice instead: nothing does quite the same today.
NAMES = {
    # modules, and names in them that are different
    "snapkit.analysis.action_texts": "snapkit.analysis.triage.action_texts",
    "snapkit.analysis.changed_fields": "snapkit.analysis.records.changed_fields",
    "snapkit.analysis.changed_object": "snapkit.analysis.diff.changed_object",
    "snapkit.analysis.changed_values": "snapkit.analysis.triage.changed_values",
    "snapkit.analysis.changes": "snapkit.analysis.diff.result",
    "snapkit.analysis.clock": "snapkit.analysis.actions.clock",
    "snapkit.analysis.cluster_actions": "snapkit.analysis.triage.context",
    "snapkit.analysis.compare": "snapkit.analysis.diff.compare",
    "snapkit.analysis.events": "snapkit.analysis.timeline.events",
    "snapkit.analysis.field_diff": "snapkit.analysis.records.field_diff",
    "snapkit.analysis.history": "snapkit.analysis.diff.history",
    "snapkit.analysis.job_actions": "snapkit.analysis.actions.jobs",
    "snapkit.analysis.job_signs": "snapkit.analysis.triage.job_signs",
    "snapkit.analysis.leads": "snapkit.analysis.triage.leads",
    "snapkit.analysis.ledger": "snapkit.analysis.actions.ledger",
    "snapkit.analysis.log_audit": "snapkit.analysis.log.audit",
    "snapkit.analysis.log_authors": "snapkit.analysis.log.authors",
    "snapkit.analysis.log_changes": "snapkit.analysis.log.versions",
    "snapkit.analysis.new_content": "snapkit.analysis.triage.new_content",
    "snapkit.analysis.object_actions": "snapkit.analysis.actions.objects",
    "snapkit.analysis.object_signs": "snapkit.analysis.triage.object_signs",
    "snapkit.analysis.packed": "snapkit.analysis.records.packed",
    "snapkit.analysis.periods": "snapkit.analysis.actions.periods",
    "snapkit.analysis.suspicions": "snapkit.analysis.triage.scoring",
    "snapkit.analysis.traits": "snapkit.analysis.triage.traits",
    "snapkit.analysis.triage_rules": "snapkit.analysis.triage.rule_files",
    "snapkit.cluster.client": "snapkit.client.client",
    "snapkit.cluster.journal": "snapkit.restore.journal",
    "snapkit.cluster.plan": "snapkit.restore.plan",
    "snapkit.cluster.recover": "snapkit.restore.recover",
    "snapkit.cluster.recover:write_files": "snapkit.restore.object_files:write_files",
    "snapkit.cluster.rehearse": "snapkit.restore.rehearse",
    "snapkit.cluster.restore": "snapkit.restore.restore",
    "snapkit.cluster.restore:preflight": "snapkit.restore.preflight:preflight",
    "snapkit.cluster.server": "snapkit.server.server",
    "snapkit.fleet.questions:LeftOutWarning": "snapkit.fleet.catalog:LeftOutWarning",
    "snapkit.format.archive": "snapkit.archive",
    "snapkit.format.salvage": "snapkit.archive.salvage",
    "snapkit.format.salvage:Gap": "snapkit.archive.salvage:LostRange",
    "snapkit.format.schema": "snapkit.schema.types",
    "snapkit.format.values": "snapkit.schema.codec",
    "snapkit.jupyter.training": "snapkit.training",
    "snapkit.state.access.who": "snapkit.analysis.access.who",
    "snapkit.state.changes.changes": "snapkit.analysis.diff.result",
    "snapkit.state.changes.compare": "snapkit.analysis.diff.compare",
    "snapkit.state.changes.timeline": "snapkit.analysis.timeline",
    "snapkit.state.findings.evidence": "snapkit.report.evidence",
    "snapkit.state.findings.evidence:Head": "snapkit.report.evidence:EvidenceEntry",
    "snapkit.state.findings.evidence:Problem": "snapkit.report.evidence:EvidenceProblem",
    "snapkit.state.findings.evidence:check": "snapkit.report.evidence:find_problems",
    "snapkit.state.findings.evidence:newest": "`snapkit.report.evidence.check()` returns the newest entry too.",
    "snapkit.state.findings.report": "snapkit.report.findings",
    "snapkit.state.output.edit": "snapkit.snapshot.edit",
    "snapkit.state.output.export": "snapkit.snapshot.export",
    "snapkit.state.output.handout": "snapkit.overview.page",
    "snapkit.state.output.rebuild:Rebuilt": "snapkit.snapshot.from_raft_directory:WrittenRaftSnapshot",
    "snapkit.state.output.rebuild:rebuild": "snapkit.snapshot.from_raft_directory:write_raft_snapshot",
    "snapkit.state.output.salvage": "snapkit.snapshot.salvage",
    "snapkit.state.redact.leaks": "snapkit.redact.leaks",
    "snapkit.state.redact.whole": "snapkit.redact.redactor",
    "snapkit.state.sizes": "snapkit.analysis.sizes",
    "snapkit.state.sizes.garbage": "Nomad decides what it collects: `nomad system gc`.",
    "snapkit.state.snapshot": "snapkit.snapshot",
    "snapkit.state.verify": "snapkit.checks",
    # attributes
    "Archive.oddities": "warnings",
    "Catalog.anomalies": "Use `Catalog.growth()` and `snapkit.triage()`.",
    "Catalog.archives": "backups",
    "Catalog.clusters": "Use `catalog.backups.groupby('Cluster')`.",
    "Catalog.extract": "Leave it out: `history()`, `when()` and `sql()` read the records that they need.",
    "Catalog.gaps": "`snapkit fleet check` reports missing backups.",
    "Catalog.mixed": "`snapkit fleet check` reports backups in a wrong folder.",
    "Catalog.new": "read_now",
    "Catalog.newest_good": "Use `catalog.backups.query(\"Verdict == 'ok'\").groupby('Cluster').tail(1)`.",
    "Catalog.prune": "Use `snapkit fleet check --keep RULE --prune`.",
    "Catalog.retention": "Use `snapkit fleet check --keep RULE`, which removes nothing without `--prune`.",
    "Catalog.run": "Use `snapkit.open(file)` for each file in `catalog.backups.index`.",
    "Catalog.table": "Use `Catalog.sql('SELECT * FROM jobs')`.",
    "Catalog.tables": "Use `Catalog.sizes()`.",
    "Catalog.went_back": "`snapkit fleet check` reports clusters whose index went back.",
    "Changes.found": "finding_list",
    "Changes.told": "readable",
    "Redaction.left": "kept_fields",
    "Redaction.may_tell": "kept",
    "Report.found": "finding_list",
    "Salvage.vouched": "intact",
    "SnapshotError.what": "message",
    "SnapshotError.where": "place",
    "Step.piece": "obj",
    # arguments. A star: it is one of several now
    "Catalog(client)": "Use `workers=`, which also takes the address of a Dask cluster.",
    "Catalog(level)": "Leave it out: a catalog verifies each backup once.",
    "Catalog.growth(top)": "Use `.head(…)` of the result.",
    "RestoreWizard(patience)": "timeout",
    "Report.to_text(most)": "Use `details=False` for a short text.",
    "Snapshot.search(wanted)": "pattern",
    "apply(no_safety_save)": "Use `skip_safety_save=True`.",
    "SnapshotError(what)": "message",
    "SnapshotError(where)": "place",
    "apply(patience)": "timeout",
    "browse(to)": "*others",
    "check(folder)": "path",
    "find_problems(folder)": "path",
    "find_problems(public_key)": "Leave it out: the result says how to check a signature.",
    "check(public_key)": "Leave it out: the result says how to check a signature.",
    "handout(b)": "*later",
    "record(folder)": "path",
    "record(sign_key)": "Sign the file with the evidence: `openssl pkeyutl -sign -rawin`.",
    "resume(patience)": "timeout",
    "rollback(patience)": "timeout",
    "verify(look)": "on_input",
    # commands and options. Two options: the first has another name, and the second is left out
    "snapkit fleet anomalies": "Use `snapkit fleet growth` and `snapkit triage`.",
    **{f"snapkit fleet {name} --dask": "--workers" for name in ("check", "growth", "history", "list", "sql", "when")},
    "snapkit fleet extract": "Leave it out: `history`, `when` and `sql` read the records that they need.",
    "snapkit fleet growth --top": "--limit",
    "snapkit fleet list --expected": "Use `snapkit fleet check --max-age`.",
    "snapkit fleet list --level": "Leave it out: each backup is verified once.",
    "snapkit fleet list --show": "Use `snapkit fleet check`, which reports missing, misplaced and damaged backups.",
    "snapkit redact --key": "Write the key to a file, and use `--key-file FILE --algorithm 1`.",
    "snapkit redact --token": "--add-token",
    "snapkit report --rows": "--limit",
    "snapkit restore --no-safety-save": "Use `--skip-safety-save`.",
    "snapkit restore --patience": "--timeout",
    "snapkit restore --resume --rollback": "--rollback",
    "snapkit serve --heartbeat": "Use `snapkit.serve(FILE, heartbeat=…)` in Python.",
    "snapkit serve --i-know": "--allow-remote",
    "snapkit serve --version": "Use `snapkit.serve(FILE, version=…)` in Python.",
    "snapkit sizes --gc": "Nomad decides what it collects: `nomad system gc`.",
    "snapkit sizes --now": "Leave it out.",
    "snapkit verify --evidence --check": "--check-evidence",
    "snapkit verify --public-key": "`snapkit verify --check-evidence` says how to check a signature.",
    "snapkit verify --sign-key": "Sign the file with the evidence: `openssl pkeyutl -sign -rawin`.",
    "snapkit who --name": "`snapkit who --can` lists the names in the column Where.",
    "snapkit who --since": "--against",
    "snapkit who --workload": "Use `snapkit.analysis.access.who.rights(snapshot, 'workload', …)` in Python.",
}


def current_name(old: str, error_type: type[Exception]) -> str:
    """Return today's name. If there is only advice, raise it as an error of this type."""
    new = NAMES[old]
    if " " in new:
        raise error_type(f"{old.replace(':', '.')} is gone. {new}")
    return new


def _warn(old: str, new: str) -> None:
    """Warn the caller of the function that calls this."""
    old, new = old.replace(":", "."), new.replace(":", ".")
    warnings.warn(f"{old} has another name now: {new}", DeprecationWarning, stacklevel=3)


# -- modules


class OldModules:
    """Imports modules by their old names. Python asks it only for modules that do not exist.

    `importlib.abc` has the classes for this, but takes as long to import as the rest of `snapkit`.
    """

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        """Return how to import an old module; None if the name is unknown."""
        if not name.startswith("snapkit."):
            return None
        if name in NAMES:
            current_name(name, ModuleNotFoundError)  # raises this error if there is only advice
        # Python first imports the packages above a module: `snapkit.cluster` for `snapkit.cluster.client`.
        if name in NAMES or any(old.startswith((f"{name}.", f"{name}:")) for old in NAMES):
            return ModuleSpec(name, cast("Any", self), is_package=True)
        return None

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return _OldModule(spec.name)

    def exec_module(self, module: ModuleType) -> None:
        """Do nothing: a name is looked up when it is used."""


class _OldModule(ModuleType):
    def __getattr__(self, name: str) -> Any:
        from pkgutil import resolve_name

        old = f"{self.__name__}:{name}"
        if old in NAMES:
            new = current_name(old, ImportError)
        elif self.__name__ in NAMES and not name.startswith("__"):
            new = f"{NAMES[self.__name__]}:{name}"
        else:
            raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}")
        found = resolve_name(new)
        _warn(old, new)
        return found


def install() -> None:
    """Let programs import old modules."""
    sys.meta_path.append(OldModules())


# -- attributes


class _OldAttribute:
    def __init__(self, old: str) -> None:
        self._old = old

    def __get__(self, instance: object, owner: type) -> Any:
        new = current_name(self._old, AttributeError)
        if instance is None:
            return getattr(owner, new)
        _warn(self._old, new)
        return getattr(instance, new)


def with_old_attributes(owner: C) -> C:
    """Let a class have its old attributes too."""
    for old in NAMES:
        if old.startswith(f"{owner.__name__}."):
            setattr(owner, old.rpartition(".")[2], _OldAttribute(old))
    return owner


with_old_attributes(SnapshotError)  # errors.py can't import this module


# -- arguments


def with_old_arguments(function: F) -> F:
    """Let a function take its old arguments too, by name."""
    name = function.__qualname__.removesuffix(".__init__")
    # The old argument -> its key in `NAMES`, such as "patience" -> "apply(patience)".
    known = {old[len(name) + 1 : -1]: old for old in NAMES if old.startswith(f"{name}(")}

    @wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        for argument in known.keys() & kwargs.keys():
            new = current_name(known[argument], TypeError)
            _warn(known[argument], new)
            value = kwargs.pop(argument)
            if not new.startswith("*"):
                kwargs[new] = value
            elif value is not None:  # None was the default, and meant that there is none
                args = (*args, value)
        return function(*args, **kwargs)

    return cast("F", call)


# -- options


def with_new_options(command: str, arguments: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return the words after a command with today's options, and a note for each old one.

    For example, `--evidence FILE --check` after `snapkit verify` becomes `--check-evidence FILE`.
    """
    words = list(arguments)
    notes = []
    for old in NAMES:
        if not old.startswith(f"{command} --"):
            continue
        option, *flags = old.removeprefix(f"{command} ").split()
        # A flag is only an old one if it has no value: today it can mean something else.
        # The "-" makes the last word one without a value.
        without_value = {word for word, after in pairwise([*words, "-"]) if after.startswith("-")}
        if option not in {word.partition("=")[0] for word in words} or not without_value.issuperset(flags):
            continue
        new = current_name(old, SnapshotError)
        notes.append(f"{' '.join([option, *flags])} has another name now: {new}")
        words = [word for word in words if word not in flags]
        for place, word in enumerate(words):
            if word.partition("=")[0] == option:
                words[place] = new + word.removeprefix(option)
    return words, notes
