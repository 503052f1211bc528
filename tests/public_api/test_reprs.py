"""Each public result has a short repr: a notebook stores it, and a terminal prints it."""

import inspect
import re
import shutil
from contextlib import chdir
from pkgutil import resolve_name

import pytest

import snapkit
from tests.conftest import DATA
from tests.support.reference import documented_names

MAX_LENGTH = 300
#: `a` and `b` are snapshots of two days, `week` has the files of five.
RESULTS = (
    "a",
    "a.archive",
    "a.hits('web')[0]",
    "a.meta",
    "catalog",
    "catalog.history('acl_policies', 'anonymous')",
    "client",
    "client.get('/v1/acl/token/self')",
    "client.save('saved.snap')",
    "cluster",
    "log",
    "next(iter(log.rows(people=True, table='acl_tokens')))",
    "snapkit.Case()",
    "snapkit.PracticeCluster()",
    "snapkit.RestoreDrill()",
    "snapkit.browse(a)",
    "snapkit.browse(a, b)",
    "snapkit.capacity_chart(a)",
    "snapkit.check_backups(catalog)",
    "snapkit.check_backups(catalog).clusters[0]",
    "snapkit.cluster_overview(b)",
    "snapkit.cluster_overview(b).parts[0]",
    "snapkit.compare(a, b)",
    "next(iter(snapkit.compare(a, b).managed_objects))",
    "[each.fields for each in snapkit.compare(a, b).managed_objects if each.fields][0][0]",
    "snapkit.export(a, 'jobs.csv', tables=['jobs'])",
    "snapkit.handout(week[0])",
    "snapkit.open('truncated.snap', salvage=True).salvage",
    "snapkit.plan_restore(client, week[3])",
    "snapkit.preflight(client, week[3])",
    "snapkit.rebuild(DATA / 'who-did-it/server', 'rebuilt.snap')",
    "snapkit.recover(client, week[3], ['jobs/payments/payments'], dry_run=True)",
    "snapkit.redact_snapshot(week[0], 'redacted.snap')",
    "snapkit.triage(a, b)",
    "snapkit.triage(a, b).finding_list[0]",
    "snapkit.verify('truncated.snap')",
    "snapkit.verify('truncated.snap').finding_list[0]",
)


@pytest.fixture(scope="module")
def names(tmp_path_factory):
    folder = tmp_path_factory.mktemp("reprs")
    week = [f"{day}.snap" for day in ("monday", "tuesday", "wednesday", "thursday", "friday")]
    for name in week:
        shutil.copyfile(DATA / "v2.0.5" / name, folder / name)
    (folder / "truncated.snap").write_bytes((folder / week[3]).read_bytes()[:30_000])
    with (
        chdir(folder),
        snapkit.open(week[1]) as a,
        snapkit.open(week[2]) as b,
        snapkit.open_log(DATA / "who-did-it/server") as log,
        snapkit.serve(week[4]) as cluster,
    ):
        catalog = snapkit.Catalog(week[:2], store="store", workers=1)
        client = snapkit.Client(cluster.address, token=cluster.token)
        sources = {"week": week, "a": a, "b": b, "log": log, "catalog": catalog, "cluster": cluster, "client": client}
        yield {"snapkit": snapkit, "DATA": DATA, **sources}


@pytest.mark.parametrize("expression", RESULTS)
def test_a_result_has_a_short_repr_without_secrets(expression, names):
    text = repr(eval(expression, names)).replace(str(DATA), "data")
    assert len(text) <= MAX_LENGTH
    assert not re.search(r"\n| at 0x|\\x[0-9a-f]{2}", text)
    assert names["cluster"].token not in text


def test_no_documented_class_has_the_repr_of_object():
    without_repr = []
    for name in documented_names():
        value = resolve_name(name)
        if inspect.isclass(value) and value.__repr__ is object.__repr__:
            without_repr.append(name)
    assert without_repr == []


@pytest.mark.parametrize("expression", ["snapkit.verify(week[0])", "snapkit.compare(a, b)", "snapkit.triage(a, b)"])
def test_a_result_that_programs_log_prints_one_line_with_the_way_to_its_text(expression, names):
    [line] = str(eval(expression, names)).splitlines()
    assert ".to_text()" in line


def test_a_check_of_backups_shows_its_report(names):
    check = snapkit.check_backups(names["catalog"])
    assert "tuesday.snap" in str(check)
    assert "tuesday.snap" in check._repr_html_()
