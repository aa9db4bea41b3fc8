"""A recovery that a released commit has begun goes on with this one, and is taken back by it.

`tests/data/recover/6084967.jsonl` is the journal that the first release wrote, with words for what differs between hosts.
"""

from pathlib import Path

import pytest

from backstay.host import LocalHost
from backstay.recover.journal import DIRECTORY
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.laptop import Laptop
from tests.support.hosts.three_hosts import Hosts, killed, recover
from tests.support.incidents.recoveries import break_database, fill, recovery_on, save
from tests.support.samples.released_program import RELEASES, source_of

WITH_HOSTS = RELEASES[: RELEASES.index("5e986bcf") + 1]
"""The releases that have `--hosts`, and the diagnostic log."""
JOURNAL = Path(__file__).parents[1] / "data/recover/6084967.jsonl"
KEYS = 40


@pytest.mark.integration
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
        text = "".join(JOURNAL.read_text().splitlines(keepends=True)[:steps])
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


@pytest.mark.parametrize("release", RELEASES)
def test_a_release_is_killed_while_it_exchanges_the_data(release: str, newest_peer: Peer, tmp_path: Path) -> None:
    source = source_of(release, tmp_path)
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        plane.wait_ready()
        fill(plane, KEYS)
        snapshot = save(plane, tmp_path / "etcd.db")
        break_database(plane)
        kill_release(source, plane, "--from", snapshot, in_step="exchange")
        assert plane.path("/var/lib/backstay/log").exists() == (release in WITH_HOSTS), "earlier ones keep no log"
        plane.kubelet.go_on()
        assert recover(plane, "--resume")["keys"] == KEYS
        assert recover(plane, "--rollback")["restored"] == [str(plane.data)]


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


@pytest.mark.parametrize("release", WITH_HOSTS)
@pytest.mark.parametrize("way_out", ["--resume", "--rollback"])
def test_a_release_is_killed_while_it_recovers_all_hosts(
    release: str, way_out: str, newest_peer: Peer, tmp_path: Path
) -> None:
    laptop = Laptop(tmp_path)
    with Hosts(tmp_path, newest_peer) as hosts:
        hosts.wait_ready()
        fill(hosts["cp1"], KEYS)
        snapshot = save(hosts["cp1"], tmp_path / "etcd.db")
        with hosts["cp1"].client() as client:
            client.kv.put(b"later", b"1")
        laptop.install_backstay(source_of(release, tmp_path / "released"))
        words = ("recover", "--yes", "--cluster-name", "cp1")
        assert laptop.run(*words, "--from", f"cp1:{snapshot}", KILL="cp2:join").returncode == -9
        laptop.install_backstay()
        laptop.json(*words, way_out)
        hosts.wait_ready()
        hosts.same_everywhere()
        assert hosts.voters() == ["cp1", "cp2", "cp3"]
        with hosts["cp3"].client() as client:
            assert len(client.kv.range(b"later").items) == (way_out == "--rollback")
