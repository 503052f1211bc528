"""Gives the table of CSI volumes the current health of their plugins, as Nomad's API does.

A record has these values as of the volume's last write. Source: `CSIVolumeDenormalizePlugins` in Nomad's state store.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import islice, repeat
from typing import TYPE_CHECKING, Any

from snapkit.errors import RecordError

if TYPE_CHECKING:
    import pyarrow as pa

    from snapkit.snapshot.snapshot import Snapshot

_COUNTS = ("ControllersHealthy", "ControllersExpected", "NodesHealthy", "NodesExpected")
#: The fields of a volume that come from its plugin.
FROM_PLUGIN = ("Schedulable", *_COUNTS)


def plugin_health(plugin: Mapping[str, Any] | None) -> dict[str, Any]:
    """Return the values of `FROM_PLUGIN` that a plugin gives to its volumes. None: the plugin does not exist."""
    if plugin is None:
        return {"Schedulable": False, "ControllersHealthy": 0, "NodesHealthy": 0}
    health = {name: plugin.get(name) or 0 for name in _COUNTS}
    has_controller = health["ControllersHealthy"] > 0 or not plugin.get("ControllerRequired")
    return health | {"Schedulable": has_controller and health["NodesHealthy"] > 0}


def with_plugin_health(snapshot: Snapshot, batches: Iterable[pa.Table]) -> Iterator[pa.Table]:
    """Replace the stored values in the columns of `FROM_PLUGIN`. Together, the batches have one row for each volume."""
    import pyarrow as pa

    remaining = _plugin_health(snapshot)
    for batch in batches:
        healths = list(islice(remaining, batch.num_rows))
        updated = batch
        for position, column in enumerate(batch.schema):
            if column.name not in FROM_PLUGIN:
                continue
            stored = batch.column(position).to_pylist()
            current = [health.get(column.name, value) for health, value in zip(healths, stored, strict=True)]
            updated = updated.set_column(position, column, pa.array(current, column.type))
        yield updated


def _plugin_health(snapshot: Snapshot) -> Iterator[Mapping[str, Any]]:
    """Return the health of each volume's plugin."""
    try:
        records = snapshot.objects("csi_plugins", dict.fromkeys(("ID", "ControllerRequired", *_COUNTS)))
        plugins = {plugin.get("ID"): plugin for plugin in records}
        volumes = snapshot.objects("csi_volumes", {"PluginID": None})
        healths = [plugin_health(plugins.get(volume.get("PluginID"))) for volume in volumes]
    except RecordError:  # a damaged plugin does not hide the volumes
        return repeat(dict.fromkeys(FROM_PLUGIN))
    return iter(healths)
