"""Says what a changed value of a job or a variable means: another account, ten times as much, or only some tuning."""

from __future__ import annotations

import re

#: A number, a switch or a level: values that people try out.
_TUNING = re.compile(r"[+-]?[\d.]+ ?[a-zA-Z%]{0,3}|[a-zA-Z]{0,12}")
#: Names of settings that protect something.
_SAFEGUARD = re.compile(r"(?i)alert|audit|auth|check|fraud|limit|mfa|monitor|secur|tls|verif")
#: Names and values of settings that say to whom money goes: IBANs, and addresses of Bitcoin and Ethereum.
_ACCOUNT_NAME = re.compile(r"(?i)iban|wallet|payee|beneficiary|bank_?account")
_ACCOUNT = re.compile(
    r"[A-Z]{2}\d{2}[A-Z0-9]{11,30}|0x[0-9a-fA-F]{40}"
    r"|bc1[a-z0-9]{25,60}|[13](?=.*[A-Z])(?=.*[g-z])[1-9A-HJ-NP-Za-km-z]{25,34}"
)


def is_tuning(name: str, *values: str) -> bool:
    """Whether people often change such a setting to and fro: a number, a switch or a level."""
    return not _SAFEGUARD.search(name) and all(map(_TUNING.fullmatch, values))


def is_other_account(name: str, was: str, now: str) -> bool:
    """Whether a changed setting says to whom money goes. People write an IBAN in groups."""
    return bool(_ACCOUNT_NAME.search(name) or all(_ACCOUNT.fullmatch(each.replace(" ", "")) for each in (was, now)))


def changed_tenfold(was: str, now: str) -> bool:
    """Whether two texts differ in their numbers alone, and one of these grew or shrank tenfold or became 0."""
    number = r"\d+(?:\.\d+)?"
    if len(was) > 200 or re.sub(number, "#", was) != re.sub(number, "#", now):
        return False
    pairs = zip(map(float, re.findall(number, was)), map(float, re.findall(number, now)), strict=True)
    return any(a != b and (not min(a, b) or max(a, b) / min(a, b) >= 10) for a, b in pairs)


def without_numbers(name: str) -> str:
    """Return a name with `#` for each number: `batch-#` for `batch-17`."""
    return re.sub(r"\d+", "#", name)
