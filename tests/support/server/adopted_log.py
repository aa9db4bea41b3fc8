"""Simulates a cluster-wide power failure to test reading a data directory with `adopt_log`, which also applies
uncommitted WAL entries.
"""

from contextlib import ExitStack
from pathlib import Path

from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.formats import wal
from backstay.snapshot.opened import OpenedStore, open_directory
from tests.support.etcd.etcd_process import EtcdCluster
from tests.support.etcd.ranges import range_at
from tests.support.harness.peers import Peer
from tests.support.server.acknowledged import Writer, writing

WRITERS = 4


def cut_the_power(peer: Peer, place: Path, *, writes: int) -> int:
    """Kill all members of a busy cluster and assert that the full WAL contains every acknowledged write.

    Returns the number of acknowledged writes that are missing if only committed entries are applied.
    """
    with EtcdCluster(peer, place) as cluster, ExitStack() as stack:
        members = list(cluster.members.values())
        clients = [
            stack.enter_context(Client(ConnectionOptions.of([members[number % len(members)].endpoint])))
            for number in range(WRITERS)
        ]
        with ExitStack() as busy:
            writers: list[Writer] = [
                busy.enter_context(writing(client, f"writer{number}")) for number, client in enumerate(clients)
            ]
            for writer in writers:
                writer.wait_for(writes)
            cluster.kill()
    promised = {key: value for writer in writers for key, value in writer.promised().items()}
    best = max((member.data_dir for member in members), key=last_entry)
    with open_directory(best, adopt_log=True) as whole:
        assert promised.items() <= held(whole).items()
        assert not [each for each in whole.findings if each.code == "log-beyond-commit"]
    with open_directory(best) as careful:
        missing = len(promised.keys() - held(careful).keys())
        assert not missing or "log-beyond-commit" in [each.code for each in careful.findings]
    return missing


def held(store: OpenedStore) -> dict[str, str]:
    return {item.key.decode(): item.value.decode() for item in range_at(store.pages(), store.revision)}


def last_entry(directory: Path) -> tuple[int, int]:
    """Return the term and index of the last WAL entry, which Raft compares when electing a leader."""
    paths = sorted((directory / "member" / "wal").glob("*.wal"))
    log = wal.read_log([wal.Segment(path.name, path.read_bytes()) for path in paths])
    return log.entries[-1].term, log.entries[-1].index
