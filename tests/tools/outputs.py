"""Compares what commands and public functions say about `data/` with a saved text.

`python -m tests.tools.outputs` prints the differences, and `--save` accepts them. This is no test: a
corrected result or a better wording changes these outputs too.
"""

from __future__ import annotations

import difflib
import hashlib
import os
import re
import shlex
import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pandas as pd

import snapkit
from tests.cli import run
from tests.conftest import DATA

SAVED = Path(__file__).with_suffix(".txt")
LINES = 40  # of each output; a checksum stands for the rest
WIDTH = 180

#: They run in this order, in a copy of `data/`. Later ones use the files of earlier ones.
COMMANDS = """
--help
v2.0.5/thursday.snap
overview v0.12.12/monday.snap
overview who-did-it/friday.snap --json
inspect v2.0.5/friday.snap
inspect who-did-it/server
inspect v1.4.14/raft-snapshots/2-130-1795471879737 --json
show v2.0.5/thursday.snap jobs
show v2.0.5/thursday.snap jobs payments/payments
show v2.0.5/thursday.snap acl_tokens --json
show v2.0.5/friday.snap allocs --where "ClientStatus == 'running'"
show every-table/every-table.snap csi_volumes --json
search v2.0.5/wednesday.snap stratum
search v2.0.5/wednesday.snap client0 --json
sizes v2.0.5/friday.snap
sizes v2.0.5/friday.snap --by job --against v2.0.5/monday.snap
verify v2.0.5/monday.snap
verify --all v2.0.5/thursday.snap
verify --target 1.6.2 v2.0.5/friday.snap
verify --json v1.8.4/tuesday.snap
triage v2.0.5/tuesday.snap v2.0.5/wednesday.snap
triage v2.0.5/monday.snap v2.0.5/friday.snap --json
diff v2.0.5/tuesday.snap v2.0.5/wednesday.snap
diff v2.0.5/thursday.snap v2.0.5/friday.snap --json
diff v1.4.14/monday.snap v1.4.14/tuesday.snap --summary
timeline v2.0.5/wednesday.snap v2.0.5/thursday.snap
timeline v1.8.4/monday.snap v1.8.4/tuesday.snap --json
history acl_policies/anonymous v2.0.5/tuesday.snap v2.0.5/wednesday.snap v2.0.5/thursday.snap
history jobs/shop/web who-did-it/monday.snap --log who-did-it/server
who v2.0.5/friday.snap
who v2.0.5/wednesday.snap --can submit-job --namespace default --against v2.0.5/tuesday.snap
who v2.0.5/wednesday.snap --did
log who-did-it/server
log who-did-it/server --json
recover v2.0.5/thursday.snap jobs/payments/payments variables/payments/psp/credentials --to recovered
rebuild who-did-it/server rebuilt.snap
diff who-did-it/friday.snap rebuilt.snap
redact v2.0.5/thursday.snap shared.snap
verify shared.snap
export v2.0.5/friday.snap tables
report v2.0.5/friday.snap -o friday.html
case leak.jsonl v2.0.5/wednesday.snap acl_tokens b11d19dc --note "Who created this token?"
fleet check 'v*/*.snap' --store fleet
fleet list 'v*/*.snap' --store fleet
fleet history 'v2.0.5/*.snap' acl_policies anonymous --store fleet
fleet growth 'v2.0.5/*.snap' --by job --store fleet
show missing.snap
show v2.0.5/friday.snap jbos
"""

#: `week` has the snapshots of 2.0.5, and `log` the log of a server.
EXPRESSIONS = """
sorted(snapkit.__all__)
week[0].meta
week[0].tables
week[3].jobs
week[3].allocs
week[3].get("jobs", "payments", "payments")
week[3].find("jobs", "payments")
week[2].search("stratum")
list(week[3].objects("namespaces"))
snapkit.actions(*week)
snapkit.actions(log=log)
snapkit.compare(week[1], week[2])
snapkit.compare(week[1], week[2]).objects
snapkit.compare(week[1], week[2]).fields
snapkit.history("jobs/payments/payments", *week)
snapkit.timeline(*week)
snapkit.triage(*week)
snapkit.verify("v2.0.5/friday.snap")
snapkit.verify("v2.0.5/friday.snap", "1.6.2").findings
snapkit.who_could(week[2], "submit-job", "default")
snapkit.who_did(week[2])
log
log.entries
snapkit.rebuild("who-did-it/server", "again.snap")
snapkit.handout("v2.0.5/tuesday.snap", "v2.0.5/wednesday.snap")
snapkit.Catalog("v2.0.5/*.snap", store="fleet").backups
snapkit.Catalog("v2.0.5/*.snap", store="fleet").findings
snapkit.Case("leak.jsonl").to_text()
snapkit.Limits()
"""

#: What varies from run to run.
VARIES = (
    (datetime.now(UTC).strftime("%Y-%m-%dT[0-9:]+Z"), "<now>"),
    (r" at 0x[0-9a-f]+", ""),
    (r"masked:[0-9a-f]{12}", "masked:…"),
    (r"\d+(\.\d+)? (ms|s|seconds?|minutes?|hours?|days?|weeks?|months?|years?)( ago)?\b", "<duration>"),
)


def main() -> None:
    """Compare the outputs with the saved ones, or save them."""
    found = outputs()
    if "--save" in sys.argv:
        SAVED.write_text(found, encoding="utf-8")
        return
    before = SAVED.read_text(encoding="utf-8")
    changes = list(difflib.unified_diff(before.splitlines(), found.splitlines(), "saved", "now", lineterm=""))
    print("\n".join(changes) or "No output has changed.")
    sys.exit(bool(changes))


def outputs() -> str:
    """Return what all commands and expressions print."""
    os.environ["SNAPKIT_REDACT_KEY"] = "0" * 64  # with a random key, the number of replaced secrets varies
    before = Path.cwd()
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(DATA, folder, dirs_exist_ok=True)
        os.chdir(folder)
        try:
            parts = [*_of_commands(), *_of_functions()]
        finally:
            os.chdir(before)
    return "\n".join(_shortened(part.replace(folder, "FOLDER")) for part in parts)


def _shortened(text: str) -> str:
    for pattern, replacement in VARIES:
        text = re.sub(pattern, replacement, text)
    lines = text.splitlines()
    kept = [line[:WIDTH] for line in lines[:LINES]]
    if "\n".join(kept) != "\n".join(lines):
        kept.append(f"… {len(lines)} lines with the checksum {hashlib.sha256(text.encode()).hexdigest()[:12]}")
    return "\n".join([*kept, ""])


def _of_commands() -> Iterator[str]:
    for line in COMMANDS.strip().splitlines():
        ran = run(*shlex.split(line))
        yield f"$ snapkit {line}  # exits with {ran.status}\n{ran.out}{ran.err}"


def _of_functions() -> Iterator[str]:
    with ExitStack() as stack:
        days = ("monday", "tuesday", "wednesday", "thursday", "friday")
        week = [stack.enter_context(snapkit.open(f"v2.0.5/{day}.snap")) for day in days]
        log = stack.enter_context(snapkit.open_log("who-did-it/server"))
        names = {"snapkit": snapkit, "week": week, "log": log}
        for line in EXPRESSIONS.strip().splitlines():
            try:
                shown = _shown(eval(line, names))
            except Exception as error:  # A difference to see, like any other.
                shown = f"{type(error).__name__}: {error}"
            yield f">>> {line}\n{shown}\n"


def _shown(value: Any) -> str:
    if isinstance(value, pd.DataFrame):
        return f"{value.dtypes.to_string()}\n{value.to_csv()}"
    return str(value)


if __name__ == "__main__":
    main()
