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
            groups[_author(finding)].append(number)
    sentences = {}
    for author, numbers in groups.items():
        first = findings[numbers[0]]
        changes = numbered("change", numbers)
        if len(numbers) == 1 and first.subject:
            changes += f" ({shorten(first.subject, MAX_NAME)})"
        if first.is_exposure:
            sentences[*numbers, *first.token_made] = _about_exposure(first)
        elif first.is_by_pipeline:
            sentences[tuple(numbers)] = f"Look for the pipeline run behind {changes}: {author} deploys routinely."
        elif author:
            sentences[tuple(numbers)] = f"Ask who used {author} for {changes}."
        else:
            sentences[tuple(numbers)] = f"Find out who made {changes}."
    return sentences


def _author(finding: TriageFinding) -> str:
    """Return the token or the task that made a change. Empty if it is unknown."""
    start = finding.start
    if start is None:
        return ""
    if start.token is not None:
        return f"token {shorten(start.token.name, MAX_NAME)}"
    return f"the {shorten(start.author, MAX_NAME)}" if start.author else ""


def _about_exposure(finding: TriageFinding) -> str:
    exposure = finding.exposure
    subject = shorten(finding.subject, MAX_NAME)
    if finding.is_history:
        return f"The token in {subject} was revoked, and not seen in use."
    sentence = f"Find out who read {subject}"
    if exposure is None:
        return f"{sentence}."
    if exposure.readers:
        sentence += f" ({listed([shorten(name, MAX_NAME) for name in exposure.readers], MAX_READERS)} could)"
    worst = max(exposure.tokens, key=lambda token: (bool(token.uses), not token.is_revoked))
    token = f"its token {shorten(worst.name, MAX_NAME)}"
    if finding.token_made:
        author = token if len(exposure.tokens) == 1 else "its tokens"
        return f"{sentence}: {author} then made {numbered('change', finding.token_made)}."
    if worst.is_revoked:
        return f"{sentence}: {token} was used before it was revoked."
    return f"{sentence}, and replace {token}."
