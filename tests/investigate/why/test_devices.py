"""A job that lacks GPUs: the names of a card, and nodes with several models."""

from __future__ import annotations

import pytest

import snapkit
from tests.investigate.why.made_records import NODE, job, running
from tests.support import forge, samples

TOOK_IT = "job rival was registered"
NEW_CARDS = "node client1 was changed"


def cards(model, **fields):
    return {"Vendor": "nvidia", "Type": "gpu", "Name": model, **fields}


def node(index=2, **models):
    devices = [
        cards(model, Instances=[{"ID": f"{model}-{number}", "Healthy": True} for number in range(count)])
        for model, count in models.items()
    ]
    return NODE | {"NodeResources": {"Devices": devices}, "ModifyIndex": index}


def asking(name, index, *requests):
    tasks = [
        {"Name": f"task{number}", "Resources": {"Devices": [{"Name": device, "Count": count}]}}
        for number, (device, count) in enumerate(requests)
    ]
    return job(name, index, Tasks=tasks)


def holding(spec, model):
    devices = [cards(model, DeviceIDs=[f"{model}-0"])]
    return running(spec) | {"ID": f"on-{model}", "AllocatedResources": {"Tasks": {"task0": {"Devices": devices}}}}


def cause(web, nodes, rivals=(), allocs=()):
    """Return the cause for `web`, which runs in the first snapshot only. `rivals` are the versions of another job."""
    before = {"nodes": nodes[:1], "jobs": [web], "job_versions": [web], "allocs": [running(web)]}
    after = {"nodes": nodes[-1:], "jobs": [web, *rivals[-1:]], "job_versions": [web, *rivals], "allocs": allocs}
    archives = []
    for index, tables in ((10, before), (20, after)):
        state = forge.state(*(samples.records(table, *values) for table, values in tables.items()))
        archives.append(forge.archive(state, forge.meta_json(len(state), Index=index)))
    found = snapkit.why("web", *archives).cause
    return found and found.headline


@pytest.mark.parametrize("own", ["gpu", "nvidia/gpu", "nvidia/gpu/T4"])
@pytest.mark.parametrize("other", ["gpu", "nvidia/gpu", "nvidia/gpu/T4"])
def test_another_job_took_the_card_under_any_name(own, other):
    rival = asking("rival", 15, (other, 1))
    assert cause(asking("web", 5, (own, 1)), [node(T4=1)], [rival], [holding(rival, "T4")]) == TOOK_IT


def test_a_later_release_of_the_other_job_took_nothing():
    first = asking("rival", 12, ("gpu", 1))
    second = asking("rival", 15, ("gpu", 1)) | {"Version": 1, "CreateIndex": 12, "Meta": {"release": "2"}}
    web = asking("web", 5, ("nvidia/gpu", 1))
    assert cause(web, [node(T4=1)], [first, second], [holding(second, "T4")]) == TOOK_IT


def test_allocations_of_one_group_can_hold_different_models():
    rival = asking("rival", 15, ("gpu", 1))
    allocs = [holding(rival, "A10"), holding(rival, "T4")]
    assert cause(asking("web", 5, ("nvidia/gpu/T4", 1)), [node(T4=1, A10=1)], [rival], allocs) == TOOK_IT


@pytest.mark.parametrize(
    ("requests", "expected"),
    [([("gpu", 2)], NEW_CARDS), ([("gpu", 1), ("gpu", 1)], None)],
    ids=["one request", "two requests"],
)
def test_one_request_needs_cards_of_one_model(requests, expected):
    assert cause(asking("web", 5, *requests), [node(T4=2), node(15, T4=1, A10=1)]) == expected


@pytest.mark.parametrize(("models", "expected"), [({"T4": 2, "A10": 1}, TOOK_IT), ({"T4": 1, "A10": 1}, None)])
def test_free_cards_of_different_models_do_not_add_up(models, expected):
    rival = asking("rival", 15, ("nvidia/gpu/T4", 1))
    assert cause(asking("web", 5, ("gpu", 2)), [node(**models)], [rival], [holding(rival, "T4")]) == expected
