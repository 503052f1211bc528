"""A snapshot in which a client has interpolated secrets. The records and messages have the form that Nomad writes."""

from tests.support import forge, samples

SECRET = "wombat"  # a part of each secret, and of nothing else
PLAIN_TAG = "traefik.enable=true"
TAG_WITH_CREDENTIAL = "headers.X-Api-Key=k3y-0123 gate wombat"
MOUNT_ERROR = "API error (500): failed to mount local volume: mount //nas/a:/data, data: {}: no such file or directory"
MOUNT_OPTIONS = (
    "username=svc,password=k7'Vq2-wombat-Lm4,domain=corp",
    "password=purple wombat meadow,username=svc",
    "username=svc,password=a wombat",
)
MESSAGES = (
    *(("Driver Failure", MOUNT_ERROR.format(options)) for options in MOUNT_OPTIONS),
    ("Restart Signaled", 'healthcheck: check "c-wombat7" unhealthy'),
    ("Restart Signaled", 'healthcheck: check "alive" unhealthy'),
)


def backup(day=0):
    """Return the archive of a day. Each day has its own allocation and tags."""
    checks = [{"Name": "c-${GATE}"}, {"Name": "alive"}]
    task = {"Name": "app", "Services": [{"Name": "web", "Tags": [PLAIN_TAG, "X-Gate=${GATE}"], "Checks": checks}]}
    job = {"Namespace": "default", "ID": "web", "TaskGroups": [{"Name": "front", "Tasks": [task]}]}
    owner = {"Namespace": "default", "JobID": "web"}
    events = [{"Type": type_, "DisplayMessage": text, "Details": {"reason": text}} for type_, text in MESSAGES]
    alloc = {"ID": f"a{day}", **owner, "TaskGroup": "front", "Job": job, "TaskStates": {"app": {"Events": events}}}
    service = {"ServiceName": "web", "AllocID": f"a{day}", **owner}
    tables = {
        "jobs": [job],
        "allocs": [alloc],
        "services": [
            {"ID": "by-ip", **service, "Address": "10.0.0.7", "Tags": [PLAIN_TAG, f"X-Gate=wombat{day}"]},
            {"ID": f"host{day}", **service, "Address": "wombat.example.com", "Tags": [TAG_WITH_CREDENTIAL]},
        ],
    }
    state = forge.state(*(samples.records(table, *records) for table, records in tables.items()))
    milliseconds = (samples.SECONDS + day * 86_400) * 1000
    return forge.archive(state, forge.meta_json(len(state), ID=f"2-{10 + day}-{milliseconds}", Index=10 + day))
