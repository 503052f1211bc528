"""`verify` finds each damage of the catalogue by the right check, and judges it as a real server does."""

from __future__ import annotations

import json
import re
from functools import cache

import pytest

from snapkit.checks import verify
from snapkit.checks.registry import CHECKS
from snapkit.findings import Finding
from tests.conftest import ORACLES, path_of
from tests.support.damage import BY_NAME, DAMAGES, VERDICTS, damaged, verdict_of

pytestmark = pytest.mark.runs("always")

#: Damages with several findings, and the checks that report them in order. The others have a single check.
FOLLOWING = json.loads((ORACLES / "findings.json").read_text(encoding="utf-8"))
TARGET = "2.0.5"  # the release of the server that gave the verdicts


@cache
def of_the_base(archive: str) -> frozenset[tuple[str, str, str]]:
    return frozenset((f.check, f.place, f.message) for f in verify(path_of(archive).read_bytes()).finding_list)


def new_findings(name: str) -> list[Finding]:
    """Return the findings that the undamaged archive does not have."""
    damage = BY_NAME[name]
    base = of_the_base(damage.base)
    return [f for f in verify(damaged(damage)).finding_list if (f.check, f.place, f.message) not in base]


@pytest.mark.runs("always", cases=214)
@pytest.mark.parametrize("name", [damage.name for damage in DAMAGES])
def test_each_damage_is_found_first_by_its_own_check(name: str) -> None:
    found = new_findings(name)
    assert (found[0].check if found else "") == BY_NAME[name].expects
    assert list(dict.fromkeys(finding.check for finding in found)) == FOLLOWING.get(name, [BY_NAME[name].expects])
    assert all(finding.place and finding.message for finding in found)


@pytest.mark.runs("ci")
@pytest.mark.parametrize("name", [damage.name for damage in DAMAGES])
def test_verify_reports_an_error_where_a_real_server_refuses(name: str) -> None:
    report = verify(damaged(BY_NAME[name]), TARGET)
    accepted = verdict_of(name)["verdict"] == "accepts"
    if BY_NAME[name].stricter:
        assert report.ok != accepted, "and no reason is needed where they agree"
    else:
        assert report.ok == accepted


def test_no_finding_says_that_servers_refuse_what_a_real_server_restored() -> None:
    claim = re.compile(r"Servers (refuse|crash)|restore ends with an error|do not become ready")
    for damage in DAMAGES:
        if VERDICTS.get(damage.name, {}).get("verdict") == "accepts":
            checks = FOLLOWING.get(damage.name, [damage.expects])
            assert not [check for check in checks if claim.search(CHECKS[check].title)], damage.name


def test_the_catalogue_has_every_kind_of_verdict() -> None:
    assert len(DAMAGES) >= 60
    assert {"accepts", "refuses", "swapped", "dies", "locked"} == {v["verdict"] for v in VERDICTS.values()}
