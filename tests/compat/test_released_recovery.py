"""A recovery that the released commit 6084967 has begun goes on with this one, and is taken back by it.

`tests/data/recover/6084967.jsonl` is the journal that it wrote, with words in the place of what differs from host to host.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from backstay.host import LocalHost
from backstay.recover.journal import DIRECTORY
from tests.support.kubelet import ControlPlane
from tests.support.peers import Peer
from tests.support.recoveries import break_database, fill, recovery_on, save

JOURNAL = Path(__file__).parents[1] / "data/recover/6084967.jsonl"
KEYS = 40


@pytest.mark.parametrize("steps", [1, 3])
def test_a_recovery_of_the_released_commit_is_finished_and_taken_back(
    steps: int, newest_peer: Peer, tmp_path: Path
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        plane.wait_ready()
        fill(plane, KEYS)
        snapshot = save(plane, tmp_path / "etcd.db")
        break_database(plane)
        plane.kubelet.go_on()
        words = {
            "PLACE": tmp_path,
            "ETCD": newest_peer.etcd.parent,
            "CLIENT_PORT": plane.ports.client,
            "API_SERVER_PORT": plane.ports.api_server,
            "PEER_PORT": plane.ports.peer,
            '"snapshot_size":32800': f'"snapshot_size":{snapshot.stat().st_size}',
        }
        text = "".join(JOURNAL.read_text(encoding="utf-8").splitlines(keepends=True)[:steps])
        for word, here in words.items():
            text = text.replace(word, str(here))
        place = plane.path(f"{DIRECTORY}/20261223T164846Z")
        place.mkdir(parents=True, mode=0o700)
        (place / "journal.jsonl").write_text(text)
        recovery = recovery_on(LocalHost(plane.root))
        assert recovery.resume().keys == KEYS
        plane.wait_ready()
        assert recovery.rollback().restored == (str(plane.data),)
