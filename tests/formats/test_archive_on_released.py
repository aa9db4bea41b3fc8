"""Earlier releases read a repository with today's archive: they list, verify, copy and restore every backup in it."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from datetime import timedelta
from pathlib import Path

import pytest

from backstay.runtime.clock import SystemClock
from tests.support.backups.followed_cluster import BatchWriter, local_place
from tests.support.backups.sample_repository import small_history
from tests.support.samples.released_program import RELEASES, source_of


@pytest.mark.parametrize("release", RELEASES)
def test_a_released_program_reads_a_repository_with_an_archive(release: str, tmp_path: Path) -> None:
    repo, cluster = local_place(tmp_path, format=1), small_history()
    repo.now = SystemClock().now() - timedelta(
        hours=1
    )  # version 0.2.0 ignores batches that are older than their backup
    writing = BatchWriter(repo, repo.back_up(cluster))
    for number in range(9):
        cluster.put(b"a", b"%d" % number)
        cluster.delete(b"gone")
        cluster.put(b"gone", b"%d" % number)
        writing.cut(cluster)
    cluster.compact(cluster.revision - 2)
    complete = repo.back_up(cluster)
    assert complete.is_complete
    behind = BatchWriter(repo, complete)
    cluster.put(b"a", b"behind")
    behind.cut(cluster)
    identity, source = tmp_path / "operator.key", source_of(release, tmp_path / "released")
    identity.write_text(repo.operator.secret)
    identity.chmod(0o600)

    def released(*arguments: str) -> str:
        environment = {**os.environ, "PYTHONPATH": str(source), "BACKSTAY_STATE_DIR": str(tmp_path / "state")}
        command = [sys.executable, "-m", "backstay", *arguments, "--identity", str(identity)]
        done = subprocess.run(command, capture_output=True, env=environment, check=False, text=True, cwd=tmp_path)
        assert done.returncode == 0, f"{arguments[0]}: {done.stderr}"
        return done.stdout

    repository = str(tmp_path / "place")
    assert [each["sequence"] for each in json.loads(released("list", repository, "-o", "json"))] == [1, 2]
    released("verify", repository, "--all", "--level", "rebuilt")
    (tmp_path / "copy").mkdir()
    released("copy", repository, str(tmp_path / "copy"))
    restored = json.loads(
        released(
            "restore", str(tmp_path / "copy"), "--at", "latest", "--to", str(tmp_path / "restored.db"), "-o", "json"
        )
    )
    assert restored["hash_kv"] == complete.facts.hash_kv.hash
    if RELEASES.index(release) <= RELEASES.index("8964bb91"):
        moment = released("restore", repository, "--at", str(cluster.revision), "--to", "moment.db", "-o", "json")
        assert json.loads(moment)["revision"] == cluster.revision
