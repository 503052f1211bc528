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
    "snapkit.restore.state": "snapkit.restore.upload",
    "snapkit.restore.sticky": "snapkit.restore.sticky_disks",
    "snapkit.runbooks.lock_out": "snapkit.runbooks.steps.lost_token",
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
    "snapkit.archive.age": "snapkit.archive.io.age_encryption",
    "snapkit.archive.finding": "snapkit.archive.discovery.find_backups",
    "snapkit.archive.raft": "snapkit.archive.raft_snapshots",
    "snapkit.archive.walking": "snapkit.archive.io.globbing",
    "snapkit.archive.wrapping": "snapkit.archive.wrappers.unwrapping",
    "snapkit.bundled": "snapkit._internal.bundled",
    "snapkit.checks.container": "snapkit.checks.backup.archive_file",
    "snapkit.checks.directory": "snapkit.checks.server.data_directory",
    "snapkit.checks.subject": "snapkit.checks.check_input",
    "snapkit.cli.cluster": "snapkit.cli.save_serve",
    "snapkit.cli.full_restore": "snapkit.cli.commands.restore",
    "snapkit.cli.investigate": "snapkit.cli.diff_history",
    "snapkit.cli.learn": "snapkit.cli.demo_lab",
    "snapkit.cli.pages": "snapkit.cli.report_case",
    "snapkit.cli.recovery": "snapkit.cli.recover_rebuild",
    "snapkit.cli.rights": "snapkit.cli.commands.who",
    "snapkit.client.result": "snapkit.client.upload_result",
    "snapkit.files": "snapkit._internal.files",
    "snapkit.fleet.keys": "snapkit.investigate.fleet.missing_root_keys",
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
    "snapkit.restore.clients.client_status": "snapkit.restore.upload.after.clients_out_of_sync",
    "snapkit.restore.clients.ghosts": "snapkit.restore.clients.dead_allocations",
    "snapkit.restore.clients.raised_index": "snapkit.restore.upload.before.raised_index",
    "snapkit.restore.clients.stubs": "snapkit.restore.clients.held_resources",
    "snapkit.restore.clients.waking": "snapkit.restore.upload.after.clients_out_of_sync",
    "snapkit.restore.clients.workloads": "snapkit.restore.clients.job_watch_result",
    "snapkit.restore.confirmation": "snapkit.restore.planning.confirmation",
    "snapkit.restore.disk_commands": "snapkit.restore.sticky_disks.disk_commands",
    "snapkit.restore.job_validation": "snapkit.restore.objects.job_validation",
    "snapkit.restore.next_steps": "snapkit.restore.outcome.next_steps",
    "snapkit.restore.object_files": "snapkit.restore.objects.object_files",
    "snapkit.restore.opening": "snapkit.restore.upload.before.begin_or_resume",
    "snapkit.restore.outcome.job_rows": "snapkit.restore.screens.outcome_table",
    "snapkit.restore.outcome.outcome_screen": "snapkit.restore.screens.outcome_screen",
    "snapkit.restore.outcome.screen_layout": "snapkit.restore.screens.outcome_layout",
    "snapkit.restore.outcome.step_list": "snapkit.restore.screens.outcome_steps",
    "snapkit.restore.planning.disconnects": "snapkit._internal.model.jobs",
    "snapkit.restore.planning.job_table": "snapkit.restore.screens.plan_table",
    "snapkit.restore.planning.plan_screen": "snapkit.restore.screens.plan_screen",
    "snapkit.restore.planning.screen_layout": "snapkit.restore.screens.plan_layout",
    "snapkit.restore.planning.screen_warnings": "snapkit.restore.screens.plan_warnings",
    "snapkit.restore.restart_offer": "snapkit.restore.outcome.restart_offer",
    "snapkit.restore.run": "snapkit.restore.upload.run_context",
    "snapkit.restore.run_context": "snapkit.restore.upload.run_context",
    "snapkit.restore.saved_data": "snapkit.restore.sticky_disks.saved_data",
    "snapkit.restore.screen_lines": "snapkit.restore.screens.lines",
    "snapkit.restore.state.replacement": "snapkit.restore.upload.session",
    "snapkit.restore.wording": "snapkit.restore.messages",
    "snapkit.runbooks.backups": "snapkit.restore.newest_backup_of_cluster",
    "snapkit.server.days": "snapkit.emulator.served_states",
    "snapkit.snapshot.comparisons": "snapkit.snapshot.condition_operators",
    "snapkit.snapshot.decoder": "snapkit.snapshot.nested_columns",
    "snapkit.snapshot.keys": "snapkit.snapshot.record_keys",
    "snapkit.snapshot.reservations": "snapkit._internal.model.reservations",
    "snapkit.text_files": "snapkit._internal.text_files",
    "snapkit.training.game_day.scene": "snapkit.training.game_day.history",
    "snapkit.training.game_day.world": "snapkit.training.game_day.repair_checks",
    "snapkit.training.story": "snapkit.training.exercise_files",
    "snapkit.workers": "snapkit._internal.workers",
}
#: An old package and a new one -> the modules that have moved. `old:new` has also got another name.
REGROUPED = {
    ("snapkit.analysis.access", "snapkit.analysis.access"): (
        "authority:token_resolution names:deciding_rules permissions:holder_permissions rules:policy_parser"
    ),
    ("snapkit.analysis.actions", "snapkit.analysis.actions"): (
        "details:detail_for_rules listing:action_table root_keys:root_key_rotations summaries:summary_for_rules"
    ),
    ("snapkit.analysis.health", "snapkit.analysis.health"): (
        "notes:restart_and_revert_notes reasons:reason_text tasks:task_failures"
    ),
    ("snapkit.analysis.log", "snapkit.analysis.log"): "outcomes:write_verdicts versions:written_objects",
    ("snapkit.archive", "snapkit.archive"): "raft_directory:directory_as_source series_files:path_expansion",
    ("snapkit.archive", "snapkit.archive.discovery"): "backup_search:find_backups",
    ("snapkit.archive", "snapkit.archive.format"): "checksums records targz value_limits",
    ("snapkit.archive", "snapkit.archive.io"): (
        "age_encryption globbing locations:file_listing pipes spool storage:object_storage"
    ),
    ("snapkit.archive", "snapkit.archive.wrappers"): "other_files:not_a_snapshot sniffing unwrapping",
    ("snapkit.checks", "snapkit.checks"): "as_backup:accept_wrapped_backup",
    ("snapkit.checks", "snapkit.checks.backup"): (
        "archive_file job_settings:retired_job_settings references state_bin target_release"
    ),
    ("snapkit.checks", "snapkit.checks.server"): (
        "data_directory directory_log:raft_log directory_owner:file_owner directory_peers:peers"
    ),
    ("snapkit.cli", "snapkit.cli"): "corrections:did_you_mean",
    ("snapkit.cli", "snapkit.cli.commands"): (
        "disk_usage:sizes_of_directory fleet log redact restore restore_dialog restore_outcome restore_plan show "
        "timeline triage verify who why"
    ),
    ("snapkit.investigate.fleet", "snapkit.investigate.fleet"): (
        "backup:backup_metadata check:nightly_check check_result:nightly_check_output clusters:cluster_grouping "
        "links:symlink_targets notes:nightly_check_notes problems:nightly_check_problems "
        "root_keys:missing_root_keys unread:unread_backups writer:store_writer"
    ),
    ("snapkit.investigate.triage", "snapkit.investigate.triage"): (
        "changed_values:value_change_kinds deciding_values:action_text_details display:html_output "
        "exposures:exposed_tokens granted_access:uses_of_granted_access lines:action_list_types "
        "links:finding_links listing:action_list new_content:content_indicators permissions:permission_indicators "
        "questions:whom_to_ask routines:recurrence_counter settings:changed_job_settings terminal:terminal_output"
    ),
    ("snapkit.investigate.triage", "snapkit.investigate.triage.leak_review"): (
        "acl_grants:acl_grant_text acl_review job_differences lock_out:lock_out_rows "
        "net_differences:baseline_differences rotation_list"
    ),
    ("snapkit.investigate.why", "snapkit.investigate.why"): (
        "causes:suspect_ranking changes:suspect_texts diagnoses:causes_without_write hosts:node_suspects "
        "inputs:task_input_suspects job_repairs:advice_to_revert_job nodes:node_history "
        "readiness:restart_obstacles recoveries:advice_to_recover suspects:suspect_types"
    ),
    ("snapkit.jupyter", "snapkit.jupyter"): (
        "browser:base_browser calendar:calendar_browser changes:changes_browser events:timeline_browser "
        "explorer:snapshot_browser explorer_rows:snapshot_browser_rows findings:verify_browser "
        "links:snapshot_browser_links summary:record_summary tree:record_tree"
    ),
    ("snapkit.restore.clients", "snapkit.restore.clients"): (
        "eligibility:temporary_ineligibility ineligible_clients:no_eligible_node job_goals:desired_counts "
        "job_traits:restart_safety running_jobs:job_watch_result singleton_wait:wait_for_removed_tasks "
        "unreachable:orphaned_allocations"
    ),
    ("snapkit.restore.objects", "snapkit.restore.objects"): "comparison:live_differences target:target_region",
    ("snapkit.restore.planning", "snapkit.restore.planning"): (
        "impact:object_effects job_effect:job_effect_types key_checks:root_key_checks "
        "node_effects:job_effect_prediction node_findings:job_effect_findings plan_content:plan_types"
    ),
    ("snapkit.restore.screens", "snapkit.restore.screens"): "numbering:plan_steps step_list:outcome_steps",
    ("snapkit.restore.state", "snapkit.restore.upload.after"): (
        "absent_clients:stranded_jobs after_restore:compare_with_backup client_status:clients_out_of_sync "
        "collected:garbage_collected removed_allocations state_check"
    ),
    ("snapkit.restore.state", "snapkit.restore.upload.before"): (
        "interrupted:interrupted_restores opening:begin_or_resume planned_restore:confirm_plan raised_index "
        "rollback:confirm_rollback"
    ),
    ("snapkit.runbooks", "snapkit.runbooks.engine"): (
        "inputs:prompts mode:real_or_practice next_runbook practice:practice_incident screen:show_and_scroll "
        "step_runner summary timeline tokens:tokens_in_backup"
    ),
    ("snapkit.runbooks", "snapkit.runbooks.steps"): "suggestion:suggested_objects",
    ("snapkit.runbooks", "snapkit.runbooks.steps.lost_token"): "access_step:regain_access_step leak_step:rotation_step",
    ("snapkit.runbooks", "snapkit.runbooks.steps.restore"): (
        "job_report plan_details repair_steps restore_steps:final_steps upload_step"
    ),
    ("snapkit.runbooks", "snapkit.runbooks.steps.servers"): "backup_comparison",
    ("snapkit.runbooks.lock_out", "snapkit.runbooks.steps.lost_token"): (
        "leftovers:remaining_access procedure:lock_out_writes steps:lock_out_step way_back:bring_back_plan "
        "way_back_step:bring_back_step ways_in:access_without_token"
    ),
    ("snapkit.snapshot", "snapkit.snapshot"): (
        "actors:recorded_tokens extract:fleet_store_tables paths:field_paths patterns:search_patterns "
        "root_keys:wrapped_root_keys volumes:host_volume_users"
    ),
    ("snapkit.training.game_day", "snapkit.training.game_day"): "copies:runbook_copies recovery_checks:repair_checks",
}
MOVED |= {
    f"{old}.{word.split(':')[0]}": f"{new}.{word.split(':')[-1]}"
    for (old, new), words in REGROUPED.items()
    for word in words.split()
}
#: An old module -> the modules that now have its names.
SPLIT = {
    "snapkit.cli.read": (
        "snapkit.cli.commands.inspect",
        "snapkit.cli.commands.overview",
        "snapkit.cli.commands.search",
        "snapkit.cli.commands.sizes",
        "snapkit.cli.commands.export",
    ),
    "snapkit.cli.demo_lab": ("snapkit.cli.commands.demo", "snapkit.cli.commands.lab"),
    "snapkit.cli.diff_history": ("snapkit.cli.commands.diff", "snapkit.cli.commands.history"),
    "snapkit.cli.recover_rebuild": ("snapkit.cli.commands.recover", "snapkit.cli.commands.rebuild"),
    "snapkit.cli.report_case": ("snapkit.cli.commands.report", "snapkit.cli.commands.case"),
    "snapkit.cli.save_serve": ("snapkit.cli.commands.save", "snapkit.cli.commands.serve"),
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
