"""Groups the nodes of a large cluster by pool or datacenter."""

from __future__ import annotations

import pandas as pd

from snapkit.investigate.charts.labels import short

MAX_NODES = 15  # a cluster with more is large
OTHERS = "other groups"


def group_nodes(nodes: pd.DataFrame, limit: int) -> pd.Series[str]:
    """Return the name of each node's group: its pool, its datacenter or both. There are at most `limit` groups.

    The finest grouping that fits is used. If none fits, the smallest groups are merged.
    """
    pools = nodes["NodePool"].fillna("").replace("", "default").map(lambda name: short(name, 16))
    datacenters = nodes["Datacenter"].fillna("").replace("", "no datacenter").map(lambda name: short(name, 16))
    candidates = [datacenters, "pool " + pools, pools + "/" + datacenters]
    useful = [groups for groups in candidates if groups.nunique() > 1] or [datacenters]
    fitting = [groups for groups in useful if groups.nunique() <= limit]
    if fitting:
        return max(fitting, key=lambda groups: groups.nunique())
    groups = min(useful, key=lambda groups: groups.nunique())
    largest = groups.groupby(groups).size().nlargest(limit - 1).index
    return groups.where(groups.isin(largest), OTHERS)
