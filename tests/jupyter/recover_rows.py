"""Stages changes in a cluster, and checks the button in each row."""

import re
import shutil
from pathlib import Path

import snapkit
from snapkit.jupyter.changes_browser import NO_VERSION
from tests.jupyter.controls import select, text_of
from tests.support import agents

TABLES = ("jobs", "acl_policies", "variables")


def write_job(client, word):
    task = {"Name": "app", "Driver": "docker", "Config": {"image": f"example/web:mark-{word}"}}
    job = {"ID": "web", "Name": "web", "Datacenters": ["dc1"], "TaskGroups": [{"Name": "main", "Tasks": [task]}]}
    client.put("/v1/jobs", {"Job": job, "Submission": {"Source": f"# mark-{word}\n", "Format": "hcl2"}})


def write_all(client, word):
    write_job(client, word)
    client.put("/v1/acl/policy/web", {"Name": "web", "Rules": f'namespace "mark-{word}" {{ policy = "read" }}'})
    client.put("/v1/var/web", {"Items": {"mode": f"mark-{word}"}})


def delete_all(client):
    client.delete("/v1/job/web", purge="true")
    client.delete("/v1/acl/policy/web")
    client.delete("/v1/var/web")


def stage(client, folder):
    """Save a series with changes, a deletion, a re-creation and a restore. Return its files."""
    folder.mkdir()
    files = []

    def save():
        files.append(folder / f"{len(files)}.snap")
        client.save(files[-1])

    save()
    for word in ("first", "good"):
        write_all(client, word)
        save()
    delete_all(client)
    save()
    write_all(client, "again")
    save()
    write_job(client, "middle")  # No snapshot has it as the current version.
    write_all(client, "late")
    save()
    delete_all(client)
    write_all(client, "replaced")
    save()
    client.restore(files[1])
    agents.until(lambda: client.get("/v1/var/web").value["Items"] == {"mode": "mark-first"})
    save()
    agents.until(lambda: write_all(client, "last") is None)
    save()
    return files


def marks(text):
    return re.findall(r"mark-(\w+)", text)


def is_web(key):
    return key in (("web",), ("default", "web"))


def recover_to_files(browser):
    """Click Recover, and return the words in all written files."""
    shutil.rmtree("recovered", ignore_errors=True)
    browser._recover_button.click()
    return set(marks("".join(file.read_text() for file in Path("recovered").glob("*"))))


def shown_as_before(browser):
    """Return the word on the left of the selected row's change, or that of its deleted object. Empty for a new one."""
    details = text_of(browser.detail)
    changed = re.search(r"mark-(\w+)(\" { policy = \"read\" })? →", details)
    if changed:
        return {changed[1]}
    return set(marks(details)[:1]) if re.search("purged|deleted|removed", details) else set()


def check_every_row(browser):
    """Compare what Recover writes with what each row shows. Return the words that it wrote, by table."""
    written = {table: set() for table in TABLES}
    for view in {"actions", "objects"} & set(dict(browser.view.options).values()):
        browser.view.value = view
        for position, (table, key) in enumerate(browser._rows.objects):
            if table not in TABLES or not is_web(key):
                continue
            select(browser, position)
            words = recover_to_files(browser)
            if table != "variables" or view == "actions":  # The other view has only their encrypted items.
                assert words == shown_as_before(browser), text_of(browser.detail)
            assert (NO_VERSION in browser.detail.value) == (not words)
            written[table] |= words
    return written


def check_series(files):
    written = check_every_row(snapkit.browse(*files, reveal=True))
    in_snapshots = {"first", "good", "again", "late", "replaced"}
    assert written["jobs"] >= {*in_snapshots, "middle"} - {"replaced"}
    assert written["acl_policies"] == written["variables"] == in_snapshots
    for before, after, word in ((2, 4, "good"), (5, 7, "late"), (1, 8, "first")):
        assert check_every_row(snapkit.browse(files[before], files[after], reveal=True))["acl_policies"] == {word}
