"""An expression for each kind of public result, for tests of what holds for all of them."""

import shutil
from contextlib import chdir, contextmanager

import snapkit
from tests.conftest import DATA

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
    "snapkit.Backups(week).focus(snapkit.triage(week))",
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


@contextmanager
def names_in(folder):
    """Work in an empty directory, and yield the variables that the expressions of `RESULTS` use."""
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
