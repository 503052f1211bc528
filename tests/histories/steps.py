"""The steps of a history, and random sequences of them.

A step is `TOKEN VERB TARGET`, such as `alice stop shop:web` or `bob put variables/a`, or one of these:

    snapshot   save a snapshot, with the API's responses at the same Raft index
    settle     wait until deployments have ended
    wait N     wait N seconds
    compact    as the first step: let the server drop old log entries whenever it saves a snapshot

The token `task` is the workload identity of a task of the job `deployer`.
"""

import random
from typing import NamedTuple

# There are few names, so that steps often meet on the same object.
SERVICES = ("web", "api", "shop:web", "canary")
JOBS = (*SERVICES, "once", "cron", "param")
VARIABLES = ("a", "b/c", "shop:a")
OBJECTS = (
    *(f"variables/{name}" for name in VARIABLES),
    *(f"variables/{name}" for name in VARIABLES[:2]),
    "namespaces/shop",
    "namespaces/lab",
    "node_pools/gpu",
    "acl_policies/p1",
    "acl_policies/p2",
    "acl_roles/r1",
    "acl_auth_methods/m1",
    "acl_binding_rules/b1",
    "acl_tokens/t1",
    "acl_tokens/t2",
)
CLUSTER = ("-",)
#: alice and bob have management tokens, carol may write in one namespace, and t1 exists only now and then.
SENDERS = ("alice", "alice", "bob", "bob", "carol", "t1")


class Verb(NamedTuple):
    weight: int
    targets: tuple
    actions: tuple  # the values of the column Action that describe it truthfully


WRITTEN = ("created", "changed", "wrote")
VERBS = {
    "register": Verb(14, JOBS, ("registered",)),
    "register_same": Verb(2, JOBS, ("registered",)),
    "register_bad": Verb(4, SERVICES, ("registered",)),
    "stop": Verb(5, JOBS, ("stopped",)),
    "purge": Verb(4, JOBS, ("purged",)),
    "revert": Verb(3, JOBS, ("registered",)),
    "scale": Verb(4, SERVICES, ("scaled", "registered")),
    "dispatch": Verb(3, ("param",), ("dispatched", "registered")),
    "force": Verb(2, ("cron",), ("forced a run of", "registered")),
    "tag": Verb(2, JOBS, ("tagged a version of",)),
    "evaluate": Verb(2, SERVICES, ()),
    "stop_alloc": Verb(1, SERVICES, ("stopped",)),
    "promote": Verb(2, ("canary",), ("promoted",)),
    "pause": Verb(1, ("canary",), ("paused",)),
    "resume": Verb(1, ("canary",), ("resumed",)),
    "fail": Verb(1, ("canary",), ("failed",)),
    "put": Verb(26, OBJECTS, WRITTEN),
    "delete": Verb(11, OBJECTS, ("deleted",)),
    "cas": Verb(2, VARIABLES, WRITTEN),
    "cas_stale": Verb(2, VARIABLES, WRITTEN),
    "lock": Verb(2, VARIABLES, ("locked", *WRITTEN)),
    "unlock": Verb(2, VARIABLES, ("unlocked", "changed")),
    "drain": Verb(1, CLUSTER, ("drained",)),
    "undrain": Verb(2, CLUSTER, ("ended the drain of", "made eligible")),
    "ineligible": Verb(1, CLUSTER, ("made ineligible",)),
    "eligible": Verb(3, CLUSTER, ("made eligible",)),
    "scheduler": Verb(2, CLUSTER, WRITTEN),
    "rotate": Verb(1, CLUSTER, WRITTEN),
    "rotate_full": Verb(1, CLUSTER, WRITTEN),
    "gc": Verb(2, CLUSTER, ("forced",)),
    "set_meta": Verb(0, CLUSTER, ("changed",)),
    "reconfigure": Verb(0, CLUSTER, ("changed",)),
    "drain_itself": Verb(0, CLUSTER, ("drained", "ended the drain of", "made eligible")),  # the last two: at its start
    "bootstrap": Verb(0, CLUSTER, ("bootstrapped", "bootstrapped the ACLs with")),
}
#: `set_meta` changes the node that runs the jobs. `reconfigure` restarts a spare client with another setting.
NODE_CHANGES = ("set_meta", "reconfigure")
OPERATIONS_PER_NODE_CHANGE = 25  # each takes seconds
#: The job whose task writes with its identity, and what a policy can allow it to do.
DEPLOYER = "deployer"
TASK_REQUESTS = (
    *(f"register {job}" for job in ("web", "shop:web", "once", "param")),
    *(f"{verb} variables/a" for verb in ("put", "put", "delete")),
    "scale canary",
    "stop canary",
    "purge web",
    "dispatch param",
    "lock b/c",
)
OPERATIONS_PER_TASK_REQUEST = 8
DEPLOYMENT_COMMANDS = ("promote", "pause", "resume", "fail")


def random_steps(seed, count):
    """Return a history with this number of random operations. With an even seed, the log is compacted."""
    rng = random.Random(seed)
    steps = ["compact"] if seed % 2 == 0 else []
    steps += ["alice put namespaces/shop", "alice put acl_policies/p1", "alice register canary", "snapshot"]
    weights = [verb.weight for verb in VERBS.values()]
    for verb in rng.choices(list(VERBS), weights, k=count):
        target = rng.choice(VERBS[verb].targets)
        needs_deployment = verb in DEPLOYMENT_COMMANDS and rng.random() < 0.6
        if verb == "register_bad" or needs_deployment:  # A rollback needs an eligible node, and a stable version.
            steps += ["alice undrain -", f"bob register {target}", "settle"]
        steps.append(f"{rng.choice(SENDERS)} {verb} {target}")
        if rng.random() < (0.3 if target in SERVICES else 0.04):
            steps.append("settle")
        if rng.random() < 0.06:
            steps.append("snapshot")
    for number in range(count // OPERATIONS_PER_NODE_CHANGE):
        steps.insert(rng.randrange(5, len(steps)), f"alice {NODE_CHANGES[number % 2]} -")
    steps.insert(rng.randrange(5, len(steps)), "spare drain_itself -")
    steps.insert(rng.randrange(5, len(steps)), "task register once")  # Nomad may reject all the others.
    for request in rng.choices(TASK_REQUESTS, k=count // OPERATIONS_PER_TASK_REQUEST):
        steps.insert(rng.randrange(5, len(steps)), f"task {request}")
    return [*steps, "snapshot"]
