"""Routine maintenance of etcd is no break: the backups after it bring no hold and no alert."""

import contextlib
from pathlib import Path

from tests.game_day.backups import Backups
from tests.game_day.cases import Case
from tests.game_day.cluster import Cluster, retried
from tests.game_day.program import Program
from tests.game_day.shell import Shell
from tests.support.harness import peers


def test_compaction_defragmentation_an_upgrade_and_other_members_make_no_break(
    program: Program, tmp_path: Path
) -> None:
    with contextlib.ExitStack() as opened:
        cluster = Cluster(Case(members=3, release="3.5.35", near="absent"), tmp_path, opened)
        shell = Shell(cluster, program)
        backups = Backups(cluster, shell, opened)
        cluster.bootstrap()
        cluster.write(8)
        backups.set_up()
        for maintain in (Cluster.compact, defragment, upgrade):
            cluster.write(3)
            maintain(cluster)
            for host, writes in zip(cluster.hosts, (0, 0, 1), strict=True):
                cluster.write(writes)
                result = shell.type(host, "run", "--now")
                assert result.status == 0, result
        listed = shell.inspect("list", backups.location("far")).json
        assert len({backup["source"]["member"] for backup in listed}) == 3
        assert len({backup["source"]["version"] for backup in listed}) == 2
        assert backups.holds("far") == []
        assert backups.alerts == []


def defragment(cluster: Cluster) -> None:
    cluster.compact()
    for host in cluster.hosts:
        with host.client() as client:
            retried(client.maintenance.defragment)


def upgrade(cluster: Cluster) -> None:
    for host in cluster.hosts:
        host.stop()
        host.use(peers.peer("3.6.16"))
        host.start()
        host.wait_serving()
