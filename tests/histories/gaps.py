"""The writes that snapshots can't show."""

from tests.histories.operations import CRON_SECONDS
from tests.histories.steps import NODE_CHANGES

KEPT_NODE_EVENTS = 10


def next_state(operation, truth):
    return next(state for state in truth.states if state.index > operation.index_before)


def is_purge_without_evaluation(operation, truth):
    if operation.verb != "purge":
        return False
    if operation.before["Periodic"] or operation.before["ParameterizedJob"]:
        return True  # It never had one.
    until = next_state(operation, truth).index
    collections = [each for each in truth.operations if each.verb == "gc" and not each.error]
    return any(operation.index_after <= each.index_before < until for each in collections)


def is_forced_run_that_looks_scheduled(operation, truth):
    return operation.verb == "force" and int(operation.run.rpartition("-")[2]) % CRON_SECONDS == 0


def is_dropped_node_event(operation, truth):
    if operation.table != "nodes" or operation.verb in NODE_CHANGES:
        return False
    events = next_state(operation, truth).objects[f"nodes/{operation.key[0]}"]["Events"]
    return len(events) == KEPT_NODE_EVENTS and events[1]["CreateIndex"] > operation.index_after


#: What snapshots can't show -> whether an operation is such a write. docs/reference/actions.md has these names.
KNOWN_GAPS = {
    "releasing a lock": lambda operation, truth: operation.verb == "unlock",
    "a purge whose evaluation was collected": is_purge_without_evaluation,
    "a forced run that looks scheduled": is_forced_run_that_looks_scheduled,
    "a node event that was dropped": is_dropped_node_event,
}
