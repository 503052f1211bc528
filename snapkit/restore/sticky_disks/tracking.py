"""Keeps the journal's record of the saved disks up to date, from the upload until each has arrived."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from snapkit._internal.display.text import key_text
from snapkit.client.typed_reads import list_allocations
from snapkit.findings import CLIENT_ASLEEP, JOB_DATA
from snapkit.restore.clients.job_watch_result import Workloads
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.sticky_disks.arrival import arrival_findings, read_arrivals
from snapkit.restore.sticky_disks.disk_list import DiskRecord, merged, without_earlier_disks
from snapkit.restore.sticky_disks.hand_over import HandOver
from snapkit.restore.sticky_disks.replaced_disks import replaced_disks
from snapkit.restore.sticky_disks.saved_data import data_warnings, waiting_for_data
from snapkit.restore.sticky_disks.script import StickyScript
from snapkit.restore.upload.after.clients_out_of_sync import NOT_PROBED, ignoring, need_restart
from snapkit.restore.upload.check_result import CheckResult
from snapkit.restore.upload.session import RestoreSession

DATA_FIRST = "Put the saved sticky data back before you restart this client. "


def prepare_hand_over(session: RestoreSession, named: Collection[str], workloads: Workloads) -> HandOver:
    """Return the disks that a repair has to look for. A named job may go without a disk that is not in place."""
    run = session.run
    record = _current_record(session)
    if record.disks and named:
        waived = set(record.waived)
        for arrival in read_arrivals(run.find_client(), record.disks, session.sent, workloads):
            _, job_id = arrival.job
            is_named = job_id in named or key_text(arrival.job) in named
            if is_named and arrival.progress not in ("ready", "arrived"):
                waived.add(arrival.disk.source)
        record = record._replace(waived=frozenset(waived))
        session.record_disks(record)
    return HandOver(run.find_client(), run.journal, record.pending)


def check_disks(session: RestoreSession, checked: CheckResult) -> CheckResult:
    """Return a copy with the progress of the saved disks, the jobs that wait for data, and their findings."""
    workloads = checked.workloads
    assert workloads is not None
    record = _current_record(session)
    arrivals = []
    if record.disks:
        arrivals = read_arrivals(session.run.find_client(), record.disks, session.sent, workloads)
    repair = checked.repair
    findings = list(arrival_findings(arrivals, record, held=repair.without_data if repair else ()))
    if repair is not None:
        findings += data_warnings(session, repair)
    is_full_repair = repair is not None and not ignoring(checked.probes or ())
    findings += replaced_disks(session, workloads, is_repair=is_full_repair)
    checked = replace(checked, arrivals=arrivals, unchecked_data=waiting_for_data(session, workloads))
    return _with_data_first(checked.with_findings(findings, instead_of=[JOB_DATA]))


def _with_data_first(checked: CheckResult) -> CheckResult:
    """Add the order to the findings that advise an agent restart, because they are shown above the steps."""
    is_data_next = checked.held_for_data and not need_restart(checked)
    prefix = DATA_FIRST if is_data_next else ""
    findings = []
    for finding in checked.report.finding_list:
        if finding.check in (CLIENT_ASLEEP, NOT_PROBED):
            findings.append(replace(finding, advice=prefix + finding.advice.removeprefix(DATA_FIRST)))
        else:
            findings.append(finding)
    return replace(checked, report=replace(checked.report, finding_list=tuple(findings)))


def retire_lists(session: RestoreSession, checked: CheckResult, *, has_steps: bool) -> None:
    """Retire the list of a restore that is finished or rolled back. Otherwise, make sure that `put-back` has it."""
    run = session.run
    record = session.disk_record
    if record is None or record.is_finished:
        return
    if session.is_rollback and not session.done_since_upload(JournalStep.END):
        StickyScript.of_restore(run.plan, run.journal.path).retire()
    on_the_way = [each for each in checked.arrivals if each.progress != "arrived"]
    if not has_steps and all(each.disk.source in record.waived for each in on_the_way):
        session.sticky_script.retire()
        session.record_disks(record._replace(is_finished=True))
    elif checked.held_for_data:
        session.sticky_script.assign(record.disks)


def _current_record(session: RestoreSession) -> DiskRecord:
    """Add the disks that were saved after the upload. That is possible until a client notices the restored state."""
    record = session.disk_record or DiskRecord()
    script = session.sticky_script
    if record.is_finished or not script.lists():
        return record
    recorded = {disk.source for disk in record.disks}
    later = [disk for disk in without_earlier_disks(script.listed()) if disk.source not in recorded]
    if not session.has_new_servers:  # The check before the upload has left the lines without a target out.
        later = [disk for disk in later if disk.target]
    if later:
        # An allocation that the servers list was started after the upload, so it was saved for another one.
        listed = {stub.ID for stub in list_allocations(session.run.find_client())}
        later = [disk for disk in later if disk.source not in listed]
    if later:
        record = record._replace(disks=tuple(merged(later, record.disks)))
        session.record_disks(record)
    return record
