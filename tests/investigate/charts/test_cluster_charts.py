"""The charts of a cluster: what their labels say, and that they stay legible for large and hostile snapshots."""

import html
import re
from functools import cache
from xml.etree import ElementTree as ET

import pytest
from matplotlib.collections import PathCollection
from matplotlib.colors import to_hex

import snapkit
from snapkit._internal.display.theme import LIGHT
from snapkit.analysis.health.cluster_health import ClusterHealth
from snapkit.analysis.health.job_states import NOT_FINE
from snapkit.investigate.charts.node_columns import distinguishing_parts
from snapkit.investigate.charts.placement_rows import placement_rows
from snapkit.investigate.charts.tokens import ActionMark, _chart_rows
from tests.conftest import DATA, path_of
from tests.support import samples

LARGER = DATA / "larger" / "larger.snap"
HOSTILE = "$\\frac{$ <script>alert(1)</script>\x1b\u202e 節點 " * 20


def labels(chart, colour=""):
    """Return the texts of a chart, or those in one colour."""
    texts = re.findall(r"<text ([^>]*)>([^<]*)</text>", chart._repr_svg_())
    return [html.unescape(text) for attributes, text in texts if colour in attributes]


def cluster(names, datacenters=2, pools=1):
    """Return a snapshot with a node, a job and an allocation for each name. The last is failed, on a full node."""
    nodes, jobs, allocs = [], [], []
    for number, name in enumerate(names):
        is_last = number == len(names) - 1
        capacity = {"Cpu": {"CpuShares": 1000}, "Memory": {"MemoryMB": 1024}}
        node = {"ID": f"n{number}", "Name": name, "Status": "ready", "SchedulingEligibility": "eligible"}
        node |= {"Datacenter": f"dc{number % datacenters}", "NodePool": f"p{number % pools}"}
        nodes.append(node | {"NodeResources": capacity})
        group = {"Name": "g", "Count": 2 if is_last else 1}
        jobs.append({"Namespace": "ns", "ID": name, "Type": "service", "TaskGroups": [group]})
        task = {"Cpu": {"CpuShares": 950 if is_last else 100}, "Memory": {"MemoryMB": 256}}
        alloc = {"Namespace": "ns", "JobID": name, "TaskGroup": "g", "NodeID": f"n{number}", "NodeName": name}
        alloc |= {"DesiredStatus": "run", "AllocatedResources": {"Tasks": {"t": task}}, "Job": jobs[-1]}
        alloc |= {"CreateTime": 1_700_000_000 * 10**9, "ModifyTime": 1_700_000_060 * 10**9}
        allocs.append(alloc | {"ID": f"a{number}", "Name": f"{name}.g[0]", "ClientStatus": "running"})
    allocs.append(allocs[-1] | {"ID": "failed", "Name": f"{names[-1]}.g[1]", "ClientStatus": "failed"})
    return snapkit.open(samples.archive({"nodes": nodes, "jobs": jobs, "allocs": allocs}))


@cache
def large():
    return cluster([f"x{number:04}" for number in range(1000)])


def test_capacity_shows_the_fullest_of_1000_nodes_and_sums_up_the_others():
    chart = snapkit.capacity_chart(large(), most=5)
    texts = labels(chart)
    assert [text for text in texts if text.startswith("x")] == ["x0999", "x0000", "x0001", "x0002", "x0003"]
    assert {"498 more in dc0", "497 more in dc1", "95%", "50 of 498 GHz"} <= set(texts)
    assert chart.to_frame()[["Nodes", "AllocatedMemoryMB"]].sum().tolist() == [1000, 1000 * 256]


@pytest.mark.parametrize("most", [1, 20])
def test_capacity_does_not_offer_a_draining_node(most):
    rows = snapkit.capacity_chart(LARGER, most=most).to_frame()
    usable = rows[rows.Schedulable]
    assert (usable.TotalMemoryMB - usable.AllocatedMemoryMB).sum() == 34_144
    assert rows.Name[~rows.Schedulable].str.contains("draining|ineligible|not schedulable").all()


def test_the_map_shows_the_worst_of_1000_jobs_and_nodes():
    texts = labels(snapkit.placement_chart(large(), most=5))
    assert next(text for text in texts if text.startswith("ns/")) == "ns/x0999"
    assert {"995 other jobs", "dc0", "dc1", "500 nodes", "healthy"} <= set(texts)
    assert sum(int(text) for text in texts if text.isdigit()) == 1001, "each allocation is in one cell"


@pytest.mark.parametrize(
    ("datacenters", "pools", "first", "count"),
    [(1, 1, "ready", 1), (1, 3, "pool p0", 3), (2, 3, "p0/dc0", 6), (5, 4, "dc0", 5), (20, 1, "dc0", 9)],
)
def test_a_large_cluster_is_grouped_as_finely_as_fits(datacenters, pools, first, count):
    rows = snapkit.placement_chart(cluster([f"x{number}" for number in range(60)], datacenters, pools)).to_frame()
    assert (rows.Nodes.min(), rows.Nodes.nunique()) == (first, count)
    assert (rows.Running.sum(), rows.Failed.sum()) == (60, 1)


def test_the_map_has_each_reason_in_full():
    chart = snapkit.placement_chart(LARGER)
    text = "".join("".join(labels(chart)).split())
    reasons = chart.to_frame().dropna(subset="Nodes").Why
    assert reasons.str.len().max() > 50
    assert all("".join(why.split()) in text for why in reasons)


def test_each_unhealthy_job_has_a_row_whatever_the_limit():
    with snapkit.open(LARGER) as snap:
        rows = {row.name: row for row in placement_rows(ClusterHealth(snap), 3)}
        health = snapkit.health(snap)
    unhealthy = health[health.State.isin(NOT_FINE) & (health.ParentID == "")]
    assert {name for name, row in rows.items() if row.tone in ("down", "impaired")} == set(
        map("/".join, unhealthy.index)
    )
    assert sum(row.word == "down" for row in rows.values()) == unhealthy.Down.sum() == 12
    assert not rows["default/wiki"].allocations
    assert [tone for _, tone in rows["shop/wishlist"].allocations] == ["impaired"], "its allocation is pending"


def test_unhealthy_jobs_that_do_not_fit_are_counted():
    job = {"Namespace": "ns", "Type": "service", "TaskGroups": [{"Name": "g", "Count": 1}]}
    with snapkit.open(samples.archive({"jobs": [job | {"ID": f"j{number}"} for number in range(50)]})) as snap:
        rows = placement_rows(ClusterHealth(snap), 5)
    assert (len(rows), rows[-1].name, rows[-1].word) == (6, "45 other jobs", "down")


def test_the_frame_of_the_map_has_jobs_on_no_node_last():
    chart = snapkit.placement_chart(LARGER)
    unplaced = chart.to_frame().tail(8)
    assert repr(chart) == "<Chart 12 of 45 jobs are down, 1 batch job failed, and node app-3 is down>"
    assert unplaced.Nodes.isna().all()
    assert unplaced.set_index("Job").Why["default/wiki"] == "no node has the CNI plugins"


def test_capacity_names_the_scarce_resource_and_the_node_that_is_down():
    texts = labels(snapkit.capacity_chart(LARGER))
    assert texts[0] == "3 of 8 schedulable nodes have 90% or more of their memory allocated"
    assert "Without app-3, which is down" in texts[1]


@pytest.mark.parametrize(
    ("names", "parts"),
    [
        (["app-1.example.com", "app-2.example.com"], ["app-1", "app-2"]),
        (["app.east", "app.west"], ["app.east", "app.west"]),
        (["10.0.0.1", "192.0.2.1"], ["10.0.0.1", "192.0.2.1"]),
        (["ip-10-1-140-188.ec2.internal", "ip-10-1-141-7.ec2.internal"], ["…140-188", "…141-7"]),
    ],
)
def test_long_names_of_nodes_keep_what_tells_them_apart(names, parts):
    assert distinguishing_parts(names, 13) == parts


def test_the_data_of_a_chart_has_the_same_columns_without_rows():
    empty, monday = samples.archive({"namespaces": [{"Name": "n"}]}), path_of("v2.0.5/monday")
    for chart in (snapkit.placement_chart, snapkit.capacity_chart, snapkit.allocation_chart, snapkit.token_chart):
        without, with_rows = chart(empty).to_frame(), chart(monday).to_frame()
        assert (len(without), len(with_rows) > 0, list(without)) == (0, True, list(with_rows))


def test_the_map_names_the_reason_and_the_state_of_a_node():
    texts = labels(snapkit.placement_chart(path_of("v2.0.5/wednesday")))
    assert texts[texts.index("payments/payments") + 1] == "degraded"
    assert any(text.startswith("3 of 4 running") for text in texts)
    assert "ineligible" in texts
    assert "batch/train" not in texts, "it is stopped"


def test_allocations_show_the_job_that_fails():
    chart = snapkit.allocation_chart(path_of("v2.0.5/monday"))
    assert "payments/payments is degraded: 2 of 4 allocations failed, and 2 are running" in labels(chart)
    assert labels(chart, LIGHT["down"]) == ["failed"] * 2
    assert labels(chart).count("v0, exit code 137, 1 restart") == 2


def test_allocations_show_since_when_nothing_runs():
    assert "nothing runs" in labels(snapkit.allocation_chart(LARGER, "shop/recommender"))
    assert "nothing runs" not in labels(snapkit.allocation_chart(LARGER, "data/import-stock")), "a batch job ends"


def test_allocations_of_a_named_job_have_its_versions():
    with snapkit.open(path_of("v2.0.5/tuesday")) as snap:
        assert {"v0", "v2"} <= set(labels(snapkit.allocation_chart(snap, "shop/web")))
        assert sum(" on client" in text for text in labels(snapkit.allocation_chart(snap, "web", most=3))) == 3
        with pytest.raises(snapkit.SnapshotError, match="shop/nothing"):
            snapkit.allocation_chart(snap, "shop/nothing")


def test_a_purged_job_can_still_have_allocations():
    alloc = {"ID": "a", "Namespace": "ns", "JobID": "gone", "CreateTime": 10**18, "ClientStatus": "complete"}
    assert {"v0", "complete"} <= set(labels(snapkit.allocation_chart(samples.archive({"allocs": [alloc]}), "ns/gone")))


def test_the_intruder_has_the_first_lane():
    case = DATA / "who-did-it"
    chart = snapkit.token_chart(*case.glob("*.snap"), log=snapkit.open_log(case / "server"))
    lanes = [text for text in labels(chart) if text in ("deploy bot", "svc-metrics", "carol (contractor)")]
    assert lanes == ["svc-metrics", "carol (contractor)", "deploy bot"]
    texts = labels(chart)
    number = texts[texts.index("registered job default/metrics-agent") + 1]
    assert number in labels(chart, LIGHT["paper"]), "an urgent finding has a filled number"
    assert repr(chart).endswith("4 by svc-metrics>")


def test_errors_are_the_largest_dots_of_the_token_chart():
    figure = snapkit.token_chart(DATA / "nightly/intrusion").figure
    sizes = {LIGHT["change"]: [], LIGHT["paper"]: [], LIGHT["faint"]: []}  # by the colour inside a dot
    for axes in figure.axes:
        for dots in axes.collections:
            if isinstance(dots, PathCollection):
                sizes[to_hex(dots.get_facecolor()[0])].extend(dots.get_sizes())
    errors, warnings, others = sizes.values()
    assert len(errors) == 3, "the policy's two changes are periods of a few seconds"
    assert min(errors) > max(warnings)
    assert min(warnings) > max(others)


def test_1000_tokens_share_lanes_and_lose_no_action():
    marks = [ActionMark(f"token {number % 1000}", "registered job", number, number) for number in range(5000)]
    marks.append(ActionMark("token 999", "changed policy", 5000, 5000, 1, "error"))
    rows = list(_chart_rows(marks, 16))
    assert len(rows) == 12
    assert (rows[1].lane, rows[1].text, rows[-1].lane) == ("token 999", "changed policy", "990 other tokens")
    assert sorted(mark for row in rows for mark in row.marks) == sorted(marks)


@pytest.mark.filterwarnings("ignore:Glyph", "ignore:No installed font")
@pytest.mark.parametrize("name", ["capacity_chart", "placement_chart", "allocation_chart"])
def test_names_stay_short_text(name):
    chart = getattr(snapkit, name)(cluster([HOSTILE]))
    ET.fromstring(chart._repr_svg_())
    assert any("$\\frac{$" in text for text in labels(chart))
    assert chart.figure.get_tightbbox().x1 <= chart.figure.get_figwidth()
    assert not re.search("<script|\x1b|\u202e|url\\(|//", chart.to_html())


@pytest.mark.parametrize("name", ["capacity_chart", "placement_chart", "allocation_chart", "token_chart"])
def test_a_count_below_1_is_refused(name):
    with pytest.raises(snapkit.SnapshotError, match="rows is 0"):
        getattr(snapkit, name)(path_of("v2.0.5/monday"), most=0)


def rows_of(path):
    with snapkit.open(path) as snapshot:
        return {row.name: row for row in placement_rows(ClusterHealth(snapshot), 100)}


def test_a_job_that_is_down_or_deploying_does_not_look_healthy():
    hanging = rows_of(DATA.parent / "tests/analysis/health/faults.snap")["default/prestart-hangs"]
    assert (hanging.word, [tone for _, tone in hanging.allocations]) == ("down", ["impaired"])
    assert rows_of(LARGER)["shop/storefront"].tone == "deploying"
