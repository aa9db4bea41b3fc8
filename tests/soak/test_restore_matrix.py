"""Every golden snapshot on every release, one member and three, with and without bump: the full product.

`tests/formats/test_restore_on_real_etcd.py` runs a covering set of it in CI.
"""

from pathlib import Path

import pytest

from backstay.snapshot.restore import Changes
from tests.support.etcd.etcd_process import StartEtcd
from tests.support.etcd.restore_checks import BUMPED, KEPT, check_one_member, check_three_members
from tests.support.harness.peers import Peer
from tests.support.samples import golden

CHANGES = [pytest.param(KEPT, id="kept"), pytest.param(BUMPED, id="bumped")]


@pytest.mark.parametrize("source", golden.VERSIONS)
@pytest.mark.parametrize("changes", CHANGES)
def test_every_snapshot_runs_on_every_release(
    etcd_peer: Peer, source: str, changes: Changes, tmp_path: Path, start_etcd: StartEtcd
) -> None:
    check_one_member(etcd_peer.version, source, changes, tmp_path, start_etcd)


@pytest.mark.parametrize("source", golden.VERSIONS)
@pytest.mark.parametrize("changes", CHANGES)
def test_every_snapshot_runs_on_three_members_of_every_release(
    etcd_peer: Peer, source: str, changes: Changes, tmp_path: Path
) -> None:
    check_three_members(etcd_peer.version, source, changes, tmp_path)
