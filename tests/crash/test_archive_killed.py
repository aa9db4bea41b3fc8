"""`backstay archive` is killed again and again under load: the repository loses nothing, and the next process goes on."""

import random
import subprocess
import sys
import time
from pathlib import Path

from backstay.etcd import Client, ConnectionOptions
from backstay.repository.lineage.catalogue import read_catalogue
from tests.support.backups.followed_cluster import CLUSTER, archived, hash_of, local_place, state_of, written
from tests.support.etcd.etcd_process import StartEtcd
from tests.support.harness.peers import Peer
from tests.support.harness.sampling import Sample

KILLS = 100
LATEST_SECONDS = 30.0


def test_nothing_that_was_archived_is_lost_by_kills(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, sample: Sample
) -> None:
    repo, etcd = local_place(tmp_path), start_etcd(newest_peer)
    state_of(repo, tmp_path / "state")
    repository, source, reached = repo.repository(), random.Random(3), 0
    command = [
        sys.executable, "-m", "backstay", "archive", str(tmp_path / "place"), "--endpoints", etcd.endpoint,
        "--cluster", CLUSTER, "--state-dir", str(tmp_path / "state"), "--scale", "20", "--quiet",
    ]  # fmt: skip
    answers = {}
    with written(etcd.endpoint), Client(ConnectionOptions.of([etcd.endpoint])) as client:
        for _ in sample(range(KILLS), 34):
            process = subprocess.Popen(command)
            try:
                deadline = time.monotonic() + LATEST_SECONDS
                while (now := archived(repository)) <= reached:
                    assert time.monotonic() < deadline, "the next process did not go on"
                    assert process.poll() is None
                    time.sleep(0.05)
                time.sleep(source.random() / 4)
            finally:
                process.kill()
                process.wait()
            assert archived(repository) >= now, "the repository lost what it had"
            reached = now
            answers[reached] = client.maintenance.hash_kv(reached).hash
    assert len(read_catalogue(repository).points) == 1, "no new backup was needed"
    for revision, wanted in answers.items():
        assert hash_of(repository, str(revision), revision, -1, newest_peer.version, tmp_path) == wanted
