"""Imports the modules that have moved by their old paths. They have the same objects, and print no warning."""

from __future__ import annotations

import sys
from functools import partial
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, cast

#: An old path -> the current one. The longest matching prefix applies.
MOVED = {
    # packages
    "snapkit.analysis.diff": "snapkit.diff",
    "snapkit.analysis.triage": "snapkit.investigate.triage",
    "snapkit.analysis.why": "snapkit.investigate.why",
    "snapkit.charts": "snapkit.investigate.charts",
    "snapkit.compat": "snapkit._compat",
    "snapkit.fleet": "snapkit.investigate.fleet",
    "snapkit.overview": "snapkit.investigate.overview",
    "snapkit.raftlog": "snapkit._internal.raftlog",
    "snapkit.redact": "snapkit.investigate.redact",
    "snapkit.report": "snapkit._internal.display",
    "snapkit.restore.servers": "snapkit.restore.data_directory",
    "snapkit.schema": "snapkit._internal.schema",
    "snapkit.server": "snapkit.emulator",
    # modules
    "snapkit.analysis.diff.field_groups": "snapkit.analysis.records.field_text",
    "snapkit.analysis.health.claims": "snapkit.analysis.health.csi_claims",
    "snapkit.analysis.health.equipment": "snapkit.analysis.health.node_requirements",
    "snapkit.analysis.health.evidence": "snapkit.analysis.health.cluster_state",
    "snapkit.analysis.health.implicit": "snapkit.analysis.health.implicit_constraints",
    "snapkit.analysis.health.record_index": "snapkit.analysis.health.cluster_state",
    "snapkit.analysis.health.records": "snapkit._compat.adapters.health_records",
    "snapkit.analysis.health.rollout": "snapkit.analysis.health.deployments",
    "snapkit.analysis.health.schedule": "snapkit.analysis.health.periodic_jobs",
    "snapkit.analysis.health.slots": "snapkit.analysis.health.desired_allocations",
    "snapkit.analysis.health.specs": "snapkit._internal.model.tasks",
    "snapkit.analysis.health.words": "snapkit.analysis.health.job_health",
    "snapkit.analysis.health.workload": "snapkit.analysis.health.cluster_health",
    "snapkit.analysis.triage.context": "snapkit.investigate.triage.action_index",
    "snapkit.analysis.triage.findings": "snapkit.investigate.triage.result",
    "snapkit.analysis.triage.indicators": "snapkit.analysis.indicators.definitions",
    "snapkit.analysis.triage.job_contents": "snapkit.analysis.indicators.job_contents",
    "snapkit.analysis.triage.outcomes": "snapkit.investigate.triage.later_changes",
    "snapkit.analysis.triage.scripts": "snapkit.analysis.indicators.scripts",
    "snapkit.analysis.triage.trails": "snapkit.investigate.triage.token_trails",
    "snapkit.analysis.triage.traits": "snapkit.investigate.triage.routine_actions",
    "snapkit.analysis.why.display": "snapkit.investigate.why.explanation",
    "snapkit.analysis.why.obstacles": "snapkit.investigate.why.scheduler_checks",
    "snapkit.analysis.why.reads": "snapkit.analysis.access.task_reads",
    "snapkit.analysis.why.turned_off": "snapkit.investigate.why.stopped_jobs",
    "snapkit.archive.age": "snapkit.archive.age_encryption",
    "snapkit.archive.finding": "snapkit.archive.backup_search",
    "snapkit.archive.raft": "snapkit.archive.raft_snapshots",
    "snapkit.archive.walking": "snapkit.archive.globbing",
    "snapkit.archive.wrapping": "snapkit.archive.unwrapping",
    "snapkit.bundled": "snapkit._internal.bundled",
    "snapkit.checks.container": "snapkit.checks.archive_file",
    "snapkit.checks.directory": "snapkit.checks.data_directory",
    "snapkit.checks.subject": "snapkit.checks.check_input",
    "snapkit.cli.cluster": "snapkit.cli.save_serve",
    "snapkit.cli.full_restore": "snapkit.cli.restore",
    "snapkit.cli.investigate": "snapkit.cli.diff_history",
    "snapkit.cli.learn": "snapkit.cli.demo_lab",
    "snapkit.cli.pages": "snapkit.cli.report_case",
    "snapkit.cli.recovery": "snapkit.cli.recover_rebuild",
    "snapkit.cli.rights": "snapkit.cli.who",
    "snapkit.client.result": "snapkit.client.upload_result",
    "snapkit.files": "snapkit._internal.files",
    "snapkit.fleet.keys": "snapkit.investigate.fleet.root_keys",
    "snapkit.fleet.protection": "snapkit.investigate.fleet.retention_decisions",
    "snapkit.fleet.upgrade": "snapkit.investigate.fleet.store_migration",
    "snapkit.formats": "snapkit._internal.formats",
    "snapkit.investigate.overview.health_tables": "snapkit.analysis.health.health_tables",
    "snapkit.investigate.triage.indicators": "snapkit.analysis.indicators.definitions",
    "snapkit.investigate.triage.job_contents": "snapkit.analysis.indicators.job_contents",
    "snapkit.investigate.triage.scripts": "snapkit.analysis.indicators.scripts",
    "snapkit.diff.field_groups": "snapkit.analysis.records.field_text",
    "snapkit.jupyter.progress": "snapkit._internal.cell_progress",
    "snapkit.memory": "snapkit._internal.memory",
    "snapkit.overview.case": "snapkit.investigate.case",
    "snapkit.overview.evidence_files": "snapkit.investigate.report.evidence_files",
    "snapkit.overview.first_screen": "snapkit.investigate.report.first_screen",
    "snapkit.overview.headline": "snapkit.investigate.report.headline",
    "snapkit.overview.health": "snapkit.analysis.health.health_tables",
    "snapkit.overview.incident": "snapkit.investigate.backups",
    "snapkit.overview.job_rows": "snapkit.investigate.report.job_rows",
    "snapkit.overview.next_steps": "snapkit.investigate.report.checklists",
    "snapkit.overview.page": "snapkit.investigate.report.handout",
    "snapkit.overview.pictures": "snapkit.investigate.overview.charts",
    "snapkit.overview.sections": "snapkit.investigate.report.sections",
    "snapkit.overview.story": "snapkit.investigate.report.facts",
    "snapkit.overview.timeline_svg": "snapkit.investigate.report.timeline_svg",
    "snapkit.parameters": "snapkit._internal.parameters",
    "snapkit.progress": "snapkit._internal.progress",
    "snapkit.redact.letters": "snapkit.investigate.redact.pseudonym_alphabet",
    "snapkit.remedies": "snapkit._internal.remedies",
    "snapkit.report.evidence": "snapkit.checks.evidence",
    "snapkit.report.evidence_folder": "snapkit.checks.evidence_folder",
    "snapkit.report.findings": "snapkit.findings",
    "snapkit.report.hash_chain": "snapkit._internal.hash_chain",
    "snapkit.report.headline": "snapkit._internal.display.health_summary",
    "snapkit.report.picture": "snapkit._internal.display.incident_picture",
    "snapkit.restore.clients.client_status": "snapkit.restore.state.client_status",
    "snapkit.restore.clients.ghosts": "snapkit.restore.clients.dead_allocations",
    "snapkit.restore.clients.raised_index": "snapkit.restore.state.raised_index",
    "snapkit.restore.clients.stubs": "snapkit.restore.clients.held_resources",
    "snapkit.restore.clients.waking": "snapkit.restore.state.client_status",
    "snapkit.restore.clients.workloads": "snapkit.restore.clients.running_jobs",
    "snapkit.restore.confirmation": "snapkit.restore.planning.confirmation",
    "snapkit.restore.disk_commands": "snapkit.restore.sticky.disk_commands",
    "snapkit.restore.job_validation": "snapkit.restore.objects.job_validation",
    "snapkit.restore.next_steps": "snapkit.restore.outcome.next_steps",
    "snapkit.restore.object_files": "snapkit.restore.objects.object_files",
    "snapkit.restore.opening": "snapkit.restore.state.opening",
    "snapkit.restore.outcome.job_rows": "snapkit.restore.screens.outcome_table",
    "snapkit.restore.outcome.outcome_screen": "snapkit.restore.screens.outcome_screen",
    "snapkit.restore.outcome.screen_layout": "snapkit.restore.screens.outcome_layout",
    "snapkit.restore.outcome.step_list": "snapkit.restore.screens.step_list",
    "snapkit.restore.planning.disconnects": "snapkit._internal.model.jobs",
    "snapkit.restore.planning.job_table": "snapkit.restore.screens.plan_table",
    "snapkit.restore.planning.plan_screen": "snapkit.restore.screens.plan_screen",
    "snapkit.restore.planning.screen_layout": "snapkit.restore.screens.plan_layout",
    "snapkit.restore.planning.screen_warnings": "snapkit.restore.screens.plan_warnings",
    "snapkit.restore.restart_offer": "snapkit.restore.outcome.restart_offer",
    "snapkit.restore.run": "snapkit.restore.state.run_context",
    "snapkit.restore.run_context": "snapkit.restore.state.run_context",
    "snapkit.restore.saved_data": "snapkit.restore.sticky.saved_data",
    "snapkit.restore.screen_lines": "snapkit.restore.screens.lines",
    "snapkit.restore.state.replacement": "snapkit.restore.state.session",
    "snapkit.restore.wording": "snapkit.restore.messages",
    "snapkit.runbooks.backups": "snapkit.restore.backup_choice",
    "snapkit.server.days": "snapkit.emulator.served_states",
    "snapkit.snapshot.comparisons": "snapkit.snapshot.condition_operators",
    "snapkit.snapshot.decoder": "snapkit.snapshot.nested_columns",
    "snapkit.snapshot.keys": "snapkit.snapshot.record_keys",
    "snapkit.snapshot.reservations": "snapkit._internal.model.reservations",
    "snapkit.text_files": "snapkit._internal.text_files",
    "snapkit.training.game_day.scene": "snapkit.training.game_day.history",
    "snapkit.training.game_day.world": "snapkit.training.game_day.recovery_checks",
    "snapkit.training.story": "snapkit.training.exercise_files",
    "snapkit.workers": "snapkit._internal.workers",
}
#: An old module -> the modules that now have its names.
SPLIT = {
    "snapkit.cli.demo_lab": ("snapkit.cli.demo", "snapkit.cli.lab"),
    "snapkit.cli.diff_history": ("snapkit.cli.diff", "snapkit.cli.history"),
    "snapkit.cli.recover_rebuild": ("snapkit.cli.recover", "snapkit.cli.rebuild"),
    "snapkit.cli.report_case": ("snapkit.cli.report", "snapkit.cli.case"),
    "snapkit.cli.save_serve": ("snapkit.cli.save", "snapkit.cli.serve"),
}
#: Modules of the library that earlier releases loaded together with others, so programs may use them without an import.
DEFERRED = (
    "snapkit.archive.salvage",
    "snapkit.investigate",
    "snapkit.investigate.charts",
    "snapkit.investigate.charts.chart",
    "snapkit.investigate.charts.frames",
    "snapkit.jupyter",
    "snapkit.snapshot",
)


def current_path(old: str) -> str | None:
    """Return the path that an old path of a module stands for; None if neither it nor a package above it has moved."""
    prefix = old
    while prefix:
        if prefix in MOVED:
            return MOVED[prefix] + old.removeprefix(prefix)
        prefix = prefix.rpartition(".")[0]
    return None


def _has_moved(old: str) -> bool:
    """Whether a path names a module that now exists under another one."""
    new = current_path(old)
    if new is None:
        return False
    from importlib.util import find_spec

    try:
        return find_spec(new) is not None
    except ModuleNotFoundError:  # a package above it does not exist either
        return False


def moved_submodule(package: str, name: str) -> ModuleType:
    """Return a moved or deferred module as the attribute of its old package, for the `__getattr__` of that package."""
    path = f"{package}.{name}"
    if path not in DEFERRED and not _has_moved(path):
        raise AttributeError(f"module {package!r} has no attribute {name!r}")
    return import_module(path)


class MovedModules:
    """Imports a moved module by its old path, without running its code a second time."""

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        """Return how to import a moved module; None for any other."""
        if name in SPLIT or (name.startswith("snapkit.") and _has_moved(name)):
            return ModuleSpec(name, cast("Any", self), is_package=True)
        return None

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python create an empty module."""

    def exec_module(self, module: ModuleType) -> None:
        """Replace the empty module with the current one. A package forwards, because its modules have old paths too."""
        old = module.__name__
        if old in SPLIT:
            for part in SPLIT[old]:
                _copy_names(import_module(part), module)
            return
        current = import_module(current_path(old) or old)
        if hasattr(current, "__path__"):
            module.__doc__ = current.__doc__
            vars(module)["__getattr__"] = partial(_attribute_of_package, old, current)
            vars(module)["__dir__"] = partial(dir, current)
        else:
            sys.modules[old] = current


def _copy_names(source: ModuleType, target: ModuleType) -> None:
    for name, value in vars(source).items():
        if not name.startswith("__"):
            setattr(target, name, value)


def _attribute_of_package(old: str, current: ModuleType, name: str) -> Any:
    if name == "__all__":  # `from … import *`
        return getattr(current, name, [each for each in vars(current) if not each.startswith("_")])
    if hasattr(current, name):
        return getattr(current, name)
    return moved_submodule(old, name)
