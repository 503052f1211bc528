"""Classifies a changed value of a job or a variable: a different account, a tenfold change, or mere tuning."""

from __future__ import annotations

import re

from snapkit._internal.prefixes import common_prefix
from snapkit.analysis.actions import resembles
from snapkit.analysis.indicators.scripts import take_ipv6

#: A number, a flag or a level: values that users experiment with.
_TUNING = re.compile(r"[+-]?[\d.]+ ?[a-zA-Z%]{0,3}|[a-zA-Z]{0,12}")
#: Names of security-related settings.
_SAFEGUARD = re.compile(r"(?i)alert|audit|auth|check|fraud|limit|mfa|monitor|secur|tls|verif")
#: The name of a log level, and a level in a longer value, such as `app=info,hyper=warn`.
_LOG_LEVEL_NAME = re.compile(r"(?i)log(?:ging)?[_.-]?level|verbos")
_LOG_LEVEL = re.compile(r"(?i)(?<![\w./@-])(?:trace|debug|info|notice|warn|warning|error|critical|fatal)(?![\w./@:-])")
#: Names and values of payment accounts: IBANs, and Bitcoin and Ethereum addresses.
_ACCOUNT_NAME = re.compile(r"(?i)iban|wallet|payee|beneficiary|bank_?account")
_ACCOUNT = re.compile(
    r"[A-Z]{2}\d{2}[A-Z0-9]{11,30}|0x[0-9a-fA-F]{40}"
    r"|bc1[a-z0-9]{25,60}|[13](?=.*[A-Z])(?=.*[g-z])[1-9A-HJ-NP-Za-km-z]{25,34}"
)


def is_tuning(name: str, *values: str) -> bool:
    """Whether a setting is a number, a flag or a level, which users often change back and forth."""
    return not _SAFEGUARD.search(name) and all(map(_TUNING.fullmatch, values))


def is_log_level(name: str, was: str, now: str) -> bool:
    """Whether only a log level changed. That of an audit log does not count, because an intruder would lower it."""
    if "audit" in name.lower():
        return False
    if _LOG_LEVEL_NAME.search(name) and all(map(_TUNING.fullmatch, (was, now))):
        return True
    if _SAFEGUARD.search(name):  # such as the level from which an alert is sent
        return False
    return _LOG_LEVEL.sub("#", was) == _LOG_LEVEL.sub("#", now)


def is_other_account(name: str, was: str, now: str) -> bool:
    """Whether a setting changed from one account number to another. Spaces, as in an IBAN, are ignored."""
    values = [each.replace(" ", "") for each in (was, now)]
    if values[0] == values[1]:
        return False
    if _ACCOUNT_NAME.search(name) and all(re.fullmatch(r"[A-Za-z-]{0,8}\d[\d-]{7,40}", each) for each in values):
        return True
    return all(map(_ACCOUNT.fullmatch, values))


def is_lookalike(was: str, now: str) -> bool:
    """Whether a new value is easily mistaken for the old one. A new short number, as in `cache2`, is ordinary."""
    return (
        "\n" not in now
        and bool(resembles(was, now))
        and _without_short_numbers(was) != _without_short_numbers(now)
        and not _has_other_word(was, now)
    )


def _without_short_numbers(value: str) -> str:
    _, rest = take_ipv6(value)  # the groups of an address are numbers too, although they have letters
    return re.sub(r"(?<!\d)\d{1,5}(?!\d)", "#", rest)


def _has_other_word(was: str, now: str) -> bool:
    """Whether a value differs by a word that is no typo of the old one, as `gitlab` is none of `github`."""
    pairs = zip(re.findall(r"\w+", was), re.findall(r"\w+", now), strict=False)
    words = [pair for pair in pairs if all(re.fullmatch("[a-z]{1,20}", word) for word in pair)]
    return any(not is_typo(old, new) for old, new in words)


def is_typo(known: str, name: str) -> bool:
    """Whether a name differs from a known one by one character, by two swapped ones, or by letters that look alike."""
    for letters, lookalike in (("rn", "m"), ("vv", "w"), ("1", "l"), ("0", "o")):
        known, name = known.replace(letters, lookalike), name.replace(letters, lookalike)
    start = len(common_prefix([known, name]))
    known, name = known[start:], name[start:]
    is_swap = known[:2] == name[1::-1] and known[2:] == name[2:]
    return is_swap or known[1:] in (name, name[1:]) or known == name[1:]


def changed_tenfold(was: str, now: str) -> bool:
    """Whether two strings differ only in their numbers, and one of these grew or shrank tenfold or became 0."""
    return bool(tenfold_direction(was, now))


def tenfold_direction(was: str, now: str) -> str:
    """Return how a number changed tenfold, and else "". To say whether it is 0 would give away a masked value."""
    number = r"\d+(?:\.\d+)?"
    if len(was) > 200 or re.sub(number, "#", was) != re.sub(number, "#", now):
        return ""
    pairs = zip(map(float, re.findall(number, was)), map(float, re.findall(number, now)), strict=True)
    for old, new in pairs:
        smaller, larger = sorted((old, new))
        if old != new and (not smaller or larger / smaller >= 10):
            return "rose tenfold or more, possibly from 0" if new > old else "fell to a tenth or less, possibly to 0"
    return ""


def without_numbers(name: str) -> str:
    """Return a name with `#` for each number: `batch-#` for `batch-17`."""
    return re.sub(r"\d+", "#", name)
