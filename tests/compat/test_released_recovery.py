"""A recovery that a released commit has begun goes on with this one, and is taken back by it.

`tests/data/recover/6084967.jsonl` is the journal that the first release wrote, with words for what differs between hosts.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from backstay.host import LocalHost
from backstay.recover.journal import DIRECTORY
from tests.support.kubelet import ControlPlane
from tests.support.peers import Peer
from tests.support.recoveries import break_database, fill, recovery_on, save
from tests.support.released_program import source_of
from tests.support.sampling import few
from tests.support.three_hosts import Hosts, killed, recover

JOURNAL = Path(__file__).parents[1] / "data/recover/6084967.jsonl"
KEYS = 40
RELEASES = ("994594d4", "79c1ae57", "b7ff140b", "6084967")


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


def kill_release(source: Path, plane: ControlPlane, *words: str | Path, in_step: str) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(source))
        killed(plane, *words, after=f'"step":"{in_step}"')


@pytest.mark.parametrize("release", few(RELEASES, 1))
def test_a_release_is_killed_while_it_exchanges_the_data(release: str, newest_peer: Peer, tmp_path: Path) -> None:
    source = source_of(release, tmp_path)
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        plane.wait_ready()
        fill(plane, KEYS)
        snapshot = save(plane, tmp_path / "etcd.db")
        break_database(plane)
        kill_release(source, plane, "--from", snapshot, in_step="exchange")
        assert not plane.path("/var/lib/backstay/log").exists(), "no release keeps a log"
        plane.kubelet.go_on()
        assert recover(plane, "--resume")["keys"] == KEYS
        assert recover(plane, "--rollback")["restored"] == [str(plane.data)]


@pytest.mark.soak
@pytest.mark.parametrize("release", RELEASES[:-1])
def test_a_release_is_killed_while_it_stands_by_and_while_it_joins(
    release: str, newest_peer: Peer, tmp_path: Path
) -> None:
    source = source_of(release, tmp_path)
    with Hosts(tmp_path, newest_peer) as hosts:
        hosts.wait_ready()
        third = hosts["cp3"]
        kill_release(source, third, "--stand-by", in_step="stop")
        assert recover(third, "--resume")["host"] == "cp3"
        assert "etcd" in recover(third, "--rollback")["started"]
        hosts.wait_ready()
        kill_release(source, third, "--join", hosts["cp1"].endpoint, "--cluster-name", "cp3", in_step="exchange")
        assert recover(third, "--resume")["joined"] == "cp3"
        hosts.same_everywhere()
