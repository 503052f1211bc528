"""`domains_in()` skips patterns by the colons and dots of a text. That must not hide an address."""

import pytest

from snapkit.analysis.indicators.scripts import domains_in


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("plain text", []),
        ("203.0.113.7", ["203.0.113.7"]),
        ("http://intranet", ["intranet"]),
        ("pool.example.com:3333", ["example.com"]),
        ("fd00::5", ["fd00::5"]),
        ("fd00::/8", []),
        ("http://[2001:db8::1]/x", ["2001:db8::1"]),
        ("fd00::5 203.0.113.7", ["203.0.113.7", "fd00::5"]),
    ],
)
def test_addresses_are_found_with_any_number_of_colons_and_dots(text, expected):
    assert domains_in(text) == expected
