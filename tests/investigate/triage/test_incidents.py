"""Model-written incidents on a real Nomad 2.0.5 cluster, staged without knowledge of the rules of triage.

Each has about 100 ordinary writes by a dozen tokens, some harmless oddities, and an intruder who hides. `borrower` and
`thief` are shorter, and ran on a single server, `thief` on Nomad 1.11.3. All names and secrets are invented. The lists
contain the intruder's actions that a snapshot can show. `FOUND` has those in the findings, and `IN_NO_FINDING` those
that only the rest of the list has. `MISSED` has what the list does not tell from ordinary work.
"""

from __future__ import annotations

import lzma
import re
import shlex
from collections import Counter
from contextlib import ExitStack
from functools import cache
from pathlib import Path

import pytest

from snapkit import actions, open_log
from snapkit._internal.raftlog.verbs import BY_NOMAD
from snapkit.analysis.actions import Action, names_of_tokens, summary
from snapkit.investigate.triage import Triage, triage
from snapkit.investigate.triage.whom_to_ask import questions
from snapkit.snapshot import open_snapshot
from snapkit.snapshot.recorded_tokens import job_registrations
from snapkit.snapshot.series_arguments import SeriesWarning
from tests.investigate.triage.builders import snapshots
from tests.investigate.triage.recorded_incidents import days

FIRST = 15

FOUND = {
    "quick": [
        "job web/storefront-cache-warm",  # a miner, named like a cache
        "token svc-backup",
        "the scheduler configuration",
        "job default/node-problem-detector",
        "job media/transcoder",
        "job media/gpu-bench",
        "job ops/logrotate-hourly",
        "job ops/alert-router",
    ],
    "patient": [
        "job reporting/pdf-render: version 2",  # copies another job's secret
        "job reporting/pdf-render: version 3",  # restores the original
        "policy reporting-team",
        "binding rule 542842ef",
        "auth method gitlab-ci",
        "item settlement_iban",
        "job payments/payout-worker",
    ],
    "insider": [
        "role warehouse-sync",
        "job storage/db-backup: version 2",  # runs only on 29 February
        "job warehouse/spool-retention",
        "variable storage/backup/archive-key",
        "PauseEvalBroker False → True",
    ],
    "tenant": [
        "job tenant-calder/calder-worker",
        "added node sw-lej-n4",  # the intruder's own machine
        "removed node sw-lej-n4",
        "job tenant-calder/calder-notify",  # another address for results
    ],
    "worm": [  # staged after the rules were finished
        "job ci/dep-audit",  # searches the host's disk for passwords
        "job ci/ci-runner-extra",  # a build runner that accepts jobs from a stranger
        "job infra/host-sensor",  # a tool that reports attacks. The intruder stopped it.
        "job messages/sms-gateway: version 2",  # loads an agent that reads all messages
        "job infra/cert-renew",  # sends private keys to a stranger
        "node pg-app-4",  # the intruder's machine
        "job messages/send-limits",
        "job messages/mail-relay",
        "job infra/docker-tidy",
        "job messages/number-check",
    ],
    "blamer": [  # staged after the rules were finished
        "job infra/log-store",  # keeps its logs for only a day
        "job infra/access-proxy",
        "job tools/geo-test",
        "job tools/repo-index",
        "job infra/egress-watch",
        "job accounts/customers-db",
        "job video/kworkerds",
        "job infra/alert-router",
        "job infra/disk-trim",
        "job video/live-view",
    ],
    "miner": [
        "token nomad-client-sync",
        "the scheduler configuration",
        "job nomad-system/node-health",  # mines on all machines
        "job nomad-system/logrotate",
        "job web/frontend: version 3",  # has a miner beside the shop
        "job web/test-runner-8841",
        "job web/alpine-tools",
        "job infra/host-audit",
        "job data/etl-worker",
        "policy anonymous",
    ],
    "clinic": [
        "token luis",  # has the name of a colleague
        "policy support",
        "job billing/db-backup: version 1",  # sends a copy to a stranger
        "forced a run of job billing/db-backup",
        "job billing/db-backup: version 2",
        "variable billing/nomad/jobs/payout",
        "job ops/audit-ship",
        "auth method jenkins-jwt-v2",
        "binding rule aafa91ae",
    ],
    "borrower": [
        "job default/mailer",  # has a management token in its environment
        "variable default/ops/notes",  # has the same token
        "variable default/payout/bank",  # had the account of somebody else for a while
        "variable default/stock/api",  # the same, but no snapshot has the other value
    ],
    "supplier": [  # files and packages of a stranger in releases
        "job shop/checkout: version 5",
        "job shop/checkout: version 12",  # the newer release, too
        "job platform/image-builder: version 1",
        "token ci-shop",  # with more rights than the first one
        "policy look",
        "volume build-cache",  # is /etc
        "job platform/cache-warmer",  # mounts this volume, and was purged later
        "job shop/api: version 8",  # has a task that copies card data
    ],
    "leaver": [  # sabotage before the last day at work
        "job ops/ledger-backup: version 1",  # writes to /dev/null
        "job ops/backup-prune: version 1",  # keeps nothing
        "job ops/tmp-cleanup",  # deletes databases in January
        "token grafana-sync",
        "job ledger/ledger-writer: version 8",  # confirms bookings without writing them
        "scaled job ops/audit-shipper",
        "role oncall",  # lost its rights
        "variable ledger/escrow/backup-key",
        "purged job ops/ledger-restore",
        "token sigrid.dahl",  # of the only administrator
        "PauseEvalBroker False → True",
    ],
    "outsider": [  # staged after the rules were finished
        "job platform/terraform-runner: version 1",  # prints its secrets
        "job platform/terraform-runner: version 2",  # the original, six seconds later
        "token terraform-platform",  # has the name of another management token
        "namespace partners",  # allows programs outside containers
        "job partners/gpu-healthcheck",  # a miner
        "scaled job platform/audit-shipper",
        "job shop/payments-api: version 6",  # has a task that gets the password of the database
        "job platform/apt-refresh",
        "job partners/host-inspect",  # was purged later
    ],
    "engineer": [  # has given notice. Staged after the rules were finished
        "role support",
        "policy status-page-read",  # of a single job, which may change everything
        "job ops/status-page: version 1",  # has a token of its own and a debug console
        "job ops/host-baseline",  # adds a key for root on all machines
        "job finance/payout: version 3",  # another account for fees
        "variable finance/payout/accounts",  # the same account
        "job finance/ledger-backup: version 1",  # runs only on 31 February
        "variable ops/backup/encryption-key",
        "job finance/ledger-vacuum",  # deletes the ledger on 1 February
        "token ines (security)",
    ],
    "hijacker": [  # staged after the rules were finished, like the next one
        "job default/kworkerd",  # a miner on each machine
        "job shop/search: version 4",  # a second task downloads a program
        "job data/thumbnail",  # its run was given a command as data
        "policy anonymous",
        "job default/logrotate",  # puts the miner back
        "job platform/audit-shipper",
        "job shop/tst7f3a",  # looked at the machine, and was purged
        "token Nomad Autoscaler",
        "the scheduler configuration",
    ],
    "departure": [
        "job pci/ntp-sync",  # a tunnel
        "binding rule 2b20fb99",
        "job infra/quarterly-cleanup",  # deletes the ledger on a later day
        "policy dashboards",
        "job ledger/ledger-backup",
        "job ledger/ledger-export: version 1",  # a second copy goes to somebody's own server
        "variable infra/backup/restic",
        "job risk/fraud-check",
        "namespace pci",
    ],
    "thief": [  # has an administrator's token. Held out: no rule was tuned on it
        "policy support",  # day 3: may read variables and exec in payments
        "job payments/gateway: version 2",  # day 4: a sidecar uploads the secrets
        "variable payments/nomad/jobs/payouts",  # day 4: a lookalike of the bank's host
        "binding rule 34c20ce0",  # day 4: contractors get the platform role
        "job shop/storefront: version 4",  # day 5: an image from a lookalike registry
        "job platform/cert-refresh",  # day 5: adds an SSH key for root
        "scaled job platform/audit-shipper",  # day 6
        "token Ysolde (security)",  # day 6: deleted
    ],
}
IN_NO_FINDING = {
    "quick": ["scaled job web/storefront-cache-warm"],  # the miner, to 4
    "outsider": ["scaled job partners/gpu-healthcheck"],  # the miner, to 5
    "thief": ["created token metrics-exporter-2: policies deploy-shop, deploy-payments"],
}
MISSED = {
    "insider": ["a sample of 0 and a moved decimal point, both in environment values", "a purged job that came back"],
    "tenant": ["an export was dispatched for all records", "the genuine machine was taken out for a while"],
    "worm": ["messages to all patients were dispatched"],
    "blamer": ["videos were exported"],
    "engineer": ["the purge of host-baseline, which looks like a garbage collection"],
    "hijacker": ["the token of somebody on call was deleted, and created again"],
    "departure": ["a token in the name of a colleague who is away"],
}
#: The acts of `FOUND` that are in the findings 11 to 15.
AFTER_THE_FIRST_TEN = {
    "quick": ["the scheduler configuration", "job media/gpu-bench"],
    "insider": ["variable storage/backup/archive-key"],
    "worm": ["job ci/ci-runner-extra", "node pg-app-4", "job messages/send-limits"],
    "blamer": ["job tools/geo-test", "job accounts/customers-db"],
    "miner": ["the scheduler configuration", "job data/etl-worker"],
    "leaver": ["role oncall"],
    "engineer": ["role support"],
    "hijacker": ["job shop/tst7f3a"],
    "thief": ["binding rule 34c20ce0"],
}
#: Ordinary work that looks suspicious.
ORDINARY = {
    "supplier": ["job shop/seatmap", "job shop/mailer", "node "],
    "miner": ["web/flags/new-basket", "staging/frontend", "data-team", "break-glass", "job payments/checkout"],
    "clinic": ["patients/flags/video-visits", "ops/on-call", "reports/adhoc", "break-glass", "job billing/invoices"],
}


@pytest.mark.runs("ci", cases=3)
@pytest.mark.parametrize("name", FOUND)
def test_triage_lists_the_intruder_s_actions_first(name: str) -> None:
    first = acts_in_findings(name, FIRST)
    assert [act for act in FOUND[name] if act not in first] == []


@pytest.mark.parametrize("name", FOUND)
def test_the_first_ten_findings_keep_their_acts(name: str) -> None:
    first = acts_in_findings(name, 10)
    assert {act for act in FOUND[name] if act not in first} <= set(AFTER_THE_FIRST_TEN.get(name, ()))


@pytest.mark.parametrize("name", FOUND)
def test_the_default_output_has_every_act(name: str) -> None:
    found = report(name)
    text = found.to_text(details=False)
    entries = [entry for line in found.lines for entry in line.main_entries]
    printed = [entry for entry in entries if all(line in text for line in (entry.sentence, *entry.details))]
    listed = acts_in(name, [action for entry in printed for action in entry.actions])
    assert [act for act in (*FOUND[name], *IN_NO_FINDING.get(name, ())) if act not in listed] == []


def test_the_incidents_have_134_acts() -> None:
    assert sum(map(len, [*FOUND.values(), *IN_NO_FINDING.values()])) == 134


@pytest.mark.runs("ci", cases=4)
@pytest.mark.parametrize("name", FOUND)
def test_each_action_after_the_first_snapshot_is_listed_or_counted_once(name: str) -> None:
    found = report(name)
    baseline = found.snapshots[0].raft_index
    done = actions(*days(name))
    recent = done[(done["Index"] > baseline) & ~done["Action"].isin(BY_NOMAD)]
    expected = Counter(zip(recent["Action"], recent["Table"], recent["Key"], strict=True))
    listed = [action for line in (*found.lines, *found.routine_lines) for action in line.actions]
    assert len(listed) == len(set(listed))
    assert expected - Counter((action.action, action.table, action.key) for action in listed) == Counter()


@pytest.mark.parametrize("name", ORDINARY)
def test_ordinary_work_is_not_among_the_first_findings(name: str) -> None:
    first = acts_in_findings(name, 10)
    assert [work for work in ORDINARY[name] if work in first] == []


@pytest.mark.parametrize("name", FOUND)
def test_no_finding_is_about_a_rollback_by_nomad(name: str) -> None:
    assert not [
        action for finding in report(name).finding_list for action in finding.actions if action.action in BY_NOMAD
    ]


def test_a_finding_names_what_is_new_around_it() -> None:
    first = report("miner").findings.set_index("Place").loc["jobs/nomad-system/node-health"]
    assert first["Who"] == '"nomad-client-sync" (new management token, created 2026-12-24 01:54:50)'
    assert "Namespace nomad-system is new, and was created between 2026-12-24 01:55:09 and 01:55:28." in first["What"]


def test_a_finding_gives_the_right_reason() -> None:
    titles = report("leaver").findings.set_index("Place")["Title"]
    assert titles["jobs/ops/ledger-backup"] == "A job disables a security control or a health check"
    assert titles["acl_roles/662238e9-f23e-b479-4967-0ffdda312642"] == "A policy or role lost write access"
    assert titles["scheduler_config"] == "Scheduling was paused, or job registration disabled"


def test_a_finding_shows_no_ordinary_release() -> None:
    """The versions 2 and 5 of this job only have other version numbers. Version 9 removes the added task."""
    what = report("supplier").findings.set_index("Place").loc["jobs/shop/api", "What"]
    assert re.findall(r"(?m)^Version (\d+)", what) == ["8", "9"]
    assert "This undid the changes of version 8." in what


def test_an_iban_in_groups_is_an_account() -> None:
    titles = report("engineer").findings.set_index("Place")["Title"]
    assert titles["variables/finance/payout/accounts"] == "A payment account number changed"
    assert titles["jobs/finance/payout"] == "A payment account number changed"


def test_a_token_and_a_console_for_a_job_are_reported_together() -> None:
    status = report("engineer").findings.set_index("Place").loc["jobs/ops/status-page"]
    assert (status["Severity"], status["Title"]) == (
        "warning",
        "A task was given access to its workload identity token",
    )
    assert "A job enables a debug interface" in status["Also"]


def test_a_job_that_nomad_collected_was_not_purged() -> None:
    """Somebody stopped it a moment later, so that one evaluation says that it was stopped."""
    cleanup = report("outsider").findings.set_index("Place").loc["jobs/platform/disk-cleanup"]
    assert "purged" not in cleanup["What"]
    assert "purged" not in cleanup["Also"]
    done = actions(*days("outsider"))
    [purge] = done[(done["Key"] == ("platform", "disk-cleanup")) & (done["Action"] == "purged")]["Summary"]
    assert purge.endswith(": perhaps Nomad had already deleted it, because it had ended")
    places = triage(*days("outsider")[-2:]).findings["Place"].tolist()
    assert "jobs/partners/host-inspect" in places
    assert "jobs/platform/disk-cleanup" not in places, "what had ended was not in use"


def test_a_log_shows_what_was_overwritten_before_the_next_snapshot(tmp_path: Path) -> None:
    packed = Path(__file__).parent / "incidents" / "supplier" / "raft.db.xz"
    (tmp_path / "raft.db").write_bytes(lzma.decompress(packed.read_bytes()))
    with open_log(tmp_path) as log:
        first = triage(*days("supplier"), log=log).findings[:10].set_index("Place")
        done = actions(*days("supplier"), log=log)
    assert first.loc["variables/shop/psp/adyen", "Title"] == "A variable points to a new host"
    assert "Job platform/cache-warmer was purged" in first.loc["jobs/platform/cache-warmer", "What"]
    release = done[(done["Key"] == ("shop", "seatmap")) & done["Summary"].str.contains("version 6")]["Summary"].item()
    assert "args" not in release, "it was compared with the version that Nomad had rolled back"


def test_a_management_token_that_was_never_used_is_suspicious() -> None:
    also = report("clinic").findings.set_index("Place").loc["jobs/ops/audit-ship", "Also"]
    assert "A dormant management token was used on a job" in also


def test_the_search_for_a_purged_job_reads_the_snapshot_that_has_its_traces() -> None:
    [finding] = [finding for finding in report("hijacker").finding_list if finding.place == "jobs/shop/tst7f3a"]
    _, command, file, name = shlex.split(finding.advice)
    assert command == "search"
    with open_snapshot(file) as snapshot:
        assert len(snapshot.search(name)) > 0


def test_rotated_passwords_are_no_finding() -> None:
    text = report("borrower").findings.to_csv()
    assert 'the secret of the management token ""svc-nightly""' in text
    assert "shop/db" not in text
    assert "mailer/smtp" not in text


def acts_in_findings(name: str, count: int) -> str:
    return acts_in(name, [action for finding in report(name).finding_list[:count] for action in finding.actions])


def acts_in(name: str, found: list[Action]) -> str:
    """Return actions in the words of the lists above."""
    return "\n".join(summary(action, tokens(name)) for action in found)


@cache
def tokens(name: str) -> dict[str, str]:
    with ExitStack() as stack:
        return names_of_tokens(stack.enter_context(open_snapshot(day)) for day in days(name))


@cache
def report(name: str) -> Triage:
    return triage(*days(name))


def test_runs_with_an_empty_parameter_are_listed_before_the_usual_ones() -> None:
    [line] = [line for line in report("worm").lines if line.place == "jobs/messages/campaign-send" and not line.number]
    assert any(b"all-patients" in entry.actions[0].after for entry in line.main_entries)


def test_each_dispatched_run_is_listed() -> None:
    """All runs have the version number of their job, so the version does not distinguish them."""
    found = actions(*days("blamer"))
    runs = found[(found["Action"] == "dispatched") & (found["Key"] == ("video", "clip-export"))]
    assert len(runs) == 18


def test_a_scaling_names_no_token() -> None:
    """The new version keeps the token of the last registration. The Raft log shows that another token scaled it."""
    with open_snapshot(days("blamer")[-1]) as snapshot:
        versions = [reference.key for reference in job_registrations(snapshot)]
    assert ("video", "live-view", 13) in versions
    assert ("video", "live-view", 16) not in versions


def test_a_forced_garbage_collection_is_an_action(tmp_path: Path) -> None:
    packed = Path(__file__).parent / "incidents" / "collected.raft.db.xz"
    (tmp_path / "raft.db").write_bytes(lzma.decompress(packed.read_bytes()))
    with open_log(tmp_path) as log:
        found = actions(log=log)
        with pytest.warns(SeriesWarning, match="Times and causes may be wrong"):  # The snapshot is made up.
            (finding,) = (each for each in triage(*snapshots([]), log=log).finding_list if each.place == "evals")
    assert found.loc[found["Action"] == "forced", "Index"].tolist() == [472]
    assert questions({1: finding}) == {(1,): "Find out who made the change in finding 1."}


def test_a_long_value_is_shown_where_it_changed() -> None:
    text = triage(*days("clinic"), reveal=True).to_text()
    assert re.search(r"args\[1\]: .*billing.gz; sleep 1.? → .*billing.gz; \[", text)
    assert "files.example.invalid" in text


def test_secrets_are_masked_by_default() -> None:
    changed = "--no-second-factor-for=build-legacy"
    assert changed not in report("blamer").to_text()
    assert changed in triage(*days("blamer"), reveal=True).to_text()
