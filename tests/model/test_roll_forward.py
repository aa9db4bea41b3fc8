"""Backups of real etcds, rolled forward with wrecked logs: the result is a state that etcd has had, or there is no result."""

import random
from collections import Counter
from pathlib import Path

import pytest

from backstay.formats.requests import Put
from tests.model.roll_forward_histories import STEPS, STRANGERS, every_purge, overwritten_tail, own_history, strangers
from tests.support.etcd.etcd_lives import Step, script
from tests.support.harness import peers
from tests.support.harness.peers import Peer
from tests.support.harness.sampling import Sample, few

HISTORIES = 1_000
RELEASES = len(peers.VERSIONS)


def _seed(peer: Peer, number: int) -> int:
    return number * RELEASES + peers.VERSIONS.index(peer.version)


def test_the_result_has_the_hash_that_etcd_reported_at_its_revision(
    etcd_peer: Peer, sample: Sample, tmp_path: Path
) -> None:
    for number in sample(range(HISTORIES // RELEASES), HISTORIES):
        assert own_history(etcd_peer, tmp_path, _seed(etcd_peer, number)).total() >= 4


@pytest.mark.soak
def test_the_result_is_right_wherever_the_log_begins(etcd_peer: Peer, tmp_path: Path) -> None:
    endings = Counter[str]()
    for number in range(30):
        chosen = random.Random(_seed(etcd_peer, number))
        steps = script(chosen, STEPS // 2, backups=1)
        # Only directly after a change of the rules does it matter whether the backup contains its last entry.
        for event in ("auth", "auth", "auth", "auth", "alarm"):
            at = chosen.randrange(len(steps))
            steps[at:at] = [(event, chosen.getrandbits(32)), ("backup", 0)]
        endings += every_purge(etcd_peer, tmp_path, steps)
    assert endings["end"] > endings.total() / 4, endings


_ENABLE, _GRANT = ("auth", 4), ("auth", 9)
"""The second one lets alice write all keys. She makes every fourth request."""
_PUTS = [Put(b"c", b"the value number %d" % number) for number in range(7)]


@pytest.mark.parametrize(
    "steps",
    [
        [*_PUTS[:1], _ENABLE, *_PUTS[1:4], _GRANT, ("backup", 0), *_PUTS[4:]],
        [_ENABLE, *_PUTS[:3], _GRANT, _PUTS[2], ("backup", 0), *_PUTS[3:]],
    ],
    ids=["a grant", "a put that was denied before"],
)
def test_the_last_entry_of_a_backup_is_not_applied_again_for_lack_of_proof(steps: list[Step], tmp_path: Path) -> None:
    """Only a contradiction shows that etcd 3.5 has stored the index of an entry without its effect."""
    assert every_purge(peers.peer("3.5.35"), tmp_path, steps).total() > 10


@pytest.mark.extended(after=2)
@pytest.mark.parametrize("kind", few(STRANGERS, 3))
def test_a_log_of_another_cluster_never_gives_a_mixture(newest_peer: Peer, kind: str, tmp_path: Path) -> None:
    endings = strangers(newest_peer, tmp_path, 0, kind)
    assert any(ending.startswith("refused") for ending in endings)


@pytest.mark.soak
def test_no_release_gives_a_mixture_of_two_clusters(etcd_peer: Peer, tmp_path: Path) -> None:
    for number in range(5 * len(STRANGERS)):
        strangers(etcd_peer, tmp_path, _seed(etcd_peer, number), STRANGERS[number % len(STRANGERS)])


@pytest.mark.soak
def test_a_tail_that_a_new_leader_has_overwritten_is_not_applied(etcd_peer: Peer, tmp_path: Path) -> None:
    for number in range(4):
        overwritten_tail(etcd_peer, tmp_path, _seed(etcd_peer, number))


def test_one_short_value_that_two_clusters_share_by_chance_proves_nothing(tmp_path: Path) -> None:
    """The log has changes of users, so that each of its other writes might have been refused."""
    endings = strangers(peers.peer("3.5.1"), tmp_path, 91, "other")
    assert all(ending.startswith("refused") for ending in endings), endings


@pytest.mark.extended(after=1)
@pytest.mark.parametrize(
    ("version", "seed", "kind"),
    [
        ("3.4.23", 60, "restored and continued"),
        ("3.7.3", 0, "restored and continued"),
        ("3.5.35", 82, "restored and repeated"),
    ],
)
def test_a_change_of_users_excuses_no_write_that_the_backup_lacks(
    version: str, seed: int, kind: str, tmp_path: Path
) -> None:
    """A restored cluster ran the same script, and its other writes were taken for refused ones."""
    endings = strangers(peers.peer(version), tmp_path, seed, kind, is_unwitnessed=True)
    assert any(ending.startswith("refused") for ending in endings), endings
