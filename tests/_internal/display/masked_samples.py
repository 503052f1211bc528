"""A snapshot with masked values, and what compares its answers with the revealed ones."""

from functools import cache

import pandas as pd

import snapkit
from snapkit._internal.display.masked import real_text
from tests.support import samples

#: The values of eight tasks. Some repeat, and one is missing.
VALUES = ["west-3", "east-1", None, "west-3", "North-2", "east-1", "west-3", "west-10"]


def job(number, value):
    task = {"Name": "t", "Driver": "docker", "Env": {"A": "a"}, "Config": {"image": "web"}}
    if value:
        command = f"/bin/run --rack {value}" if number != 1 else "/bin/run"
        task["Env"]["RACK"] = value
        task["Config"] |= {"command": command, "network_mode": value, "args": ["-r", value]}
        task["Config"] |= {"ports": ["http", f"port{number % 2}"], "mount": [{"source": value}]}
    group = {"Name": "g", "Count": number % 3, "Tasks": [task]}
    meta = {"rack": value, "size": str(number)} if value else None
    return {"Namespace": "n", "ID": f"job{number}", "Version": number, "Meta": meta, "TaskGroups": [group]}


@cache
def snapshot(values=tuple(VALUES)):
    jobs = [job(*each) for each in enumerate(values)]
    services = [
        {"ID": f"s{n}", "Address": value or "10.0.0.1", "Tags": ["a", value or "b"]} for n, value in enumerate(values)
    ]
    tokens = [
        {"AccessorID": f"t{n}", "SecretID": value or "", "Policies": [value or "b"]} for n, value in enumerate(values)
    ]
    return snapkit.open(samples.archive({"jobs": jobs, "services": services, "acl_tokens": tokens}))


def lines(text):
    return [line.strip() for line in text.strip().splitlines()]


def contents(result):
    """Return a result as lists of real values, without dtypes."""
    if isinstance(result, pd.DataFrame):
        return contents([result.index, result.columns, *(column.array for _, column in result.items())])
    if isinstance(result, pd.Series):
        return contents([result.index, result.array])
    if pd.api.types.is_list_like(result):
        return list(map(contents, result))
    return None if pd.isna(result) else real_text(result)
