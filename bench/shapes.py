"""Creates two days of a lopsided cluster, in which one kind of thing is very numerous or very large.

python -m bench.shapes queue 2000 DIR      # writes DIR/1.snap and DIR/2.snap
"""

from __future__ import annotations

import argparse
import math
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from bench.made_state import MadeState, Record, go_time, stable_id
from snapkit._internal.time_units import HOUR, SECOND

UPDATED = "alloc is being updated due to job update"
ALLOCS_PER_NODE = 50
JOBS_PER_NODE = 10


def evals(state: MadeState, size: int) -> None:
    """Flapping nodes have left a system job with pending evaluations: a tenth on day 1, and the rest on day 2."""

    def pending(number: int) -> Record:
        at = state.moment(1 if number < size // 10 else 2, number)
        return state.evaluation(state.system_job, at, "pending", TriggeredBy="node-update", NodeID=state.home["ID"])

    state.streams["evals"] = map(pending, range(size if state.day == 2 else size // 10))


def _runs(state: MadeState, count: int, waiting: int, like: Record) -> None:
    """Add the day's runs of a batch job. On day 2, the last ones wait for memory, and every tenth has failed."""
    parent = like["ParentID"]
    group = like["TaskGroups"][0]["Name"]
    for number in range(count):
        at = state.moment(state.day, number)
        name = f"{parent}/dispatch-{at.time // SECOND}-{stable_id(at)[:8]}"
        if like["Periodic"] is None and not like["Dispatched"]:
            name = f"{parent}/periodic-{at.time // SECOND - count + number}"
        if state.day == 2 and number >= count - waiting:
            state.block(state.job(name, at, like, Status="pending"), at, [group])
        else:
            has_failed = state.day == 2 and number % 10 == 0
            state.alloc(state.job(name, at, like, Status="dead"), at, "failed" if has_failed else "complete")


def dispatch(state: MadeState, size: int) -> None:
    """A parameterized job is dispatched many times a day. On day 2, a quarter of the runs wait."""
    _runs(state, size, size // 4, state.find("jobs", ParentID="encode"))


def periodic(state: MadeState, size: int) -> None:
    """The same for a periodic job."""
    parent = state.find("jobs", ID="nightly-report")
    _runs(state, size, size // 4, parent | {"ParentID": parent["ID"], "Periodic": None})


def _cluster(state: MadeState, count: int) -> list[Record]:
    return [state.node(state.moment(1, -2 - number)) for number in range(count)]


def queue(state: MadeState, size: int) -> None:
    """On day 2, all dispatched runs wait for memory, in a cluster with a node for every ten of them."""
    _cluster(state, size // JOBS_PER_NODE)
    _runs(state, size if state.day == 2 else 5, size, state.find("jobs", ParentID="encode"))


def _bad_release(state: MadeState, good: list[Record], bad: list[Record], allocs: int) -> None:
    """Run the job `big` on day 1. On day 2, a version that fails has replaced it. Groups beyond `allocs` wait."""
    nodes = _cluster(state, allocs // ALLOCS_PER_NODE + 1)
    job = state.job("big", state.moment(1, -1), TaskGroups=good)

    def place(day: int, number: int, status: str) -> Record:
        slot, group = divmod(number, len(good))
        return state.alloc(job, state.moment(day, number), status, nodes[number // ALLOCS_PER_NODE], slot, group)

    old = [place(1, number, "running" if state.day == 1 else "complete") for number in range(allocs)]
    if state.day == 1:
        for alloc in old:
            state.register_service(alloc, "big")
    else:
        state.update(job, state.moment(2, -1), TaskGroups=bad)
        for number, alloc in enumerate(old):
            state.replace(alloc, place(2, number, "failed"), UPDATED)
    if unplaced := [group["Name"] for group in good[allocs:]]:
        state.block(job, state.moment(state.day, allocs), unplaced)


def _releases(state: MadeState, groups: int, count: int, **task_fields: object) -> list[list[Record]]:
    """Return the task groups of two versions, which differ in a variable."""
    names = [f"g{number}" for number in range(groups)]
    return [[state.group(name, count, Env={"RELEASE": release}, **task_fields) for name in names] for release in "12"]


def wide(state: MadeState, size: int) -> None:
    """One job has many allocations."""
    good, bad = _releases(state, 1, size)
    _bad_release(state, good, bad, size)


def groups(state: MadeState, size: int) -> None:
    """One job has many task groups, of which five are placed."""
    good, bad = _releases(state, size, 1)
    _bad_release(state, good, bad, 5)


def hungry_groups(state: MadeState, size: int) -> None:
    """On day 2, each of the many task groups of a job asks for more memory than a node has."""
    good, _ = _releases(state, size, 1)
    job = state.job("big", state.moment(1, -1), TaskGroups=good)
    for number in range(5):
        state.alloc(job, state.moment(1, number), "running", group_number=number)
    if state.day == 2:
        resources = good[0]["Tasks"][0]["Resources"] | {"MemoryMB": 1_000_000}
        bad, _ = _releases(state, size, 1, Resources=resources)
        state.update(job, state.moment(2, -1), TaskGroups=bad)
    state.block(job, state.moment(state.day, 5), [group["Name"] for group in good[5:]])


def placed_groups(state: MadeState, size: int) -> None:
    """All groups of a job are placed. Each allocation has a copy of the job, so `size` is the groups squared."""
    count = math.isqrt(size)
    good, bad = _releases(state, count, 1)
    _bad_release(state, good, bad, count)


def tasks(state: MadeState, size: int) -> None:
    """One task group has many tasks."""
    good, bad = _releases(state, 1, 5)
    for group in (*good, *bad):
        group["Tasks"] = [group["Tasks"][0] | {"Name": f"t{number}"} for number in range(size)]
    _bad_release(state, good, bad, 5)


def env(state: MadeState, size: int) -> None:
    """One task has many environment variables. On day 2, each has another value."""
    names = [f"SETTING_{number}" for number in range(size)]
    good, bad = ([state.group(count=5, Env={name: stable_id(name, day)[:8] for name in names})] for day in (1, 2))
    _bad_release(state, good, bad, 5)


def _templates(text: str) -> list[Record]:
    return [{"EmbeddedTmpl": text, "DestPath": "local/app.conf", "LeftDelim": "{{", "RightDelim": "}}"}]


def _proxy_config(lines: int, port: int) -> list[Record]:
    block = "server {{\n  server_name {}.example.com;\n  proxy_pass http://app-{}:{};\n}}\n"
    return _templates("".join(block.format(stable_id(number)[:8], number, port) for number in range(lines // 4)))


def template(state: MadeState, size: int) -> None:
    """One template has many lines. On day 2, every fourth has changed."""
    good, bad = ([state.group(count=5, Templates=_proxy_config(size, port))] for port in (8080, 8081))
    _bad_release(state, good, bad, 5)


def copies(state: MadeState, size: int) -> None:
    """Many allocations have a copy of a template of 200 kB."""
    good, bad = _releases(state, 1, size, Templates=_proxy_config(10_000, 8080))
    _bad_release(state, good, bad, size)


def chain(state: MadeState, size: int) -> None:
    """A crash loop: on day 2, one allocation has been rescheduled many times."""
    job = state.job("big", state.moment(1, -1))
    alloc = state.alloc(job, state.moment(1, 0), "running" if state.day == 1 else "failed")
    events: list[Record] = []
    for number in range(size if state.day == 2 else 0):
        at = state.moment(2, number)
        event = {"RescheduleTime": at.time, "PrevAllocID": alloc["ID"], "PrevNodeID": alloc["NodeID"], "Delay": SECOND}
        events = [*events[-5:], event]
        successor = state.alloc(job, at, "failed")
        successor["RescheduleTracker"] = {"Events": events}
        state.replace(alloc, successor, "alloc was rescheduled because it failed")
        alloc = successor


def _token(state: MadeState, day: int, number: int, name: str, policy: str) -> Record:
    at = state.moment(day, number)
    token = state.tables["acl_tokens"][0] | at.indexes | {"CreateTime": go_time(at.time)}
    token |= {"AccessorID": stable_id("accessor", at), "SecretID": stable_id("token", at)}
    return state.add("acl_tokens", token | {"Name": name, "Type": "client", "Global": False, "Policies": [policy]})


def tokens(state: MadeState, size: int) -> None:
    """Each day has many logins, whose tokens last an hour."""
    for number in range(size):
        token = _token(state, state.day, number, "JWT-ci", "shop-deploy")
        token |= {"ExpirationTTL": HOUR, "ExpirationTime": go_time(state.moment(state.day, number).time + HOUR)}


def tenants(state: MadeState, size: int) -> None:
    """Each of many teams has a namespace, a policy, a token and a job. On day 2, each policy allows more."""
    nodes = _cluster(state, size // JOBS_PER_NODE + 1)
    for number in range(size):
        at = state.moment(1, number)
        name = f"team-{number}"
        state.add("namespaces", state.tables["namespaces"][0] | at.indexes | {"Name": name})
        rules = f'namespace "{name}" {{ policy = "{"read" if state.day == 1 else "write"}" }}'
        policy = state.add("acl_policies", state.tables["acl_policies"][0] | at.indexes)
        policy |= {"Name": name, "Rules": rules, "ModifyIndex": state.moment(state.day, number).raft_index}
        _token(state, 1, number, name, name)
        state.alloc(state.job(name, at, Namespace=name), at, "running", nodes[number // JOBS_PER_NODE])


def nodes(state: MadeState, size: int) -> None:
    """An autoscaler: on day 2, all nodes of day 1 are down, and as many have joined. Each runs a system job."""
    for number in range(size):
        at = state.moment(state.day, number)
        state.alloc(state.system_job, at, "running", state.node(at))
        if state.day == 2:
            joined = state.moment(1, number)
            state.lose(state.alloc(state.system_job, joined, "running", state.node(joined, down_since=at)), at)


def outage(state: MadeState, size: int) -> None:
    """Many services share their nodes. On day 2, these nodes are down, and the services wait."""
    for first in range(0, size, JOBS_PER_NODE):
        down_since = state.moment(2, first) if state.day == 2 else None
        node = state.node(state.moment(1, first), down_since)
        for number in range(first, first + JOBS_PER_NODE):
            at = state.moment(1, number)
            job = state.job(f"app-{number}", at)
            alloc = state.alloc(job, at, "running", node)
            if down_since:
                state.lose(alloc, down_since)
                state.block(job, down_since, ["main"])


def drain(state: MadeState, size: int) -> None:
    """A service runs twice on each of many nodes. On day 2, all are draining, and half its allocations wait."""
    job = state.job("big", state.moment(1, -1), TaskGroups=[state.group(count=size)])
    for number in range(size):
        if number % 2 == 0:
            node = state.node(state.moment(1, -2 - number))
        is_moved = state.day == 2 and number % 2 == 0
        alloc = state.alloc(job, state.moment(1, number), "complete" if is_moved else "running", node, number)
        if is_moved:
            at = state.moment(2, number)
            node |= {"DrainStrategy": {"Deadline": 0}, "SchedulingEligibility": "ineligible"}
            node |= {"ModifyIndex": at.raft_index}
            alloc |= at.modified | {"DesiredStatus": "stop", "DesiredDescription": "alloc is being migrated"}
            state.add("evals", state.evaluation(job, at, TriggeredBy="node-drain"))
    if state.day == 2:
        state.block(job, state.moment(2, size), ["main"], NodesEvaluated=0)


def distinct(state: MadeState, size: int) -> None:
    """A service with `distinct_hosts` runs on each of many nodes. On day 2, its count has doubled."""
    group = state.group(count=size) | {"Constraints": [{"Operand": "distinct_hosts", "RTarget": "true"}]}
    job = state.job("big", state.moment(1, -1), TaskGroups=[group])
    for number, node in enumerate([state.home, *_cluster(state, size - 1)]):
        state.alloc(job, state.moment(1, number), "running", node, number)
    if state.day == 2:
        state.update(job, state.moment(2, 0), TaskGroups=[group | {"Count": 2 * size}])
        state.block(job, state.moment(2, 1), ["main"], ConstraintFiltered={"distinct_hosts": size})


def releases(state: MadeState, size: int) -> None:
    """Many services read their own variable, and one service. On day 2, each has a new version that fails."""
    nodes = _cluster(state, size // JOBS_PER_NODE + 1)
    for number in range(size):
        name = f"app-{number}"
        path = f"nomad/jobs/{name}"
        at = state.moment(1, number)
        state.add("variables", state.tables["variables"][-1] | at.created | {"Namespace": "default", "Path": path})
        text = f'{{{{ with nomadVar "{path}" }}}}{{{{ end }}}}{{{{ range nomadService "app-0" }}}}{{{{ end }}}}'
        good, bad = _releases(state, 1, 1, Templates=_templates(text))
        job = state.job(name, at, TaskGroups=good)
        node = nodes[number // JOBS_PER_NODE]
        alloc = state.alloc(job, at, "running" if state.day == 1 else "complete", node)
        if state.day == 1:
            state.register_service(alloc, name)
        else:
            at = state.moment(2, number)
            state.update(job, at, TaskGroups=bad)
            state.replace(alloc, state.alloc(job, at, "failed", node), UPDATED)


def no_job_files(state: MadeState, size: int) -> None:
    """Half of many services are deployed through the API, without a job file. On day 2, these have a new version."""
    nodes = _cluster(state, size // JOBS_PER_NODE + 1)
    good, better = _releases(state, 1, 1)
    for number in range(size):
        at = state.moment(1, number)
        job = state.job(f"app-{number}", at, TaskGroups=good)
        if number % 2:
            key = {"Namespace": job["Namespace"], "JobID": job["ID"], "Version": job["Version"]}
            state.add("job_submissions", key | {"Source": f'job "{job["ID"]}" {{}}', "Format": "hcl2"})
        elif state.day == 2:
            at = state.moment(2, number)
            state.update(job, at, TaskGroups=better)
        state.alloc(job, at, "running", nodes[number // JOBS_PER_NODE])


def _constraint(target: str, value: str) -> Record:
    return {"Constraints": [{"LTarget": target, "Operand": "=", "RTarget": value}]}


def _volume(name: str) -> Record:
    return {"Volumes": {"data": {"Name": "data", "Type": "host", "Source": name}}}


def stateful(state: MadeState, size: int) -> None:
    """Each service needs its own node, by a constraint or by a host volume. On day 2, these nodes are down."""
    for number in range(size):
        at = state.moment(1, number)
        name = f"db-{number}"
        down_since = state.moment(2, number) if state.day == 2 else None
        node = state.node(at, down_since, Name=name, HostVolumes={name: {"Name": name, "Path": "/srv/data"}})
        group = state.group() | (_constraint("${node.unique.name}", name) if number % 2 else _volume(name))
        job = state.job(name, at, TaskGroups=[group])
        alloc = state.alloc(job, at, "running", node)
        if down_since:
            state.lose(alloc, down_since)
            state.block(job, down_since, ["main"], ConstraintFiltered={"computed class ineligible": 1})


def _unplaceable(state: MadeState, size: int, needs: Callable[[int], tuple[Record, Record]]) -> None:
    """Add services that find no node. `needs` returns the fields of a group and of its metric. Half need the same."""
    _cluster(state, size // JOBS_PER_NODE)
    for number in range(size if state.day == 2 else 1):
        at = state.moment(2 if number else 1, number)
        group, metric = needs(number if number % 2 else 0)
        job = state.job(f"app-{number}", at, TaskGroups=[state.group() | group], Status="pending")
        state.block(job, at, ["main"], **metric)


def constraints(state: MadeState, size: int) -> None:
    """On day 2, many new services ask for a kind of node that the cluster lacks."""

    def needs(number: int) -> tuple[Record, Record]:
        reason = f"${{meta.gpu}} = model-{number}"
        return _constraint("${meta.gpu}", f"model-{number}"), {"ConstraintFiltered": {reason: 1}}

    _unplaceable(state, size, needs)


def volumes(state: MadeState, size: int) -> None:
    """On day 2, many new services ask for a host volume that no node has."""
    metric = {"ConstraintFiltered": {"missing compatible host volumes": 1}}
    _unplaceable(state, size, lambda number: (_volume(f"data-{number}"), metric))


def ports(state: MadeState, size: int) -> None:
    """On day 2, many new services ask for a static port that is taken."""

    def needs(number: int) -> tuple[Record, Record]:
        port = 1024 + number
        reason = f"network: reserved port collision http={port}"
        network = {"ReservedPorts": [{"Label": "http", "Value": port}]}
        return {"Networks": [network]}, {"DimensionExhausted": {reason: 1}}

    _unplaceable(state, size, needs)


def system_jobs(state: MadeState, size: int) -> None:
    """Each system job runs on one of many nodes, and is missing on the others. No two nodes or jobs are the same."""
    for number in range(size):
        at = state.moment(1, number)
        volumes = {f"disk-{number}": {"Name": f"disk-{number}", "Path": "/srv", "ReadOnly": False}}
        meta = {"rack": f"r{number % 4}", f"label-{number}": "1"}
        node = state.node(state.moment(1, -2 - number), Meta=meta, HostVolumes=volumes)
        rules = [
            ("${node.unique.name}", "regexp", "^auto-"),
            ("${node.unique.name}", "!=", f"retired-{number}"),
            ("${meta.rack}", "regexp", f"^(r[0-2]|r{number % 4}|x{number})$"),
            (f"${{meta.label-{number + 1}}}", "is_not_set", ""),
        ]
        needs = [dict(zip(("LTarget", "Operand", "RTarget"), rule, strict=True)) for rule in rules]
        job = state.job(f"agent-{number}", at, state.system_job, Constraints=needs)
        state.alloc(job, at, "running", node)


class Shape(NamedTuple):
    build: Callable[[MadeState, int], None]
    size: int  # the larger of the two sizes that are measured
    job: str  # the job that `why` is asked about


SHAPES = {
    shape.build.__name__: shape
    for shape in (
        Shape(evals, 100_000, "node-exporter"),
        Shape(dispatch, 2_000, "encode"),
        Shape(periodic, 2_000, "nightly-report"),
        Shape(queue, 3_000, "encode"),
        Shape(wide, 2_000, "big"),
        Shape(groups, 1_000, "big"),
        Shape(hungry_groups, 1_000, "big"),
        Shape(placed_groups, 10_000, "big"),
        Shape(tasks, 1_000, "big"),
        Shape(env, 10_000, "big"),
        Shape(template, 50_000, "big"),
        Shape(copies, 150, "big"),
        Shape(chain, 3_000, "big"),
        Shape(tokens, 10_000, "payments"),
        Shape(tenants, 1_000, "payments"),
        Shape(nodes, 1_000, "node-exporter"),
        Shape(outage, 2_000, "app-0"),
        Shape(stateful, 1_000, "db-1"),
        Shape(drain, 2_000, "big"),
        Shape(distinct, 1_000, "big"),
        Shape(releases, 1_000, "app-1"),
        Shape(no_job_files, 2_000, "app-0"),
        Shape(constraints, 2_000, "app-1"),
        Shape(volumes, 2_000, "app-1"),
        Shape(ports, 2_000, "app-1"),
        Shape(system_jobs, 1_000, "agent-1"),
    )
}


def write_days(shape: str, size: int, directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    for day in (1, 2):
        state = MadeState(day, size)
        SHAPES[shape].build(state, size)
        state.write(directory / f"{day}.snap")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("shape", choices=SHAPES)
    parser.add_argument("size", type=int)
    parser.add_argument("directory", type=Path)
    options = parser.parse_args()
    write_days(options.shape, options.size, options.directory)


if __name__ == "__main__":
    main()
