"""The costly part of a backup: the same result beside the proof as after it, and here where that fails."""

from pathlib import Path

import pytest

from backstay.backups.create.changed_records import Computing, compute
from backstay.formats.hashkv import CURRENT_RULE
from backstay.runtime import native
from backstay.snapshot.inspect import inspect
from backstay.snapshot.opened import open_file
from tests.support.backups.sample_repository import Cluster, small_history


@pytest.fixture
def snapshot(tmp_path: Path) -> Path:
    return small_history().file(tmp_path / "snapshot.db")


def compacting(path: Path) -> Path:
    """A snapshot that was taken while a compaction was at work."""
    cluster = Cluster()
    for number in range(40):
        cluster.put(b"key-%d" % (number % 5), b"value %d" % number)
    cluster.compact(30, share=0.4)
    return cluster.file(path)


@pytest.mark.parametrize("is_compacting", [False, True])
def test_facts_gathered_during_verification_equal_those_of_a_separate_pass(
    is_compacting: bool, snapshot: Path, tmp_path: Path
) -> None:
    path = compacting(tmp_path / "compacting.db") if is_compacting else snapshot
    with Computing() as begun, open_file(path) as store:
        begun.begin(path)
        inspection = inspect(store, with_hash_kv=CURRENT_RULE, classifies=True)
        assert (inspection.classification is None) == (native.absent is not None)
        begun.learn(inspection.classification)
        found = begun.of(store)
        assert found == compute(store)
        assert bool(found.classification.normalised) is is_compacting


def test_a_failed_background_read_is_repeated_in_the_foreground(snapshot: Path, tmp_path: Path) -> None:
    with Computing() as begun, open_file(snapshot) as store:
        (tmp_path / "none.db").write_bytes(b"none")
        begun.begin(tmp_path / "none.db")
        assert begun.of(store) == compute(store)


def test_a_file_that_is_replaced_while_it_is_backed_up_is_computed_as_it_was_opened(
    snapshot: Path, tmp_path: Path
) -> None:
    """`snapshot save --replace` gives the name to another file while the backup reads the old one."""
    newer = small_history()
    newer.put(b"newer", b"1")
    with Computing() as begun, open_file(snapshot) as store:
        wanted = compute(store)
        newer.file(tmp_path / "newer.db").replace(snapshot)
        begun.begin(store.place)
        assert begun.of(store) == wanted


def test_leaving_ends_the_thread(snapshot: Path) -> None:
    with Computing() as begun:
        begun.begin(snapshot)
    if native.absent is None:
        assert begun._building is not None
        assert begun._building.done()


def test_several_repositories_share_one_result(snapshot: Path) -> None:
    with Computing() as begun, open_file(snapshot) as store:
        assert begun.of(store) is begun.of(store)
