"""Each front end recovers a job into a real cluster."""

from pathlib import Path

import pytest

import snapkit
from tests.restore.objects.recovery_front_ends import FRONT_ENDS, cluster_id, malicious
from tests.support import agents

pytestmark = pytest.mark.filterwarnings("ignore::snapkit._internal.source_notes.SeriesWarning")


@pytest.fixture(autouse=True)
def _at_home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    Path("backups").mkdir()


def test_each_front_end_gets_a_job_back_from_a_directory_on_real_nomad(tmp_path, monkeypatch):
    with agents.servers(tmp_path, 1, nomad=agents.installed("1.11.3")) as (server,):
        token = agents.bootstrap(server.address)
        agents.wait_for_key(server.address, token)
        monkeypatch.setenv("NOMAD_ADDR", server.address)
        monkeypatch.setenv("NOMAD_TOKEN", token)
        client = snapkit.Client.from_env()
        agents.until(lambda: cluster_id(client))
        job = malicious(client, monkeypatch)
        for front_end in FRONT_ENDS:
            shown = []
            assert Path(front_end(client, job, shown, monkeypatch)).name == "a.snap"
            assert (client.get("/v1/job/app").value["Meta"], "MALICIOUS" in str(shown)) == ({"release": "a"}, True)
            client.delete("/v1/job/app", purge="true")
