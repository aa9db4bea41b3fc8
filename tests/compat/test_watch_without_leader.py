"""`ctl watch` ends as etcdctl does if the member has no leader: a silent watch would look like a cluster without changes."""

from pathlib import Path

import pytest

from backstay.cli.app import run
from tests.support.etcd.etcd_process import EtcdCluster
from tests.support.harness.peers import Peer


def test_a_watch_ends_without_a_leader(newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with EtcdCluster(newest_peer, tmp_path, names=("one", "two")) as cluster:
        cluster.members["two"].kill()
        member = cluster.members["one"]
        theirs = member.etcdctl("watch", "key", check=False)
        assert run(["ctl", "watch", "key", "--endpoints", member.endpoint], {}) == theirs.returncode != 0
    assert capsys.readouterr().err.splitlines()[-2:] == theirs.stderr.splitlines()[-2:]
