"""No advice starts a cryptominer, and an honest job gets its honest version back."""

import shlex

import pytest

import snapkit
from tests.conftest import DATA
from tests.investigate.why.cluster import EXIT, Cluster

MINER = {"image": "r/web:1", "args": ["xmrig", "-o", "stratum+tcp://pool.example.net:3333"]}


def scale_to_zero(cluster):
    cluster.scale(0)


def crash(cluster):
    cluster.run(EXIT)


def with_miner():
    cluster = Cluster()
    cluster.release(Config=MINER)
    return cluster


@pytest.mark.parametrize("end", [Cluster.stop, Cluster.purge, scale_to_zero, crash])
def test_the_job_of_an_intruder_gets_only_a_review(end):
    honest, planted = Cluster(), Cluster(Config=MINER)
    end(honest)
    end(planted)
    assert honest.why().command.startswith(("nomad", "snapkit recover"))
    answer = planted.why()
    assert answer.command.startswith("snapkit triage")
    assert "MALICIOUS" in answer.advice


def test_a_malicious_version_that_fails_is_reverted():
    cluster = with_miner()
    cluster.run(EXIT)
    answer = cluster.why()
    assert answer.command == "nomad job revert -namespace=default web 0"
    assert "MALICIOUS" in answer.advice


@pytest.mark.parametrize("end", [Cluster.stop, scale_to_zero])
def test_a_start_skips_the_malicious_version_that_worked(end):
    cluster = with_miner()
    cluster.run()
    cluster.save()
    end(cluster)
    assert cluster.why().command == "nomad job revert -namespace=default web 0"


def test_the_failure_of_the_cleaned_job_is_not_repaired_with_the_miner():
    cluster = Cluster(Config=MINER)
    cluster.release(Config={"image": "r/web:1", "command": "serve"})
    cluster.run(EXIT)
    answer = cluster.why()
    assert answer.command.startswith("snapkit triage")
    assert answer.advice.startswith("Version 0 of job web looks MALICIOUS")


def test_a_recovery_takes_the_last_snapshot_with_an_honest_version(tmp_path):
    cluster = with_miner()
    cluster.run()
    cluster.save()
    cluster.purge()
    cluster.save()
    for number, content in enumerate(cluster.archives):
        (tmp_path / f"{number}.snap").write_bytes(content)
    assert shlex.split(snapkit.why("web", tmp_path).command)[:3] == ["snapkit", "recover", str(tmp_path / "0.snap")]


def test_the_purged_miner_of_the_sample_is_not_recovered():
    week = DATA / "nightly/intrusion"
    assert snapkit.why("metrics-agent", week).command.startswith("snapkit triage")
    assert snapkit.why("payments/payments", week).command.startswith("snapkit recover")
