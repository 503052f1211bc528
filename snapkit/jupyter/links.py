"""Turns the names of jobs and nodes in the explorer's sentences into buttons that open them (tree.js)."""

from __future__ import annotations

import html
import json
import re
from collections import Counter
from contextlib import suppress

from snapkit.analysis.health.cluster_health import ClusterHealth
from snapkit.errors import SnapshotError

#: A tag, an entity or a word. The punctuation of a sentence is no part of a word.
_TOKEN = re.compile(r"<[^>]*>|&[^;\s]*;|[\w/@+-]+(?:\.[\w/@+-]+)*")


def with_links(fragment: str, workload: ClusterHealth) -> str:
    """Return HTML in which each word that names one job, such as `shop/web`, or one node is a button."""
    targets = _targets(workload)

    def link(token: re.Match[str]) -> str:
        name = token[0]
        if name not in targets or name.startswith(("<", "&")):
            return name
        if name.isalpha() and not fragment.endswith("node ", 0, token.start()):  # such as `a`: it may be English
            return name
        target = html.escape(json.dumps(targets[name]))
        return f'<button type="button" class="snapkit-open" data-open="{target}">{name}</button>'

    return _TOKEN.sub(link, fragment)


def _targets(workload: ClusterHealth) -> dict[str, tuple[str, ...]]:
    """Return the table and the key of jobs and nodes by name. A name that several have is omitted."""
    named: list[tuple[str, tuple[str, ...]]] = []
    with suppress(SnapshotError):  # the overview reports damaged records
        named += [(node.name, ("nodes", id_)) for id_, node in workload.nodes.items()]
        named += [("/".join(key), ("jobs", *key)) for key in workload.jobs]
    counts = Counter(name for name, _ in named)
    return {name: target for name, target in named if counts[name] == 1}
