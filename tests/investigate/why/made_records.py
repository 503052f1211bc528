"""A node, a job and an allocation with only the fields that `why` needs."""

NODE = {"ID": "n1", "Name": "client1", "Status": "ready", "Datacenter": "dc1", "CreateIndex": 2, "ModifyIndex": 2}


def job(name, index, **group):
    indexes = dict.fromkeys(("CreateIndex", "ModifyIndex", "JobModifyIndex"), index)
    groups = [{"Name": "app", "Count": 1, **group}]
    return {"Namespace": "default", "ID": name, "Type": "service", "TaskGroups": groups, **indexes}


def running(spec):
    return {
        "ID": f"of-{spec['ID']}", "Namespace": "default", "JobID": spec["ID"], "TaskGroup": "app", "NodeID": "n1",
        "Name": f"{spec['ID']}.app[0]", "ClientStatus": "running", "DesiredStatus": "run", "Job": spec,
        "CreateIndex": spec["CreateIndex"] + 1,
    }  # fmt: skip
