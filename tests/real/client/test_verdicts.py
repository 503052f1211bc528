"""A real server still gives the recorded verdict on each damaged archive. This takes two minutes.

Run with `SNAPKIT_VERDICTS=record` to record the verdicts of the server that NOMAD_BIN names (2.0.5: older ones differ).
The verdict on "the mark of a copy" is from 2.1.1, which agrees with 2.0.5 on all others.
"""

from __future__ import annotations

import json
import os
import re
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from pathlib import Path
from queue import SimpleQueue

import requests

from tests.conftest import ORACLES
from tests.support.agents import RealServer, bootstrap, recorded_release, servers
from tests.support.damage import DAMAGES, FRIDAY, Damage, again, damaged, valid_archive
from tests.support.tokens import token_of

ORACLE = ORACLES / "verdicts.json"
JUDGES = 4  # servers that run in parallel, because they mostly wait

SNAPSHOT = "/v1/operator/snapshot"
SETTLED = 1.0  # A server can still crash this long after it accepted an archive.
TIMEOUT = 10.0  # A leader that is not ready by then counts as locked.

#: Friday's archive with an additional namespace. If it is gone, the state was replaced.
BEFORE = again("namespaces", {"Name": "before"}, Name="shop")(valid_archive(FRIDAY))
#: Damages with these words in their name get their own server. Another one could have the missing key in memory.
OWN_SERVER = "root key"


@dataclass(frozen=True)
class Verdict:
    """The reaction of a server.

    Attributes:
        verdict: `accepts`; `refuses`: an error, and the old state remains; `swapped`: an error, but the new state is
            there (after five seconds, the leader is no longer ready); `dies`; `locked`: the archive's tokens do not
            work, or the leader is never ready.
        status: The HTTP status, or 0 without an answer.
        words: The text of the answer, or the last words of a server that crashed.
    """

    verdict: str
    status: int
    words: str


class Judge:
    """Sends damaged archives to a server, and starts a new server whenever the last one no longer works."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._count = 0
        self._running = ExitStack()
        self._server: RealServer | None = None
        self._token = ""

    def close(self) -> None:
        self._running.close()
        self._server = None

    def judge(self, damage: Damage) -> Verdict:
        server = self._ready(OWN_SERVER in damage.name)
        status, words = 0, ""
        try:
            answer = self._ask("PUT", SNAPSHOT, self._token, damaged(damage))
            status, words = answer.status_code, steady(answer.text.strip())
        except requests.RequestException:
            self._wait_for_end(server, TIMEOUT)
        self._wait_for_end(server, SETTLED)
        if server.process.poll() is not None:
            words = self._last_words()
            self.close()
            return Verdict("dies", status, words)
        which = self._which_state(token_of(damage.base))
        if which == "old":
            return Verdict("refuses" if status != 200 else "ignores", status, words)
        if which == "new":
            self._token = token_of(damage.base)
            return Verdict("accepts" if status == 200 else "swapped", status, words)
        self.close()
        return Verdict("dies" if which == "dead" else "locked", status, words)

    def _ready(self, own: bool) -> RealServer:
        """Return a server that has the original state."""
        if own or self._server is None or not self._restored():
            self.close()
            folder = self._folder / str(self._count)
            folder.mkdir()
            self._count += 1
            (self._server,) = self._running.enter_context(servers(folder, 1))
            self._log = folder / "server0.log"
            self._token = bootstrap(self._server.address)
            if own:
                answer = self._ask("PUT", "/v1/namespace/before", self._token, b'{"Name": "before"}')
                assert answer.status_code == 200, answer.text
            else:
                assert self._restored()
        return self._server

    def _restored(self) -> bool:
        try:
            if self._ask("PUT", SNAPSHOT, self._token, BEFORE).status_code != 200:
                return False
        except requests.RequestException:
            return False
        self._token = token_of(FRIDAY)
        return self._which_state("") == "old"

    def _which_state(self, token: str) -> str:
        """Return `old` or `new`, or `dead` or `locked` if the state can't be read."""
        deadline = time.monotonic() + TIMEOUT
        assert self._server is not None
        while time.monotonic() < deadline:
            try:
                marker = self._ask("GET", "/v1/namespace/before", self._token)
                if marker.status_code == 200:
                    return "old"
                if token and self._ask("GET", "/v1/nodes", token).status_code == 200:
                    return "new"
            except requests.RequestException:
                pass
            if self._server.process.poll() is not None:
                return "dead"
            time.sleep(0.2)
        return "locked"

    def _ask(self, method: str, path: str, token: str, data: bytes | None = None) -> requests.Response:
        assert self._server is not None
        headers = {"X-Nomad-Token": token}
        return requests.request(method, self._server.address + path, data=data, headers=headers, timeout=60)

    def _wait_for_end(self, server: RealServer, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while server.process.poll() is None and time.monotonic() < deadline:
            time.sleep(0.05)

    def _last_words(self) -> str:
        """Return the panic message of a crashed server, without parts that differ each time."""
        lines = self._log.read_text(encoding="utf-8", errors="replace").splitlines()
        panics = [line.strip() for line in lines if line.startswith(("panic:", "fatal error:"))]
        return steady(panics[-1]) if panics else ""


def steady(words: str) -> str:
    """Remove parts that differ each time.

    These are the ID of the server's snapshot, the time of a periodic job's run, and which of two files without a hash
    is named first, because Go's maps have a random order. The level
    at which the decoder gives up depends on how the binary was built.
    """
    words = re.sub(r"\[pos \d+\]: maximum decoding depth", "[pos <number>]: maximum decoding depth", words)
    words = re.sub(r"periodic-\d{10}\b", "periodic-<time>", re.sub(r"\b\d+-\d+-\d{13}\b", "<id>", words))
    return re.sub(r'file missing for "[a-z.]+"', 'file missing for "<name>"', words)


def judged(damages: Sequence[Damage], folder: Path) -> Iterator[tuple[Damage, Verdict]]:
    """Yield the verdicts. Several judges work in parallel."""
    idle: SimpleQueue[Judge] = SimpleQueue()
    for number in range(JUDGES):
        (folder / str(number)).mkdir()
        idle.put(Judge(folder / str(number)))

    def one(damage: Damage) -> Verdict:
        judge = idle.get()
        try:
            return judge.judge(damage)
        except BaseException:
            judge.close()
            raise
        finally:
            idle.put(judge)

    with ThreadPoolExecutor(JUDGES) as pool:
        try:
            futures: list[tuple[Damage, Future[Verdict]]] = [(damage, pool.submit(one, damage)) for damage in damages]
            for damage, future in futures:
                yield damage, future.result()
        finally:
            pool.shutdown(cancel_futures=True)
            while not idle.empty():
                idle.get().close()


def test_a_real_server_still_gives_the_recorded_verdicts(tmp_path: Path) -> None:
    recorded_release()  # skips without one
    found = {damage.name: asdict(verdict) for damage, verdict in judged(DAMAGES, tmp_path)}
    if os.environ.get("SNAPKIT_VERDICTS") == "record":
        text = json.dumps(found, indent=1, ensure_ascii=False)
        ORACLE.write_text(f"{text}\n", encoding="utf-8")
    assert found == json.loads(ORACLE.read_text(encoding="utf-8"))
