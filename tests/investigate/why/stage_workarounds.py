"""Stages outages whose cause is not the last change: `python -m tests.investigate.why.stage_workarounds NEW_FOLDER`.

It writes day1.snap to day4.snap. Every job works on day 1. Day 2 has the removals, day 3 the workarounds, and day 4 the
releases that end them. `workarounds/` is a recording on Nomad 1.11.3.
"""

from __future__ import annotations

import sys
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.investigate.why.stage import SECOND, SLEEP, Stage, variable, where
from tests.support import agents

#: A task appends a line to a file with its job's name whenever it starts well.
MARK = 'echo "$RELEASE" >> "$MARKS"'
APP = f'[ "$X" = 1 ] && [ -z "$BAD" ] && {MARK} && {SLEEP}'
NEVER = {"ReschedulePolicy": {"Attempts": 0, "Unlimited": False}}
ONE_RESTART = {"RestartPolicy": {"Attempts": 1, "Delay": SECOND, "Interval": 3600 * SECOND, "Mode": "fail"}}
QUICK = {"Update": {"MinHealthyTime": 2 * SECOND, "MaxParallel": 1, "ProgressDeadline": 0}}
YEARLY = {"Enabled": True, "SpecType": "cron", "Spec": "0 0 29 2 *", "ProhibitOverlap": True}
BATCH, PERIODIC = {"Type": "batch"}, {"Type": "batch", "Periodic": YEARLY}
HOT_FIX = "X=1"  # a template that reads nothing
PATIENCE = 240


class Week(Stage):
    def app(self, name, **changes):
        defaults = {"script": APP, "template": HOT_FIX, "mode": "noop", "group": NEVER | QUICK}
        spec = defaults | self.jobs.get(name, {}) | changes
        self.job(name, **spec | {"env": spec.get("env", {}) | {"MARKS": str(self.work / name)}})

    def batch(self, name, **changes):
        self.app(name, **{"group": NEVER} | changes)

    def starts(self, name):
        """Return how often a task of a job has started well."""
        file = self.work / name
        return len(file.read_text().split()) if file.exists() else 0

    def statuses(self, name):
        return [alloc["ClientStatus"] for alloc in self.get(f"job/{name}/allocations")]

    def wait(self, condition):
        return agents.until(condition, PATIENCE)

    def pass_deployments(self, *names):
        self.wait(lambda: all(map(self.is_stable, names)))

    def deployment(self, name):
        """Return the deployment of a job's current version. It is empty until the scheduler has created it."""
        newest = self.get(f"job/{name}/deployment") or {}
        return newest if newest.get("JobVersion") == self.get(f"job/{name}")["Version"] else {}

    def fail_deployments(self, *names):
        self.wait(lambda: all(self.deployment(name).get("Status") == "failed" for name in names))

    def collect(self, name):
        """Have Nomad collect the allocations of a job that has failed.

        Nomad only queues a collection. So this requests exactly one: a second could run late, and collect what follows.
        """
        self.wait(lambda: sorted(self.statuses(name)) == ["complete", "failed"])
        self.wait(lambda: all(each["Status"] != "pending" for each in self.get(f"job/{name}/evaluations")))
        self.request("PUT", "system/gc")
        self.wait(lambda: not self.statuses(name))

    def miss_variables(self, *names):
        def waits(name):
            allocs = self.get(f"job/{name}/allocations")
            return any(alloc["ClientStatus"] == "pending" and "Missing: nomad.var" in str(alloc) for alloc in allocs)

        self.wait(lambda: all(map(waits, names)))

    def launch(self, name):
        """Launch a periodic job, and return the ID of the run."""
        evaluation = self.request("POST", f"job/{name}/periodic/force").json()["EvalID"]
        return self.get(f"evaluation/{evaluation}")["JobID"]

    def is_blocked(self, name):
        return any(each["Status"] == "blocked" for each in self.get(f"job/{name}/evaluations"))

    def drain(self, name):
        node = self.node(name)
        self.request("PUT", f"node/{node}/drain", {"DrainSpec": {"Deadline": -1}})
        self.wait(lambda: all(each["ClientStatus"] != "running" for each in self.get(f"node/{node}/allocations")))
        self.wait(lambda: not self.get(f"node/{node}")["Drain"])

    def eligibility(self, name, value):
        self.request("PUT", f"node/{self.node(name)}/eligibility", {"Eligibility": value})

    def back_up(self, day):
        path = self.folder / f"day{day}.snap"
        path.write_bytes(self.request("GET", "operator/snapshot").content)
        return path


def own(name):
    return variable(f"nomad/jobs/{name}")


def monday(week):
    for name in "abcd":
        week.client(name)
    week.wait(lambda: [node["Status"] for node in week.get("nodes")] == ["ready"] * 4)
    week.eligibility("d", "ineligible")
    agents.wait_for_key(week.server.address, week.token)
    readers = ("stale", "hotfix-var", "hotfix-item", "same-day", "at-risk", "collected")
    readers += ("recreated", "hotfix-value", "late")
    for name in readers:
        week.variable(f"nomad/jobs/{name}", x="1", other="a")
        week.app(name, template=own(name))
    week.variable("nomad/jobs/crashed", x="1", other="a")
    script = f"grep -q X=1 local/env && {APP}"
    week.app("crashed", template=own("crashed"), script=script, group=NEVER | QUICK | ONE_RESTART)
    week.variable("nomad/jobs/hotfix-nightly", x="1", other="a")
    week.batch("hotfix-nightly", top=PERIODIC, template=own("hotfix-nightly"))
    week.variable("nomad/jobs/optional", x="1", level="debug")
    week.app("optional", template=own("optional").replace("{{ end }}", "\nLEVEL={{ .level }}{{ end }}"))
    week.variable("shared/db", x="1")
    week.policy("db", "hotfix-policy", "shared/*", "read")
    week.app("hotfix-policy", template=variable("shared/db"))
    week.variable("nomad/jobs/moved", x="1")
    week.app("moved", template=own("moved"), on="c")
    week.app("paused", count=2)
    week.app("pinned", on="ab")
    week.batch("pinned-nightly", on="ab", top=PERIODIC, script=MARK)
    week.batch("crunch", on="c", top=BATCH)
    week.batch("crunch-nightly", on="c", top=PERIODIC)
    week.pass_deployments(*readers, "crashed", "optional", "hotfix-policy", "moved", "paused", "pinned")
    week.app("moved", on="ac")  # it stays on c, but may move
    pin = [where("${node.unique.id}", week.node("b"))]
    week.app("pinned", constraints=pin)
    week.app("pinned-nightly", constraints=pin)
    week.pass_deployments("pinned", "moved")
    runs = [week.launch("pinned-nightly"), week.launch("crunch-nightly"), "crunch"]
    week.wait(lambda: [week.statuses(run) for run in runs] == [["complete"], ["running"], ["running"]])


def tuesday(week):
    week.variable("nomad/jobs/collected", other="a")
    week.stop_allocations("collected")
    week.collect("collected")
    week.variable("nomad/jobs/optional", x="1")
    week.variable("nomad/jobs/hotfix-item", other="b")
    week.variable("nomad/jobs/hotfix-value", x="wrong", other="a")
    for name in ("hotfix-var", "at-risk", "moved", "same-day", "recreated"):
        week.request("DELETE", f"var/nomad/jobs/{name}")
    for name in ("recreated", "hotfix-nightly", "crashed"):
        week.variable(f"nomad/jobs/{name}", other="a")
    week.app("late", env={"BAD": "yes"})
    week.request("DELETE", "acl/policy/db")
    for name in ("optional", "hotfix-var", "hotfix-item", "hotfix-policy", "hotfix-value", "recreated"):
        week.app(name, release=2)
    for name in ("stale", "same-day"):
        week.app(name, release=2, template=HOT_FIX)
    week.pass_deployments("optional", "stale", "same-day")
    week.variable("nomad/jobs/stale", other="a")
    week.drain("c")
    week.miss_variables("hotfix-var", "hotfix-policy", "moved")
    week.fail_deployments("hotfix-item", "hotfix-value", "recreated", "late")
    week.eligibility("c", "eligible")


def wednesday(week):
    fixed = ("hotfix-var", "hotfix-item", "hotfix-policy", "hotfix-value", "recreated")
    for name in fixed:
        week.app(name, release=3, template=HOT_FIX)
    week.app("hotfix-nightly", template=HOT_FIX)
    week.variable("nomad/jobs/late", other="a")
    week.variable("nomad/jobs/moved", x="1")
    week.pass_deployments(*fixed)
    week.wait(lambda: "running" in week.statuses("moved"))


def thursday(week):
    week.app("optional", release=4, env={"BAD": "yes"})
    for name in ("stale", "same-day", "hotfix-var", "hotfix-item", "hotfix-value", "recreated", "hotfix-nightly"):
        week.app(name, release=4, template=own(name))
    [alloc] = week.get("job/crashed/allocations")
    week.wait(lambda: "X=1" not in week.request("GET", f"client/fs/cat/{alloc['ID']}?path=main/local/env").text)
    week.request("POST", f"client/allocation/{alloc['ID']}/signal", {"Signal": "SIGKILL"})
    week.app("hotfix-policy", release=4, template=variable("shared/db"))
    week.app("train", on="d")
    week.app("paused", release=4, group=NEVER | {"Update": {"MinHealthyTime": 20 * SECOND, "MaxParallel": 1}})
    deployment = week.wait(lambda: week.deployment("paused"))["ID"]
    week.request("PUT", f"deployment/pause/{deployment}", {"DeploymentID": deployment, "Pause": True})
    week.drain("b")
    node = week.node("b")
    week.clients["b"].stop()
    week.request("PUT", f"node/{node}/purge")
    run = week.launch("pinned-nightly")
    week.fail_deployments("optional", "stale", "hotfix-item", "hotfix-value", "recreated")
    week.wait(lambda: week.statuses("crashed") == ["failed"])
    week.miss_variables("hotfix-var", "hotfix-policy", "same-day")
    week.wait(lambda: all(map(week.is_blocked, ("pinned", "train", run))))
    week.wait(lambda: week.starts("paused") > 2 and week.statuses("paused").count("running") == 2)


def staged_week(week):
    """Play the four days, and return their snapshots."""
    files = []
    for number, day in enumerate((monday, tuesday, wednesday, thursday), 1):
        day(week)
        files.append(week.back_up(number))
    return files


if __name__ == "__main__":
    folder = Path(sys.argv[1])
    folder.mkdir()
    with TemporaryDirectory(ignore_cleanup_errors=True) as work, ExitStack() as stack:
        staged_week(Week(stack, Path(work), folder))
