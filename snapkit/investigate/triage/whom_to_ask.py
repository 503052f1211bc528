"""Suggests whom to ask about findings: the owner of a token, or the readers of an exposed secret."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping

from snapkit._internal.display.text import listed, numbered
from snapkit._internal.shortening import shorten
from snapkit.investigate.triage.findings import TriageFinding

MAX_READERS = 2
MAX_NAME = 60  # characters


def questions(findings: Mapping[int, TriageFinding]) -> dict[tuple[int, ...], str]:
    """Return a sentence for each exposure and each author, by the numbers of its findings, in the order of these."""
    # The owner of an exposed token can't account for what its readers did.
    by_exposed = {number for finding in findings.values() if finding.is_exposure for number in finding.token_made}
    groups: dict[int | str, list[int]] = defaultdict(list)
    for number, finding in findings.items():
        if finding.is_exposure:
            groups[number].append(number)
        elif number not in by_exposed:
            groups[_finding_author(finding)].append(number)
    sentences = {}
    for author, numbers in groups.items():
        first = findings[numbers[0]]
        changes = f"the changes in {numbered('finding', numbers)}"
        if len(numbers) == 1:
            changes = f"the change in finding {numbers[0]}"
        if len(numbers) == 1 and first.subject and first.place != "evals":  # A garbage collection is no object.
            changes = f"the change to {shorten(first.subject, MAX_NAME)} (finding {numbers[0]})"
        if first.is_exposure:
            sentences[*numbers, *first.token_made] = _about_exposure(first)
        elif first.is_by_pipeline:
            sentences[tuple(numbers)] = f"Look for the pipeline run that used {author} for {changes}."
        elif author:
            sentences[tuple(numbers)] = f"Ask who used {author} for {changes}."
        else:
            sentences[tuple(numbers)] = f"Find out who made {changes}."
    return sentences


def _finding_author(finding: TriageFinding) -> str:
    """Return the token or the task that made a change. Empty if it is unknown."""
    start = finding.start
    if start is None:
        return ""
    if start.token is not None:
        return f'token "{shorten(start.token.name, MAX_NAME)}"'
    return f"the {shorten(start.author, MAX_NAME)}" if start.author else ""


def _about_exposure(finding: TriageFinding) -> str:
    exposure = finding.exposure
    subject = shorten(finding.subject, MAX_NAME)
    if finding.is_history:
        return f"The token in {subject} was revoked, and not seen in use."
    sentences = [f"Find out who read {subject}."]
    if exposure is None:
        return sentences[0]
    if exposure.readers:
        readers = [shorten(name, MAX_NAME) for name in exposure.readers]
        sentences.append(f"Possible readers: {listed(readers, MAX_READERS)}.")
    worst = max(exposure.tokens, key=lambda token: (bool(token.uses), not token.is_revoked))
    token = f'exposed token "{shorten(worst.name, MAX_NAME)}"'
    if finding.token_made:
        used = f"The {token}" if len(exposure.tokens) == 1 else "An exposed token"
        sentences.append(f"{used} was then used in {numbered('finding', finding.token_made)}.")
        if not worst.is_revoked:  # Somebody is using it, so this comes first.
            sentences.insert(0, f"Replace the {token}.")
    elif worst.is_revoked:
        sentences.append(f"The {token} was used before it was revoked.")
    else:
        sentences.append(f"Replace the {token}.")
    return " ".join(sentences)
