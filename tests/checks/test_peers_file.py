"""The reason why Nomad rejects a peers.json names its cause."""

import pytest

from snapkit.checks.server.peers import parse_peers_file

pytestmark = pytest.mark.runs("always")

PEERS = '\n[\n  {"id": "a", "address": "10.0.0.1:4647"}\n]\n'


def test_blank_lines_around_the_list_are_accepted():
    assert [peer.address for peer in parse_peers_file(PEERS, 3)] == ["10.0.0.1:4647"]


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (PEERS.encode("utf-16"), "UTF-16"),
        (PEERS.encode("utf-16-be"), "UTF-16"),
        (PEERS.encode("utf-8-sig"), "byte order mark"),
        (PEERS.replace("}", "},").encode(), "trailing comma"),
        (PEERS.replace("}", "} // oak-1").encode(), "Comments are not allowed: line 3, column 43"),
        (PEERS.replace('"id"', "'id'").encode(), "double quotes: line 3, column 4"),
    ],
)
def test_the_reason_names_the_cause(content, reason):
    with pytest.raises(ValueError, match=reason):
        parse_peers_file(content.decode(errors="replace"), 3)
