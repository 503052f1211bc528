"""The header of the restore wizard: the backup, the cluster, the four steps and the journal."""

from __future__ import annotations

import os
from datetime import UTC, datetime

from snapkit._internal.display.dates import format_date, format_time
from snapkit._internal.display.html import BLUE, escaped
from snapkit._internal.display.text import duration_text
from snapkit._internal.files import path_is_file
from snapkit._internal.shortening import shorten
from snapkit.archive import Source, created_time, describe, open_decrypted, read_meta
from snapkit.archive.io.age_encryption import Identity
from snapkit.errors import SnapshotError
from snapkit.restore.planning.plan import Plan
from snapkit.restore.upload.before.interrupted_restores import EarlierRestore

STEPS = ("Check", "Confirm", "Restore", "Result")


def title_of_backup(src: Source, identity: Identity | None, address: str) -> str:
    """Return the title before there is a plan, as HTML."""
    return _title(src, _describe_backup(src, identity), address)


def title_of_plan(plan: Plan) -> str:
    """Return the title of a planned restore, as HTML."""
    taken = plan.archive["created"]
    age = _format_age(datetime.fromisoformat(taken)) if taken else ""
    return _title(plan.archive["source"], age, f"{plan.live['address']} (ClusterID {plan.live['cluster_id']})")


def steps_html(current: str) -> str:
    """Return the four steps as HTML. `current` is one of `STEPS`."""
    steps, done = [f"{number}. {name}" for number, name in enumerate(STEPS, 1)], STEPS.index(current)
    steps[:done] = [f"{step} ✓" for step in steps[:done]]
    steps[done] = f'<b style="color:{BLUE}" aria-current="step">{steps[done]}</b>'
    return " \N{RIGHTWARDS ARROW} ".join(steps)


def about_earlier(restore: EarlierRestore) -> str:
    """Return sentences that lead to the journal of another restore."""
    name = file_name(restore.plan.archive["source"])
    result = {"restored": "", "rolled back": ", and was rolled back"}.get(restore.state, ", and is NOT FINISHED")
    return (
        f"An earlier restore of this cluster ({name}, {format_time(restore.uploaded, seconds=False)} UTC) has the "
        f"journal {restore.journal.absolute()}{result}. To open it, pass that journal to the wizard."
    )


def file_name(src: Source) -> str:
    return describe(src).rpartition("/")[2]


def _title(src: Source, description: str, cluster: str) -> str:
    backup = f"{file_name(src)} ({description})" if description else file_name(src)
    return f"<b>Restore {escaped(backup)}</b> into {escaped(cluster)}"


def _describe_backup(src: Source, identity: Identity | None) -> str:
    """Return when a local backup was taken, and by which servers. Only the beginning of the file is read."""
    if not isinstance(src, str | os.PathLike) or not path_is_file(src):
        return ""
    try:
        with open_decrypted(src, identity) as stream:
            meta = read_meta(stream)
    except (OSError, SnapshotError):  # the check reports it
        return ""
    parts = []
    if taken := created_time(str(meta.get("ID", ""))):
        parts.append(_format_age(taken))
    servers = (meta.get("Configuration") or {}).get("Servers") or ()
    if hosts := ", ".join(dict.fromkeys(str(server.get("Address")).rpartition(":")[0] for server in servers)):
        parts.append(f"from {shorten(hosts, 100)}")
    return ", ".join(parts)


def _format_age(taken: datetime) -> str:
    return f"taken {format_date(taken)}, {duration_text(datetime.now(UTC) - taken)} ago"
