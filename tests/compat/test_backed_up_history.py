"""A running cluster with everything that happens to one, backed up at random moments: every point answers as its source did.

Puts, deletions, transactions, leases, users, roles, alarms, compactions, defragmentations, and members that are stopped or killed;
on each release of etcd and on the embedded store. What the source answered when a point was made is asked of the point again:
every range at every revision that was still held, HashKV, leases, users and roles, byte for byte the buckets.
"""

from pathlib import Path

import pytest

from tests.support.backups.backup_histories import EMBEDDED, play
from tests.support.etcd.etcd_process import StartEtcd
from tests.support.harness import peers
from tests.support.harness.peers import Peer


@pytest.mark.parametrize("release", [*peers.each_release(), EMBEDDED])
def test_every_point_answers_as_its_source_did(
    release: str,
    start_etcd: StartEtcd,
    start_backstay: StartEtcd,
    newest_peer: Peer,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    if release == EMBEDDED:
        play(release, start_backstay, newest_peer, 1, tmp_path, capsys)
    else:
        play(release, start_etcd, peers.peer(release), 1, tmp_path, capsys)
