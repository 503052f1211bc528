"""Finds IPv6 addresses in text, where a colon may also belong to a label, a port or the sentence."""

from __future__ import annotations

import re
from ipaddress import IPv6Address

_GROUP = "[0-9a-f]{1,4}"
_IPV4 = r"\d{1,3}(?:\.\d{1,3}){3}"
#: How the addresses in use begin: global, private, link-local, multicast, NAT64 and IPv4-mapped ones.
_PREFIX = "(?:[23][0-9a-f]{3}|f[cdf][0-9a-f]{2}|fe[89a-c][0-9a-f]|64:ff9b|(?:::|0:0:0:0:0:)ffff)"
_LATER_GROUP = f"(?!{_PREFIX}(?::{_GROUP}){{0,6}}::){_GROUP}"  # unless it begins the next address
#: An address, perhaps with a short port that `split_address()` removes. All repeats are bounded, so a search is linear.
IPV6 = re.compile(
    rf"""(?ix:(?:(?<![0-9a-z])|(?<=\\[nrt]|\dm)|(?<=%5b))  # also after an escape, a colour code or an encoded bracket
    (?={_PREFIX}:|[0-9a-f]{{3,4}}:(?!{_PREFIX}:){_GROUP})  # not code such as `f64::E`, nor the label in `add:fd00::5`
    (?!(?<=:)(?:\d{{1,4}}:){{1,2}}:(?:/[\w/.-]{{0,100}})?:(?:/|\r?\n|$))  # not the IDs in a line of /etc/passwd
    (?:(?:{_GROUP}(?::{_GROUP}){{0,6}})?::(?:(?:{_GROUP}:){{0,5}}{_IPV4}|{_GROUP}(?::{_LATER_GROUP}){{0,6}})?
      |(?<!(?:[0-9a-f]{{4}}:){{3}})(?:{_GROUP}:){{6}}(?:{_IPV4}|{_GROUP}:{_GROUP})
       (?!(?::[0-9a-f]{{4}}){{3}}))  # eight groups, but not amid those of a fingerprint
    (?![0-9a-z]|(?:\.\d{{1,3}}){{3}}))"""
)


def split_address(match: str) -> tuple[IPv6Address | None, str]:
    """Return the longest address with which a match of `IPV6` begins, and the rest.

    A port of up to four digits looks like a group. It counts as one if the address has room for it.
    """
    address = match
    while address:
        try:
            return IPv6Address(address), match.removeprefix(address)
        except ValueError:
            address = address.rpartition(":")[0]
    return None, match
