"""A job with a secret in its fields, in URLs and in an event of its task."""

from tests.support import samples


def tables(secret, version=0):
    url = f"https://me:{secret}@host/app"
    task = {
        "Name": "t",
        "Driver": "docker",
        "Config": {"image": url, "args": [f"{secret}-argument"]},
        "Env": {"A": secret},
        "Secrets": [{"Name": "s", "Provider": "vault", "Path": url}],
    }
    indexes = {"CreateIndex": 1, "ModifyIndex": 1 + version}
    job = {"Namespace": "n", "ID": "j", "Name": url, "VaultToken": secret, "Meta": {"team": secret}}
    job |= {"Version": version, "TaskGroups": [{"Name": "g", "Tasks": [task]}], **indexes}
    event = {"Type": "Driver Failure", "DisplayMessage": f'binary "{secret}-argument" could not be found'}
    alloc = {"ID": "a", "Name": url, "Namespace": "n", "JobID": "j", "TaskGroup": "g", "Job": job, "Newer": secret}
    alloc |= {"TaskStates": {"t": {"State": url, "Events": [event]}}, **indexes}
    return {"jobs": [job], "allocs": [alloc]}


def archive(secret):
    """Return these tables, and a blocked evaluation with the secret in its reasons."""
    url = f"https://me:{secret}@host/app"
    failure = {"QuotaExhausted": [url]}
    blocked = {"ID": "e", "Status": "blocked", "FailedTGAllocs": {"g": failure}}
    unexplained = {"ID": "f", "Status": "blocked", "StatusDescription": url}
    return samples.archive(tables(secret) | {"evals": [blocked, unexplained]})
