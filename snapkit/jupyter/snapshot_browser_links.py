"""Turns the names of jobs and nodes in the viewer's sentences into buttons that open them (tree.js)."""

from __future__ import annotations

import html
import json
import re
from collections import Counter
from collections.abc import Collection
from contextlib import suppress

from snapkit._internal.display.incident_picture import short_job_name
from snapkit.analysis.health.cluster_health import ClusterHealth
from snapkit.errors import SnapshotError

#: A tag, an entity or a word. The punctuation of a sentence is no part of a word.
_TOKEN = re.compile(r"<[^>]*>|&[^;\s]*;|[\w/@+-]+(?:\.[\w/@+-]+)*")


def with_links(fragment: str, workload: ClusterHealth, subjects: Collection[str] = ()) -> str:
    """Return HTML in which each word that names one job, such as `shop/web`, or one node is a button.

    `subjects` are the paths of the objects that the text is about, such as `nodes/ID`. A name that may be an English
    word is a button only for these.
    """
    targets = _link_targets(workload)

    def link(token: re.Match[str]) -> str:
        name = token[0]
        if name not in targets or name.startswith(("<", "&")):
            return name
        if (name.isalpha() or name.isdigit()) and "/".join(targets[name]) not in subjects:
            return name
        target = html.escape(json.dumps(targets[name]))
        return f'<button type="button" class="snapkit-open" data-open="{target}">{name}</button>'

    return _TOKEN.sub(link, fragment)


def _link_targets(workload: ClusterHealth) -> dict[str, tuple[str, ...]]:
    """Return the table and the key of jobs and nodes by name. A name that several have is omitted."""
    named: list[tuple[str, tuple[str, ...]]] = []
    with suppress(SnapshotError):  # the overview reports damaged records
        named += [(node.name, ("nodes", id_)) for id_, node in workload.nodes.items()]
        for key in workload.jobs:
            full_name = "/".join(key)
            named += [(name, ("jobs", *key)) for name in {full_name, short_job_name(full_name)}]
    counts = Counter(name for name, _ in named)
    return {name: target for name, target in named if counts[name] == 1}
