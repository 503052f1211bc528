"""Triage treats an IPv6 address as it treats an IPv4 one."""

import pytest

from snapkit.analysis.indicators.job_contents import content_indicators, host
from snapkit.analysis.indicators.scripts import domains_in
from snapkit.investigate.triage import triage
from snapkit.investigate.triage.routine_actions import shape
from snapkit.investigate.triage.value_change_kinds import is_lookalike
from tests.investigate.triage.builders import env, job, service, snapshots, template, variable

PLACES = {
    "variable": lambda address: variable(host=address),
    "environment": lambda address: env(DB=f"postgres://app@{address}:5432/shop"),
    "arguments": lambda address: job(sh=f"serve --peer {address}"),
    "template": lambda address: template(f"server {address}:8080;"),
    "artifact": lambda address: job(task={"Artifacts": [{"GetterSource": f"git::https://{address}:8443/app"}]}),
    "image": lambda address: job(config={"image": f"{address}:5000/app:1"}),
    "service": lambda address: service("web", "web", Address=address.strip("[]")),
}


def rules(before, after):
    return {check for finding in triage(*snapshots(before, after)).finding_list for check in finding.checks}


@pytest.mark.parametrize("place", PLACES)
def test_a_new_address_matches_the_rules_of_an_ipv4_one(place):
    write = PLACES[place]
    expected = rules(write("203.0.113.15"), write("203.0.113.16"))
    assert expected
    assert rules(write("[2001:db8:7::5]"), write("[2001:db8:7::a]")) == expected


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("spelling", ["[FD00:7::5]", "[fd00:7:0:0:0:0:0:5]", "[fd00:0007::5]"])
def test_another_spelling_is_not_new(place, spelling):
    write = PLACES[place]
    assert rules(write("[fd00:7::5]"), write(spelling)) <= {"triage.job-settings-changed", "triage.variable-changed"}


@pytest.mark.parametrize(
    "form",
    [
        "{}", "ip:{}", "node:{}", "db:{}", "tcp6:{}", "{}:26779", "{}: no such host", "{}%eth0", "--peer={},",
        "https://[{}]/x", "https://app:secret@[{}]:443", "http://{}:26779/x", "redis://{}:16379/0",
        r"nameserver\t{}",
    ],
)  # fmt: skip
def test_an_address_is_the_only_host_in_each_form(form):
    for address in ("2001:db8:2002::a4", "fd00:1:2:3:4:5:6:7", "fd12:3456::"):
        assert domains_in(form.format(address)) == domains_in(form.format(address.upper())) == [address]
    for spelling in ("::ffff:10.0.0.5", "::ffff:a00:5"):
        assert domains_in(form.format(spelling)) == ["10.0.0.5"]


@pytest.mark.parametrize(
    "text",
    [
        "::1", "[::]:8080", "postgres://app:secret@[::1]/shop", "::ffff:127.0.0.1", "ff02::1 ip6-allnodes",
        "http://fe80::1", "allow 2001:db8:2002::/48;", "fd00::5/128", "std::io", "a::b", "12:30:45",
        "rows[2000::2]", "select 2048::dec", "app:x:2000:2000:::/bin/sh", "app:x:2000:2000::/home/app:\n",
        "2a:42:ac:11:00:02", "app:x:2000:2000::/home/app:/bin/sh", ":".join(["2a3f", "fd91"] * 8),
    ],
)  # fmt: skip
def test_loopback_networks_and_code_are_no_hosts(text):
    assert domains_in(text) == []


@pytest.mark.parametrize("write", [service("web", "web", Address="::1"), job(config={"image": "[::1]:5000/app"})])
def test_loopback_is_no_host_of_a_service_or_an_image(write):
    assert "host" not in [each.id for each in content_indicators(write.record)]


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("http://2001:db8::5:26779/x", "2001:db8::5"),
        ("git@[FD00::5]:shop/app.git", "fd00::5"),
        ("http://[::1]:8080/fd00::5", "::1"),
        ("git@example.com:fd00::5", "example.com"),
    ],
)
def test_the_host_of_an_artifact_is_whole(source, expected):
    assert host(source) == expected


@pytest.mark.parametrize(("value", "is_shown"), [("https://[fd00::5]/x", True), ("https://a:b/[fd00::5]@c.io", False)])
def test_an_address_is_shown_only_as_the_host_of_a_url(value, is_shown):
    hosts = [str(each.value) for each in content_indicators(env(URL=value).record) if each.id == "host"]
    assert ("fd00::5" in hosts) == is_shown


def test_a_shape_keeps_an_address_in_any_spelling():
    assert shape("peer 1 at fd00::5") == shape("peer 2 at FD00:0::5") != shape("peer 1 at fd00::6")


def test_the_next_address_is_no_lookalike():
    assert not is_lookalike("https://[2001:db8::9]/pay", "https://[2001:db8::a]/pay")
    assert is_lookalike("https://[2001:db8::9]/payments", "https://[2001:db8::9]/paynents")
