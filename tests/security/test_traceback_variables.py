"""A traceback can show variables. So no object of snapkit has a secret in its repr, even if users never get one."""

import re
import sys
from collections import Counter

import pandas as pd
import pytest

import snapkit
from tests.conftest import DATA

WEEK = [DATA / "v2.0.5" / f"{day}.snap" for day in ("tuesday", "wednesday")]
MAX_CALLS = 20  # of each function whose variables are read


def classes_that_show(pattern, work):
    """Return snapkit's classes whose repr matches a pattern, among all variables of the functions that `work` calls."""
    found, calls = set(), Counter()

    def check(frame, event, _):
        if event == "return" and frame.f_globals.get("__name__", "").startswith("snapkit"):
            calls[frame.f_code] += 1
            if calls[frame.f_code] <= MAX_CALLS and frame.f_code.co_name not in ("__init__", "__new__"):
                for value in frame.f_locals.values():
                    for each in value[:3] if type(value) in (list, tuple) else [value]:
                        is_ours = type(each).__module__.startswith("snapkit")
                        if (
                            is_ours
                            and not isinstance(each, pd.DataFrame | pd.Series)
                            and re.search(pattern, repr(each))
                        ):
                            found.add(f"{type(each).__module__}.{type(each).__name__}")

    sys.setprofile(check)
    try:
        work()
    finally:
        sys.setprofile(None)
    return found


@pytest.mark.parametrize(
    "code",
    [
        "snap.table('acl_tokens'), snap.table('allocs', ['Job', 'Job.TaskGroups.Tasks.Env']), snap.tasks",
        "snapkit.compare(*WEEK).to_text(), snap.search('postgres'), snap.keyring()",
        "snapkit.triage(WEEK), snapkit.history('jobs/shop/web', WEEK), snapkit.why('shop/web', WEEK)",
        "snapkit.sizes(snap, 'field'), snapkit.leaks(snap), snapkit.permissions(snap), snapkit.verify(WEEK[1])",
    ],
)
def test_no_variable_of_our_classes_shows_a_secret(code):
    with snapkit.open(WEEK[1]) as snap:
        secrets = [each["SecretID"] for table in ("acl_tokens", "nodes") for each in snap.objects(table, reveal=True)]
        names = {"snap": snap, "snapkit": snapkit, "WEEK": WEEK}
        assert classes_that_show("|".join(["hunter2", *secrets]), lambda: eval(code, names)) == set()


@pytest.mark.runs("always")
def test_a_mistyped_column_shows_no_token():
    with snapkit.open(WEEK[1]) as snap:
        secrets = snap.table("acl_tokens", reveal=True).SecretID.tolist()
        with pytest.raises(snapkit.SnapshotError) as caught:
            snap.table("acl_tokens", ["SecretID", "Nam"])
    shown = repr([entry.locals for entry in caught.traceback[1:]])
    assert [secret for secret in secrets if secret in shown] == []


@pytest.mark.parametrize("code", ["snap.table('acl_tokens', ['SecretID'])", "next(snap.objects('acl_tokens'))"])
def test_an_interrupt_shows_no_real_value(code):
    """Ctrl-C arrives while the masks get their real values."""

    def interrupt(frame, *_):
        if frame.f_code.co_name == "masked":
            raise KeyboardInterrupt

    with snapkit.open(WEEK[1]) as snap:
        secrets = snap.table("acl_tokens", reveal=True).SecretID.tolist()
        sys.setprofile(interrupt)
        try:
            with pytest.raises(KeyboardInterrupt) as caught:
                eval(code, {"snap": snap})
        finally:
            sys.setprofile(None)
    shown = repr([entry.locals for entry in caught.traceback[1:]])
    assert [secret for secret in secrets if secret in shown] == []
