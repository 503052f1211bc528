"""Finds the credentials in a string that are no pseudonyms yet. `snapkit.schema.credentials` has their forms."""

from __future__ import annotations

import re
from functools import lru_cache, partial

from snapkit.redact.letters import looks_replaced
from snapkit.schema.credentials import HINT, PASSWORDS, RANDOM, SETTINGS, TOKENS, URL, Form

#: `redact` replaces these forms first, in this order, and then `SETTINGS`. Another order would change replacements.
_FIRST = (URL, *TOKENS, *PASSWORDS, *RANDOM)
#: The names of the forms other than URLs.
PATTERNS = tuple(dict.fromkeys(form.name for form in (*_FIRST, *SETTINGS) if form.name != URL.name))
_PUBLIC_KEY = re.compile(r"-----BEGIN (?:[A-Z ]{0,20}PUBLIC KEY|CERTIFICATE)-----[^-]*")
#: No form matches a string without this. Beyond `HINT`, it covers random strings and ``Header(`Token`,`…`)``.
_CANDIDATE = re.compile(HINT + r"|[A-Za-z0-9]{20}|,")


@lru_cache(maxsize=50_000)  # most texts occur in many records
def secrets_by_form(value: str, settings: bool = True) -> tuple[tuple[str, bytes], ...]:
    """Return each part of a string that looks like a secret with the name of its form, the longest first."""
    if not _CANDIDATE.search(value):  # such as all UUIDs
        return ()
    found: dict[str, str] = {}  # the name of the first form that finds a secret

    def take(form: Form, secret: str) -> str:
        found.setdefault(secret, form.name)
        return ""

    rest = value  # each secret is removed when it is found, so that a later form does not report a part of it
    for form in _FIRST:
        rest = form.replace(rest, partial(take, form))
        if form is URL:
            rest = _PUBLIC_KEY.sub("", rest)
    if settings and all(map(looks_replaced, found)):  # otherwise they would report the same secrets again
        for form in SETTINGS:
            form.replace(value, partial(take, form))  # in `rest`, the word after a removed value would be taken for it
    secrets = sorted((each for each in found if not looks_replaced(each)), key=len, reverse=True)
    return tuple((found[secret], secret.encode(errors="surrogateescape")) for secret in secrets)
