"""No display of a comparison or a history shows a secret, unless somebody asks for it."""

import dataclasses

import pytest

import snapkit
from snapkit.analysis.actions import Series
from snapkit.diff.action_screen import ActionScreen
from snapkit.diff.history import ActionTable, actions_between
from tests.snapshot import leaking
from tests.support import samples

pytestmark = pytest.mark.runs("always")

SECRET = "hunter2"
URL = f"https://me:{SECRET}@host/"


def cluster(version):
    """Return an archive. Between two versions, a job, a token and a policy change, and a node is only rewritten."""
    rules = f'namespace "n" {{ variables {{ path "{URL}{version}" {{ capabilities = ["read"] }} }} }}'
    others = {
        "acl_tokens": [{"AccessorID": f"t{version}", "Name": URL, "SecretID": SECRET}],
        "acl_policies": [{"Name": "p", "Rules": rules}],
        "nodes": [{"ID": "n", "Name": URL, "ModifyIndex": 1 + version}],
    }
    return samples.archive(leaking.tables(f"{SECRET}-{version}", version) | others)


def showing(displays):
    return {name for name, value in displays.items() if SECRET in str(value)}


def test_a_comparison_shows_secrets_only_with_reveal(open_):
    snapshots = [open_(cluster(0)), open_(cluster(1))]

    def displays(**options):
        changes = snapkit.compare(*snapshots, **options)
        frames = ("objects", "managed", "fields", "noise")
        return {name: getattr(changes, name).to_csv() for name in frames} | {
            "changed": changes.get("allocs", "a").to_csv(),
            "added": changes.get("acl_tokens", "t1").to_csv(),
            "text": changes.to_text(),
            "json": changes.to_json(),
            "notebook": changes._repr_html_(),
            "without an action": list(ActionScreen(changes, snapshots, Series(snapshots)).surprises()),
        }

    revealed = displays(reveal=True)
    assert showing(revealed) == set(revealed)
    assert showing(displays()) == set()


def test_a_changed_object_shows_no_record():
    changes = snapkit.compare(cluster(0), cluster(1), key="a key")
    for item in changes.of_job(("n", "j")):
        assert SECRET not in f"{item!r} {dataclasses.asdict(item)}"


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("before", "after", "job", "secret"),
    [
        ("v2.0.5/monday", "v2.0.5/tuesday", "shop/web", "shop/web:1.5.0"),
        ("v2.0.5/tuesday", "v2.0.5/wednesday", "default/metrics-agent", "stratum.example.invalid"),
    ],
    ids=["changed job", "new job"],
)
def test_actions_show_secrets_only_with_reveal(before, after, job, secret, opened):
    snapshots = [opened(before), opened(after)]

    def displays(**options):
        history = snapkit.history(f"jobs/{job}", *snapshots, **options)
        screen = ActionScreen(snapkit.compare(*snapshots, tables=["jobs"], **options), snapshots, Series(snapshots))
        return [
            history.to_text(),
            history.to_frame()["Changes"].to_csv(),
            [history.record(place) for place in range(len(history.frame))],
            actions_between(snapshots, **options).to_text(),
            ActionTable(screen.between, Series(snapshots), **options).to_text(),
            list(screen.sections(screen.between)),
        ]

    assert all(secret in str(display) for display in displays(reveal=True))
    assert not any(secret in str(display) for display in displays())
