"""Backups of an encrypted `backstay serve` are compared by value, unless the values were re-encrypted in between."""

import shutil
from pathlib import Path

import pytest

from backstay.history.fingerprint import Fingerprint, fingerprint_of
from backstay.history.relation import Relation, compare
from backstay.snapshot.opened import open_file
from backstay.store.encryption.key_file import new_key_file
from backstay.testing import Etcd
from tests.support.server.encrypted_store import CHANGED, change_key, hearing_hangups, until_logged

pytestmark = pytest.mark.slow


@pytest.fixture
def keys(tmp_path: Path) -> Path:
    path = tmp_path / "keys"
    path.write_text(new_key_file(bytes(range(32))))
    return path


def after_writing(etcd: Etcd, snapshot: Path, *values: bytes) -> Fingerprint:
    with etcd.client() as client:
        for value in values:
            client.kv.put(b"key", value)
    with open_file(etcd.snapshot(snapshot)) as store:
        return fingerprint_of(store)


def test_a_crash_and_a_key_rotation_continue_the_history(tmp_path: Path, keys: Path) -> None:
    with hearing_hangups(), Etcd(flags={"encryption-config": str(keys), "log-level": "info"}) as etcd:
        first = after_writing(etcd, tmp_path / "1.db", b"one")
        etcd.kill()
        etcd.start()
        restarted = after_writing(etcd, tmp_path / "2.db", b"two")
        change_key(etcd, keys)
        until_logged(etcd, CHANGED)
        rotated = after_writing(etcd, tmp_path / "3.db", b"three")
    assert first.encryption == restarted.encryption != rotated.encryption
    assert compare(restarted, first) is Relation.AHEAD
    assert compare(rotated, restarted) is Relation.AHEAD


def test_a_rollback_that_overwrites_a_revision_is_detected(tmp_path: Path, keys: Path) -> None:
    flags = {"encryption-config": str(keys)}
    with Etcd(data_dir=tmp_path / "data", flags=flags) as etcd:
        after_writing(etcd, tmp_path / "1.db", b"shared")
        etcd.stop()
        shutil.copytree(tmp_path / "data", tmp_path / "reverted")
        etcd.start()
        original = after_writing(etcd, tmp_path / "2.db", b"lost")
    with Etcd(data_dir=tmp_path / "reverted", flags=flags) as etcd:
        reverted = after_writing(etcd, tmp_path / "3.db", b"other", b"later")
    assert compare(reverted, original) is Relation.DIVERGED
