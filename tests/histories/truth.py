"""What happened in a history, according to the requests that were sent and Nomad's responses."""

import json
import re
from dataclasses import asdict, dataclass
from pathlib import Path

ROOT_TOKEN = "5eed0000-0000-4000-8000-00000000000a"
#: Fields that Nomad maintains itself.
BOOKKEEPING = frozenset(
    {"CreateIndex", "ModifyIndex", "JobModifyIndex", "CreateTime", "ModifyTime", "SubmitTime", "Version"}
    | {"Stable", "Status", "StatusDescription", "Hash", "NomadTokenID"}
)


@dataclass(eq=False)
class Operation:
    """A request, and its effect."""

    step: str
    verb: str
    table: str
    key: list
    accessor: str
    index_before: int  # Its entries in the Raft log come after this index,
    index_after: int  # up to this one.
    start: float  # Unix time
    end: float
    error: str  # empty if Nomad accepted it
    before: dict | None  # the object in Nomad's API
    after: dict | None
    run: str | None  # the ID of the job that it dispatched or launched
    job_index: int | None  # the JobModifyIndex in the response
    sender: str = ""  # who sent it without a token, as the column Author names a task or a node

    @property
    def had_effect(self):
        if self.error:
            return False
        if self.run or self.verb in ("gc", "stop_alloc", "promote", "pause", "resume", "fail", "tag"):
            return True
        return self.verb != "evaluate" and content(self.table, self.before) != content(self.table, self.after)

    def __str__(self):
        return f"{self.index_before + 1}-{self.index_after} {self.step}" + (self.error and f" (rejected: {self.error})")


@dataclass
class State:
    """A snapshot, and what the API returned at the same Raft index."""

    file: str
    index: int
    objects: dict  # by `table/key`
    responses: dict  # by path


@dataclass
class Truth:
    folder: Path  # has the snapshots, and a copy of the server's directory
    release: str
    first_entry: int  # The Raft log is complete from this index on.
    operations: list
    states: list

    def save(self):
        fields = asdict(self)
        del fields["folder"]
        (self.folder / "truth.json").write_text(json.dumps(fields))

    @classmethod
    def load(cls, folder):
        fields = json.loads((folder / "truth.json").read_text())
        fields["operations"] = [Operation(**each) for each in fields["operations"]]
        fields["states"] = [State(**each) for each in fields["states"]]
        return cls(folder, **fields)

    @property
    def files(self):
        return [self.folder / state.file for state in self.states]

    @property
    def keystore(self):
        return self.folder / "server" / "keystore"

    def operations_on(self, table, key):
        """Return the operations on an object, in order. Without a key, return those on the table."""
        key = [str(part) for part in key]
        if table in ("jobs", "job_versions"):
            table = "jobs"
            key = [re.sub("/(dispatch|periodic)-.*", "", part) for part in key[:2]]
        elif table == "root_key_meta":
            table = "root_keys"
        return [each for each in self.operations if each.table == table and (not key or each.key in ([], key))]


def content(table, value):
    """Return an object of the API without the fields that Nomad maintains itself."""
    if table == "nodes" and value:
        drain = (value["LastDrain"] or {}).get("StartedAt")
        return {"eligibility": value["SchedulingEligibility"], "drain": drain} | node_settings(value)
    if isinstance(value, dict):
        return {name: content("", item) for name, item in value.items() if name not in BOOKKEEPING}
    if isinstance(value, list):
        return [content("", item) for item in value]
    return value


def node_settings(node):
    """Return the values of a node that the steps change, by their paths. Empty ones are omitted."""
    settings = {name: node.get(name) for name in ("NodeClass", "NodePool", "Datacenter")}
    settings["Meta.rack"] = node["Meta"].get("rack")
    settings["HostVolumes.data"] = "data" in (node["HostVolumes"] or {})
    return {path: value for path, value in settings.items() if value}


def differing_paths(left, right, path=""):
    """Yield the paths at which two JSON values differ. Null, empty and missing are equal."""
    if isinstance(left, dict) and isinstance(right, dict):
        for name in sorted(left.keys() | right.keys()):
            yield from differing_paths(left.get(name), right.get(name), f"{path}.{name}")
    elif isinstance(left, list) and isinstance(right, list) and len(left) == len(right):
        for pair in zip(left, right, strict=True):
            yield from differing_paths(*pair, f"{path}[]")
    elif (left or right) and left != right:
        yield path
