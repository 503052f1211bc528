"""Gives the table of CSI volumes the current health of their plugins, as Nomad's API does.

A record has these values as of the volume's last write. Source: `CSIVolumeDenormalizePlugins` in Nomad's state store.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from snapkit.errors import RecordError

if TYPE_CHECKING:
    import pandas as pd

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


def update_from_plugins(snapshot: Snapshot, volumes: pd.DataFrame) -> None:
    """Replace the stored values in the columns of `FROM_PLUGIN`. `volumes` has one row for each record."""
    import pandas as pd

    names = [name for name in FROM_PLUGIN if name in volumes]
    if not names:
        return
    healths = _healths(snapshot, len(volumes))
    for name in names:
        values = [health.get(name, stored) for health, stored in zip(healths, volumes[name], strict=True)]
        volumes[name] = pd.Series(values, index=volumes.index, dtype=volumes[name].dtype)


def _healths(snapshot: Snapshot, count: int) -> Sequence[Mapping[str, Any]]:
    """Return the health of each volume's plugin."""
    try:
        records = snapshot.objects("csi_plugins", dict.fromkeys(("ID", "ControllerRequired", *_COUNTS)))
        plugins = {plugin.get("ID"): plugin for plugin in records}
        volumes = snapshot.objects("csi_volumes", {"PluginID": None})
        return [plugin_health(plugins.get(volume.get("PluginID"))) for volume in volumes]
    except RecordError:  # a damaged plugin does not hide the volumes
        return [dict.fromkeys(FROM_PLUGIN)] * count
