"""Stages outages among daily releases and node replacements: `python -m tests.investigate.why.stage_busy NEW_FOLDER`.

It writes the same files as `stage.py`. The key of a node is `[]` if any node of a replaced group is right.
"""

from __future__ import annotations

import json
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.investigate.why.stage import NEEDS_X, SECOND, SLEEP, Stage, mounts, provides, service, variable, where
from tests.support import agents

RETRY = {"ReschedulePolicy": {"Delay": 5 * SECOND, "DelayFunction": "constant", "Unlimited": True}}
BROKEN = "../../../../broken"  # a file outside Nomad
UNTIL_BROKEN = f"while [ ! -e {BROKEN} ]; do sleep 1; done; exit 1"
UNLESS_BAD = f'[ -z "$BAD" ] && {SLEEP}'
ANY_NODE = ["nodes", [], None]
#: The jobs that the pipeline releases every day.
RELEASED = (
    "interpolating", "late-crash", "bad-release", "outside", "tuned-outside", "never", "bad-rotation", "reverted",
    "canary", "check", "nightly", "large", "grown", "provider", "consumer", "broken-twice", "fine",
)  # fmt: skip


def update(**fields):
    deadlines = {"MinHealthyTime": 2 * SECOND, "HealthyDeadline": 8 * SECOND, "ProgressDeadline": 10 * SECOND}
    return {"Update": deadlines | {"MaxParallel": 3} | fields}


class BusyStage(Stage):
    release = 1

    def on(self, node_class, name, **changes):
        constraints = [where("${node.class}", node_class), *changes.pop("constraints", ())]
        return self.job(name, on="^0", constraints=constraints, **changes)

    def pipeline(self, wait=5):
        self.release += 1
        causes = {name: self.job(name, release=self.release) for name in RELEASED}
        time.sleep(wait)
        return causes

    def add(self, name, node_class, **settings):
        self.client(name, node_class=node_class, **settings)
        agents.until(lambda: any(node["Name"] == name and node["Status"] == "ready" for node in self.get("nodes")))

    def retire(self, names, *, purge):
        ids = [self.node(name) for name in names]
        for node in ids:
            self.request("PUT", f"node/{node}/eligibility", {"Eligibility": "ineligible"})
        for node in ids:
            self.request("PUT", f"node/{node}/drain", {"DrainSpec": {"Deadline": -1}})
        time.sleep(3)
        for name, node in zip(names, ids, strict=True):
            self.clients[name].stop()
            if purge:
                self.request("PUT", f"node/{node}/purge")


def first_day(stage):
    for name in "ab":
        stage.add(name, "app", meta={"image": "1", "endpoint": "1", "logs": "yes"})
    stage.add("d", "db", host_volume=[{"files": [{"path": str(stage.work)}]}])
    stage.add("o", "ops", meta={"logs": "yes"})
    stage.add("s", "small", memory_total_mb=500)
    for name in ("bad-rotation", "rotated-outside"):
        stage.variable(f"nomad/jobs/{name}", x="1", y="1")
    stage.on("ops", "provider", script=UNTIL_BROKEN, group=provides("provider") | RETRY)
    agents.until(lambda: stage.is_stable("provider"))
    stage.on("ops", "consumer", template=service("provider"), script=NEEDS_X, group=RETRY)
    stage.on("app", "interpolating", env={"X": "${meta.endpoint}"}, script=NEEDS_X)
    stage.on("app", "large", memory=1100)
    stage.on("app", "moved-outside", script=f"[ ! -e {BROKEN} ] && {SLEEP}")
    stage.on("app", "outside", script=UNTIL_BROKEN)
    stage.on("app", "never", script="exit 1")
    stage.on("app", "fine", count=2)
    stage.on("app", "bad-release", script=f'[ "$RELEASE" -lt 4 ] && {SLEEP}')
    stage.on("app", "reverted", script=UNLESS_BAD, group=update(AutoRevert=True))
    stage.on("app", "canary", script=UNLESS_BAD, group=update(Canary=1, AutoPromote=True))
    stage.on("ops", "late-crash", script=f'[ -z "$BAD" ] && {SLEEP}; sleep 6; exit 1', group=RETRY)
    stage.on("ops", "tuned-outside", script=UNTIL_BROKEN)
    stage.on("ops", "broken-twice", script=f'[ -z "$BAD$WORSE" ] && {SLEEP}')
    stage.on("ops", "check", group=update())
    script = f'case "$X" in [123]) {SLEEP};; esac; exit 1'
    stage.on("ops", "bad-rotation", template=variable("nomad/jobs/bad-rotation"), script=script)
    stage.on("ops", "rotated-outside", template=variable("nomad/jobs/rotated-outside"), script=UNTIL_BROKEN)
    stage.on("db", "database", group=mounts("files"))
    stage.on("small", "grown", memory=100)
    stage.on("small", "neighbour", memory=100)
    stage.job("logs", on="^0", constraints=[where("${meta.logs}", "yes")], top={"Type": "system"})
    stage.periodic("nightly", on="o", script='[ -z "$BAD" ]')
    stage.periodic("hung", on="o")
    agents.until(lambda: all(map(stage.is_stable, ("consumer", "canary", "neighbour"))), 90)
    stage.request("PUT", "job/nightly/periodic/force")
    stage.request("PUT", "job/hung/periodic/force")
    time.sleep(4)
    (stage.folder / "day1.snap").write_bytes(stage.request("GET", "operator/snapshot").content)


def rotate(stage, value):
    for name in ("bad-rotation", "rotated-outside"):
        stage.variable(f"nomad/jobs/{name}", x=value, y="1")


def later_days(stage):
    causes = stage.causes
    rotate(stage, "2")
    stage.job("broken-twice", env={"BAD": "1"})
    stage.pipeline()
    for name in "ef":
        stage.add(name, "app", meta={"image": "2", "endpoint": "1", "logs": "yes"})
    stage.retire("ab", purge=True)
    stage.job("neighbour", count=2)
    stage.pipeline()
    stage.save(2, 2)

    rotate(stage, "3")
    stage.job("broken-twice", env={})
    stage.job("tuned-outside", env={"LOG_LEVEL": "debug"}, memory=32)
    causes["reverted"] = stage.job("reverted", env={"BAD": "1"})
    causes["canary"] = stage.job("canary", env={"BAD": "1"})
    causes["hung"] = stage.job("hung", script=SLEEP)
    time.sleep(3)
    causes["bad-release"] = stage.pipeline()["bad-release"]
    causes["database"] = ["nodes", [stage.node("d")], None]
    stage.add("g", "db")
    stage.retire("d", purge=False)
    stage.pipeline()
    stage.save(3, 8)

    rotate(stage, "4")
    causes["bad-rotation"] = ["variables", ["default", "nomad/jobs/bad-rotation"], None]
    causes["late-crash"] = stage.job("late-crash", env={"BAD": "1"})
    causes["broken-twice"] = stage.job("broken-twice", env={"WORSE": "1"})
    causes["nightly"] = stage.job("nightly", env={"BAD": "1"})
    causes["grown"] = stage.job("grown", count=4)
    check = {"Name": "alive", "Type": "tcp", "Interval": SECOND, "Timeout": SECOND}
    services = {"Services": [{"Name": "check", "Provider": "nomad", "PortLabel": "p", "Checks": [check]}]}
    causes["check"] = stage.job("check", group=update() | services | {"Networks": [{"DynamicPorts": [{"Label": "p"}]}]})
    time.sleep(4)
    stage.pipeline(9)
    (stage.work / "broken").touch()
    causes |= dict.fromkeys(("outside", "tuned-outside", "rotated-outside", "moved-outside", "never"))
    causes |= dict.fromkeys(("provider", "consumer"))
    for name in "hi":
        stage.add(name, "app", meta={"image": "3", "endpoint": "2"}, memory_total_mb=1000)
    stage.retire("ef", purge=True)
    causes |= dict.fromkeys(("interpolating", "large", "logs"), ANY_NODE)
    time.sleep(4)
    stage.pipeline(14)
    (stage.folder / "day4.snap").write_bytes(stage.request("GET", "operator/snapshot").content)
    stage.pipeline()
    stage.save(5, 10)


def main(folder):
    folder.mkdir()
    with TemporaryDirectory(ignore_cleanup_errors=True) as work, ExitStack() as stack:
        stage = BusyStage(stack, Path(work), folder)
        first_day(stage)
        later_days(stage)
        lines = [f"{json.dumps(job)}: {json.dumps(cause)}" for job, cause in sorted(stage.causes.items())]
        (folder / "causes.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
