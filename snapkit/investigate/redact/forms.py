"""Finds the credentials in a string that are not pseudonyms yet. `schema/credentials.py` has their patterns."""

from __future__ import annotations

import re
from functools import lru_cache, partial

from snapkit._internal.schema.credentials import HINT, MOUNT_OPTIONS, PASSWORDS, RANDOM, SETTINGS, TOKENS, URL, Form
from snapkit.investigate.redact.pseudonym_alphabet import looks_replaced

#: `redact` replaces these forms first, in this order, and then `LAST`. A different order would change replacements.
_FIRST = (URL, *TOKENS, *PASSWORDS, *RANDOM)
LAST = (*SETTINGS, MOUNT_OPTIONS)
#: The names of the forms other than URLs.
PATTERNS = tuple(dict.fromkeys(form.name for form in (*_FIRST, *LAST) if form.name != URL.name))
_PUBLIC_KEY = re.compile(r"-----BEGIN (?:[A-Z ]{0,20}PUBLIC KEY|CERTIFICATE)-----[^-]*")
#: No form matches a string without this. Beyond `HINT`, it covers random strings.
_CANDIDATE = re.compile(HINT + r"|[A-Za-z0-9]{20}")


@lru_cache(maxsize=50_000)  # most strings occur in many records
def secrets_by_form(value: str, settings: bool = True) -> tuple[tuple[str, bytes], ...]:
    """Return each part of a string that looks like a secret with the name of its form, the longest first."""
    if not _CANDIDATE.search(value):  # such as all UUIDs
        return ()
    form_names: dict[str, str] = {}  # secret -> the name of the first form that matches it

    def collect(form: Form, secret: str) -> str:
        form_names.setdefault(secret, form.name)
        return ""

    rest = value  # each secret is removed when it is found, so that a later form does not report a part of it
    for form in _FIRST:
        rest = form.replace(rest, partial(collect, form))
        if form is URL:
            rest = _PUBLIC_KEY.sub("", rest)
    if settings and all(map(looks_replaced, form_names)):  # otherwise they would report the same secrets again
        for form in LAST:
            form.replace(
                value, partial(collect, form)
            )  # in `rest`, the word after a removed value would be mistaken for it
    secrets = sorted((each for each in form_names if not looks_replaced(each)), key=len, reverse=True)
    return tuple((form_names[secret], secret.encode(errors="surrogateescape")) for secret in secrets)
