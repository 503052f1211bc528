"""The total loss of a practice cluster, on real Nomad. It has its own file to run beside the other disasters."""

from __future__ import annotations

import pyrage
import pytest

from snapkit import PracticeCluster
from tests.support.agents import RELEASES, installed
from tests.training.player import PATIENCE, Player, processes_of


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize(("release", "servers"), [(RELEASES[0], 3), ("1.7.7", 1)])
def test_total_loss(release, servers, tmp_path):
    key = pyrage.x25519.Identity.generate()
    with PracticeCluster(installed(release), servers=servers) as cluster:
        player = Player(cluster, tmp_path)
        old_id, before = player.cluster_id(), player.pids("logs")
        night = cluster.backups / "last-night.snap"
        encrypted = pyrage.encrypt(night.read_bytes(), [key.to_public()])
        night.with_suffix(".snap.age").write_bytes(encrypted)
        night.unlink()
        (cluster.backups / "truncated.snap.age").write_bytes(encrypted[:-100])

        player.suffer("total-loss", "There is no leader")
        cluster.start_new_servers()
        player.still_has("The job web is missing")
        addresses = ",".join(agent.address for name, agent in cluster.agents.items() if name.startswith("server"))
        text = player.follow(
            {"SNAPKIT_IDENTITY": str(key)},
            confirm=player.cluster_id(),
            backup=cluster.backups,
            servers=addresses,
            raise_index=True,
            timeout=PATIENCE,
            **({"keystore": cluster.keystore} if cluster.keystore else {}),
        )
        player.has_repaired()
        assert "truncated.snap.age" in text
        assert player.cluster_id() == old_id
        assert player.pids("logs") == before, "the job has not changed since the backup"
        assert {path.suffix for path in cluster.work.glob("after-restore*")} == {".age"}
        cluster._scene.workload.run(player.api, "promo", "service")  # The operator deploys the lost job again.
        player.has_repaired()
        assert player.pids("promo")
        folder = cluster.backups.parent
    assert (processes_of(folder), folder.exists()) == ([], False)


@pytest.mark.runs("release")
def test_total_loss_from_the_screens(tmp_path):
    with PracticeCluster(installed(RELEASES[0]), servers=1) as cluster:
        player = Player(cluster, tmp_path)
        player.suffer("total-loss", "There is no leader")
        assert player.make_calls(player.follow(stops=True)) == ["start_new_servers"]
        parameters = {"confirm": player.cluster_id(), "timeout": PATIENCE}
        assert player.make_calls(player.follow(stops=True, **parameters)) == ["restart_clients"]
        player.follow(**parameters)
        player.has_repaired()
