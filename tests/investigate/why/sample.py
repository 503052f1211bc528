"""Creates the snapshots in data/outage on a real cluster: `python -m tests.investigate.why.sample NEW_FOLDER`."""

from __future__ import annotations

import sys
import time
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.investigate.why.stage import NEEDS_X, SECOND, Stage, provides, service, variable
from tests.support import agents


def week(stage):
    def save(day, wait=8):
        time.sleep(wait)
        (stage.folder / f"{day}.snap").write_bytes(stage.request("GET", "operator/snapshot").content)

    def release(number):
        stage.job("blog", on="b", release=number)
        agents.until(lambda: stage.is_stable("blog"))

    stage.client("a")
    stage.client("b")
    agents.until(lambda: [node["Status"] for node in stage.get("nodes")] == ["ready"] * 2)
    stage.variable("shared/db", x="1")
    stage.policy("checkout-db", "checkout", "shared/*", "read")
    stage.job("catalog", on="b", group=provides("catalog"))
    stage.job("checkout", template=variable("shared/db"))
    stage.job("search", memory=1000)
    agents.until(lambda: all(map(stage.is_stable, ("catalog", "checkout", "search"))))
    stage.job("storefront", on="b", template=service("catalog"), script=NEEDS_X)
    for name in ("checkout", "search"):  # they stay on a, but may move
        stage.job(name, on="ab")
    release(1)
    save("monday")
    stage.policy("checkout-db", "checkout", "shared/reporting/*", "read")
    release(2)
    save("tuesday")
    stage.job("analytics", on="b", memory=1500)
    stage.meta("a", patched="yes")
    release(3)
    save("wednesday")
    stage.request("PUT", f"node/{stage.node('a')}/drain", {"DrainSpec": {"Deadline": 10 * SECOND}})
    release(4)
    save("thursday", 15)
    stage.request("DELETE", "job/catalog")
    save("friday", 12)


if __name__ == "__main__":
    folder = Path(sys.argv[1])
    folder.mkdir()
    with TemporaryDirectory(ignore_cleanup_errors=True) as work, ExitStack() as stack:
        week(Stage(stack, Path(work), folder))
