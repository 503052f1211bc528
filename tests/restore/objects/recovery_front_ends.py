"""Recovers a job with the command, `recover()`, the runbook or the button."""

import json
import re
import warnings
from pathlib import Path

import pytest

import snapkit
from tests.cli import run
from tests.jupyter.controls import control, select, text_of

OTHER = "preflight.other-cluster"


def register(client, release, command="/bin/true", **group):
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", command]}}
    groups = [{"Name": "g", "Tasks": [task], **group}]
    job = {"ID": "app", "Datacenters": ["dc1"], "Meta": {"release": release}, "TaskGroups": groups}
    client.put("/v1/jobs", {"Job": job})


# Each accident saves some backups, whose names are not in the order of time, and returns the job.


def purged(client, monkeypatch, command="/bin/true"):
    for name in ("c", "a"):
        register(client, name, command)
        client.save(f"backups/{name}.snap")
    client.delete("/v1/job/app", purge="true")
    client.save("backups/b.snap")
    return "default", "app"


def malicious(client, monkeypatch):
    return purged(client, monkeypatch, "xmrig -o stratum+tcp://pool.example.com:3333")


def cluster_id(client):
    with client.snapshot() as state:
        return (state.meta.cluster_id or "")[:8]


# Each front end recovers the job, adds what it has displayed to `shown`, and returns the file that it names.


def by_command(client, job, shown, monkeypatch):
    monkeypatch.setattr("snapkit.cli.commands.recover.note", lambda *lines, **_: shown.extend(lines))
    arguments = "--overwrite", "--accept", OTHER, "--confirm", client.address, "--json"
    return json.loads(run("recover", "backups", "/".join(["jobs", *job]), *arguments).out)["Source"]


def by_python(client, job, shown, monkeypatch):
    with warnings.catch_warnings(action="always"):
        warnings.showwarning = lambda message, *_: shown.append(str(message))
        return snapkit.recover(client, "backups/", [("jobs", *job)], overwrite=True, accept=[OTHER]).source


def by_runbook(client, job, shown, monkeypatch):
    objects = ["/".join(["jobs", *job])]
    runbook = snapkit.RecoverObjects(address=client.address, backup="backups", confirm=cluster_id(client), timeout=0)
    runbook.connect(), runbook.choose_backup(objects), runbook.list_missing(objects)
    shown.extend(detail for detail in runbook.plan(objects, True, OTHER).details if isinstance(detail, str))
    runbook.recover()
    return runbook.chosen.name


def by_button(client, job, shown, monkeypatch):
    pytest.importorskip("ipywidgets")
    browser = snapkit.browse(*Path("backups").iterdir(), client)
    browser.view.value = "actions"
    rows = [row for row, about in enumerate(browser._rows.objects) if about == ("jobs", job)]
    select(browser, max(rows, key=lambda row: browser._rows.action(row).between))
    browser._recover_button.click()
    form = browser.object
    shown.append(text_of(form))
    control(form, "To write").value = cluster_id(client)
    control(form, "Recover").click()
    return re.search(r"from (\S+) \(taken", shown[0])[1]


FRONT_ENDS = [by_button, by_command, by_python, by_runbook]  # The button needs the first purge as its last row.
