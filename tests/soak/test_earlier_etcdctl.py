"""Earlier releases of etcdctl replay the whole script too: see the test in smoke for the newest."""

from pathlib import Path

import pytest

from tests.compat.etcdctl_script import STEPS
from tests.support.harness import peers
from tests.support.server.etcdctl_comparison import RELEASES, compare


@pytest.mark.parametrize("release", RELEASES[:-1])
def test_etcdctl_cannot_tell_backstay_from_etcd(release: str, tmp_path: Path) -> None:
    compare(peers.peer(release), STEPS, tmp_path, None)
