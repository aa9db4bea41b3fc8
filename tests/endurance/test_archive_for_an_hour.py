"""An archive works for an hour, and its repository is away for a third of it: memory stays flat, and nothing is missing.

The follower works ten times as often as usual, so the hour takes six minutes.
"""

import subprocess
import sys
import time
from itertools import pairwise
from pathlib import Path

from backstay.etcd import Client, ConnectionOptions
from backstay.repository.archive.spans import archived_spans
from backstay.repository.archive.timeline import Timeline
from backstay.repository.lineage.catalogue import read_catalogue
from tests.support.backups.followed_cluster import CLUSTER, archived, hash_of, local_place, state_of, written
from tests.support.etcd.etcd_process import StartEtcd
from tests.support.harness.peers import Peer

SECONDS, SCALE, PARTS = 3600, 10, 12
GROWTH = 1.15


def test_memory_stays_flat_and_an_outage_of_the_repository_loses_nothing(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path
) -> None:
    repo, etcd = local_place(tmp_path), start_etcd(newest_peer)
    state_of(repo, tmp_path / "state")
    repository, runs, away = repo.repository(), tmp_path / "place" / "runs", tmp_path / "away"
    command = [
        sys.executable, "-m", "backstay", "archive", str(tmp_path / "place"), "--endpoints", etcd.endpoint,
        "--cluster", CLUSTER, "--state-dir", str(tmp_path / "state"), "--scale", str(SCALE), "--quiet",
    ]  # fmt: skip
    memory, answers = list[int](), {}
    with Client(ConnectionOptions.of([etcd.endpoint])) as client, subprocess.Popen(command) as follower:
        try:
            with written(etcd.endpoint):
                while not archived(repository):
                    assert follower.poll() is None
                    time.sleep(0.1)
                for part in range(PARTS):
                    if part == PARTS // 3:
                        runs.rename(away)
                        runs.write_bytes(b"")  # nothing can be stored below a file
                    if part == 2 * PARTS // 3:
                        runs.unlink()
                        away.rename(runs)
                    time.sleep(SECONDS / SCALE / PARTS)
                    memory.append(_resident(follower.pid))
                    revision = int(client.kv.range(b"nobody").header.revision)
                    answers[revision] = client.maintenance.hash_kv(revision).hash
            deadline = time.monotonic() + 60
            while archived(repository) < max(answers):
                assert time.monotonic() < deadline, "the archive does not catch up"
                time.sleep(0.1)
        finally:
            follower.terminate()
    assert max(memory[2:]) < GROWTH * memory[1], f"MiB: {[each >> 20 for each in memory]}"
    points = read_catalogue(repository).points
    spans = archived_spans(Timeline(repository, points))
    assert all(later.start <= span.last + 1 for span, later in pairwise(spans)), "no revision is missing"
    for revision, wanted in answers.items():
        assert hash_of(repository, str(revision), revision, -1, newest_peer.version, tmp_path) == wanted


def _resident(pid: int) -> int:
    (line,) = (each for each in Path(f"/proc/{pid}/status").read_text().splitlines() if each.startswith("RssAnon"))
    return int(line.split()[1]) << 10
