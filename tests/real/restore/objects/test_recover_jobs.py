"""Jobs are recovered through the printed commands. Their processes, and Nomad's plan, are the judges."""

import re
from contextlib import contextmanager

from tests.cli import output_of
from tests.restore.nomad_api import Api, stable
from tests.support.agents import real_client, servers, until, wait_for_key

JOB_FILE = """
variable "tag" { default = "0" }
variable "size" { default = "s" }
job "NAME" {
  KIND
  group "app" {
    scaling {
      min = 1
      max = 4
    }
    task "main" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "touch $OUT/NAME-$NOMAD_ALLOC_INDEX-$TAG-$SIZE; exec sleep 600"]
      }
      env {
        OUT  = "${meta.out}"
        TAG  = var.tag
        SIZE = var.size
      }
      resources {
        cpu    = 10
        memory = 16
      }
    }
  }
}
"""
SERVICE = "update { max_parallel = 0 }"  # a deployment would block the scaling
KINDS = {"stopped": SERVICE, "scaled": SERVICE, "edited": SERVICE, "report": 'type = "batch"\nparameterized {}'}
OUTDATED = {"scaled": ["Count"], "edited": ["Env[TAG]"]}  # the fields in which the job file differs
#: The file that each process creates: its job, its index, and the values that it got.
PROCESSES = {"stopped-0-2-m", "scaled-0-1-m", "scaled-1-1-m", "edited-0-9-s", "report-0-3-m"}


@contextmanager
def cluster(folder):
    """Yield the API of a new cluster, and a function that returns the processes that have started in it."""
    out = folder / "out"
    out.mkdir(parents=True)
    settings = {"client": {"meta": {"out": str(out)}, "cpu_total_compute": 1000}, "acl": {"enabled": False}}
    with servers(folder, 1, acls=False) as (server,):
        wait_for_key(server.address, "")  # a client that registers earlier waits long for its next attempt
        with real_client(folder, f"127.0.0.1:{server.ports['rpc']}", **settings):
            api = Api(server)
            until(lambda: [node["Status"] for node in api("GET", "nodes")] == ["ready"])
            yield api, lambda: {file.name for file in out.iterdir()}


def specification(job):
    return stable(job | {"Version": 0, "Stable": False})


def submit_jobs(api):
    folder = api.server.config.parent
    (folder / "common.hcl").write_text('tag = "1"\nsize = "m"\n')
    (folder / "production.json").write_text('{"tag": "2"}')
    for name, kind in KINDS.items():
        (folder / f"{name}.nomad").write_text(JOB_FILE.replace("NAME", name).replace("KIND", kind))
    for command in (
        "nomad job run -detach -var-file=common.hcl -var-file=production.json stopped.nomad",
        "NOMAD_VAR_tag=7 nomad job run -detach -var-file=common.hcl scaled.nomad",
        "nomad job run -detach edited.nomad",
        "nomad job run -detach -var-file=common.hcl -var tag=3 report.nomad",
    ):
        assert "registration successful" in api.shell(command)
    api("PUT", "job/scaled/scale", {"Target": {"Group": "app"}, "Count": 2})
    edited = api("GET", "job/edited")
    edited["TaskGroups"][0]["Tasks"][0]["Env"]["TAG"] = "9"
    api("PUT", "jobs", {"Job": edited})


def test_stopped_scaled_edited_and_parameterized_jobs_run_as_before(tmp_path):
    with cluster(tmp_path / "old") as (api, processes):
        submit_jobs(api)
        api("PUT", "job/report/dispatch", {})
        until(lambda: processes() >= PROCESSES)
        before = {name: api("GET", f"job/{name}") for name in KINDS}
        api("DELETE", "job/stopped")
        api("DELETE", "job/report")
        backup = api.client.save(tmp_path / "backup.snap").path

    with cluster(tmp_path / "new") as (api, processes):
        for name, job in before.items():
            printed = output_of("recover", backup, f"jobs/default/{name}", "--running", "--to", tmp_path / name)
            assert "registration successful" in api.shell(printed.replace("job run", "job run -detach"))
            assert specification(api("GET", f"job/{name}")) == specification(job)
            assert api("GET", f"job/{name}")["TaskGroups"][0]["Scaling"]["Enabled"]

            arguments = printed.partition("nomad job plan")[2].splitlines()[0]
            plan = api.shell(f"nomad job plan -no-color {arguments}")
            assert "Scheduler dry-run" in plan
            assert re.findall(r"(\S+): .* => ", plan) == OUTDATED.get(name, []), plan
            assert ("outdated" in printed) is (name in OUTDATED)
        api("PUT", "job/report/dispatch", {})
        until(lambda: processes() == PROCESSES)
