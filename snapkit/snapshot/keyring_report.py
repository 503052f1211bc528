"""Lists root keys with their uses. Key material is never shown."""

from __future__ import annotations

import os
from collections import Counter
from datetime import datetime
from typing import TYPE_CHECKING, Any

from snapkit._internal.display.frames import TIME, typed_frame
from snapkit.snapshot.key_uses import key_uses
from snapkit.snapshot.keyring import Keyring, keyring_of
from snapkit.snapshot.wrapped_root_keys import IN_STATE, Material

if TYPE_CHECKING:
    import pandas as pd

    from snapkit.snapshot.snapshot import Snapshot

#: The columns of `report()` that count uses -> the table and its field with the ID of the root key.
USES = {
    "Variables": ("variables", "KeyID"),
    "Allocs": ("allocs", "SigningKeyID"),
    "Nodes": ("nodes", "IdentitySigningKeyID"),
}


def report(
    snapshot: Snapshot, keystore: str | os.PathLike[str] | None = None, now: datetime | None = None
) -> pd.DataFrame:
    """Return the root keys that exist or are needed. See `Snapshot.keyring()`."""
    import pandas as pd

    ring = keyring_of(snapshot, keystore)
    in_state = _keys_in_state(snapshot)
    uses = {name: Counter(snapshot.table(table, [field])[field]) for name, (table, field) in USES.items()}
    # The state and the creation time of each key. The snapshot takes precedence, because a file may be stale.
    known = _keys_in_files(ring) | in_state
    needed = key_uses(snapshot)
    for key in needed:
        known.setdefault(key, (None, pd.NaT))
    rows = []
    for key, (state, created) in known.items():
        age = pd.Timestamp(now or "NaT") - created  # NaT if one of them is unknown
        copies = ring.wrapped.get(key, [])
        providers = ", ".join(dict.fromkeys(copy.provider_id for copy in copies))
        places = ", ".join(dict.fromkeys("state" if copy.place == IN_STATE else "keystore" for copy in copies))
        material = ring.material(key)
        counts = [of_table[key] for of_table in uses.values()]
        is_needed = key in needed or (key in in_state and state in ("active", "prepublished"))
        orphaned = _orphan_status(is_needed, material)
        rows.append((key, state, created, age, providers, places, material, *counts, orphaned))
    columns = {
        "KeyID": "str", "State": "str", "CreateTime": TIME, "Age": "timedelta64[ns]", "Providers": "str",
        "Places": "str", "Material": "str", **dict.fromkeys(uses, "Int64"), "Orphaned": "str",
    }  # fmt: skip
    return typed_frame(columns, rows, main=("KeyID", "State", "Material", "Orphaned")).set_index("KeyID")


def _orphan_status(is_needed: bool, material: Material) -> str:
    """Return the value of Orphaned: `unused` if no record needs the key, `missing` if a needed key is unusable."""
    if not is_needed:
        return "unused"
    if material in ("damaged", "missing"):
        return "missing"
    return ""


def _keys_in_files(ring: Keyring) -> dict[str, tuple[Any, Any]]:
    """Return the state and the creation time of each root key in a keystore directory, by ID."""
    import pandas as pd

    first_copies = [copies[0] for copies in ring.wrapped.values() if copies]
    return {key.key_id: (key.state, pd.Timestamp(key.created, unit="ns", tz="UTC")) for key in first_copies}


def _keys_in_state(snapshot: Snapshot) -> dict[str, tuple[Any, Any]]:
    """Return the state and the creation time of each root key in a snapshot, by ID."""
    keys: dict[str, tuple[Any, Any]] = {}
    for table in ("root_key_meta", "root_keys"):  # Nomad 1.9 replaced the first by the second
        frame = snapshot.table(table, ["State", "CreateTime"])
        keys |= {key: (state, created) for key, state, created in frame.itertuples()}
    return keys
