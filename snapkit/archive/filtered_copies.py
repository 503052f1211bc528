"""Recognizes the output of `nomad operator snapshot filter`, which has no mark, by comparing it with its original.

The copy has the servers, the term and the index of its original, and the time of the filtering. So do two saves of one
state, whose sizes differ if one server was restarted or upgraded. A newer Nomad can also make the copy larger than its
original. But only a filter removes records. Source: `FilterSnapshot` in Nomad's helper/raftutil/snapshot.go.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping

from snapkit._internal.frozen_states import Save

FILTERED = "filtered copy"
#: A server can lose records of these tables when it loads a state, because its release no longer has them.
_RETIRED = ("indexes", "time_table", "vault_accessors", "si_token_accessors", "event_sinks", "root_key_meta")


def filtered_paths(
    saves: Iterable[Save], sizes: Mapping[str, int | None], count_records: Callable[[str], Mapping[str, int]]
) -> set[str]:
    """Return the paths of the files that lack records of an earlier, intact file with the same state.

    `count_records` returns the number of records in each table of a file, or nothing if the file is damaged. It may
    read the whole file, so it is called only if the files of a state differ in size.
    """
    by_state = defaultdict(list)
    for save in sorted(saves, key=lambda save: save.time):
        by_state[save.cluster_id, save.servers, save.term, save.index].append(save)
    paths = set()
    for group in by_state.values():
        if len({sizes[save.path] for save in group}) == 1:
            continue
        first_time, original = 0, Counter[str]()
        for save in group:
            counts = Counter({table: n for table, n in count_records(save.path).items() if table not in _RETIRED})
            if not original:
                first_time, original = save.time, counts
            elif counts and save.time > first_time and original - counts:
                paths.add(save.path)
    return paths
