"""Many lives of clusters on every release and on the embedded store, backed up and asked again; tests/compat holds one of each."""

from pathlib import Path

import pytest

from tests.support.backups.backup_histories import EMBEDDED, play
from tests.support.etcd.etcd_process import StartEtcd
from tests.support.harness import peers
from tests.support.harness.peers import Peer

MANY = 40


@pytest.mark.parametrize("seed", range(2, MANY))
@pytest.mark.parametrize("release", [*peers.VERSIONS, EMBEDDED])
def test_every_point_of_many_lives_answers_as_its_source_did(
    release: str,
    seed: int,
    start_etcd: StartEtcd,
    start_backstay: StartEtcd,
    newest_peer: Peer,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    if release == EMBEDDED:
        play(release, start_backstay, newest_peer, seed, tmp_path, capsys)
    else:
        play(release, start_etcd, peers.peer(release), seed, tmp_path, capsys)
