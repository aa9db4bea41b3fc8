"""The archive needs a new backup as soon as a value has a key that the last backup does not name."""

import json
from pathlib import Path

import pytest

from backstay.backups.archive.continuity import HistoryEndsError
from backstay.backups.archive.root_backup import Root, newest_root, put_root
from backstay.backups.archive.store_keys import KeyCheck, lacks_keys
from backstay.durable import LocalDisk
from backstay.repository.records import StoredRecord, record_of
from tests.support.backups.sample_repository import Cluster, small_history

OLD, NEW = "store-0000000a", "store-0000000b"
LINEAGE = "0" * 16


def root_of(directory: Path, cluster: Cluster, *keys: str) -> Root:
    for path in directory.glob("root-*"):
        path.unlink()
    put_root(LocalDisk(), directory, LINEAGE, 1, cluster.revision, records(cluster), keys)
    root = newest_root(directory)
    assert root is not None
    return root


def records(cluster: Cluster) -> list[StoredRecord]:
    return [record_of(*element) for element in cluster.elements()]


def put(cluster: Cluster, key: str) -> list[StoredRecord]:
    """Write a value that `key` has encrypted; returns its record."""
    cluster.put(b"a", f"k8s:enc:aesgcm:v1:{key}:...".encode())
    return [each for each in records(cluster) if each.main == cluster.revision]


def decrypting(key: bytes, revision: int) -> bytes:
    """A read from a store that has encrypted the value itself."""
    return b"plain"


@pytest.mark.parametrize("new", [NEW, "two"], ids=["key file", "EncryptionConfiguration"])
@pytest.mark.parametrize("named", [(), (OLD,)], ids=["switched on", "changed"])
def test_a_new_key_ends_the_history_until_a_backup_names_it(tmp_path: Path, named: tuple[str, ...], new: str) -> None:
    cluster, check = small_history(), KeyCheck(decrypting)
    root = root_of(tmp_path, cluster, *named)
    for key in named:
        check.require_named(put(cluster, key), root)
    changes = put(cluster, new)
    for _ in range(2):  # the backup may fail
        with pytest.raises(HistoryEndsError, match=new):
            check.require_named(changes, root)
    root = root_of(tmp_path, cluster, *named, new)
    check.require_named(put(cluster, new), root)
    root = root_of(tmp_path, cluster, OLD)
    with pytest.raises(HistoryEndsError, match=new):
        check.require_named(put(cluster, new), root)


def test_a_key_of_an_api_server_needs_no_backup_until_the_store_takes_it_over(tmp_path: Path) -> None:
    answers = iter([b"k8s:enc:aesgcm:v1:key1:...", None, b"plain"])
    cluster, check = small_history(), KeyCheck(lambda *_: next(answers))
    root = root_of(tmp_path, cluster)
    check.require_named(put(cluster, "key1"), root)
    check.require_named(put(cluster, "key1"), root)  # compacted before it was read
    with pytest.raises(HistoryEndsError, match="key1"):
        check.require_named(put(cluster, "key1"), root)


def test_an_unknown_key_whose_value_cannot_be_read_again_needs_a_backup(tmp_path: Path) -> None:
    cluster = small_history()
    root = root_of(tmp_path, cluster)
    with pytest.raises(HistoryEndsError):
        KeyCheck(lambda *_: None).require_named(put(cluster, "key1"), root)


def test_text_inside_a_value_needs_no_backup(tmp_path: Path) -> None:
    cluster = small_history()
    root = root_of(tmp_path, cluster)
    cluster.put(b"b", f"see k8s:enc:aesgcm:v1:{NEW}:".encode())
    KeyCheck(decrypting).require_named(records(cluster), root)


def test_changes_do_not_move_to_a_backup_that_lacks_their_key(tmp_path: Path) -> None:
    cluster = small_history()
    earlier, root = root_of(tmp_path, cluster, "one", "two"), root_of(tmp_path, cluster, "one")
    assert lacks_keys(root, earlier, put(cluster, "two"))
    assert not lacks_keys(root, earlier, [*put(cluster, "one"), *put(cluster, "of-an-api-server")])


def test_the_file_of_an_earlier_version_names_no_keys_and_still_works(tmp_path: Path) -> None:
    cluster = small_history()
    root_of(tmp_path, cluster)
    (path,) = tmp_path.glob("root-*")
    value = json.loads(path.read_bytes())
    del value["keys"]
    path.write_text(json.dumps(value))
    root = newest_root(tmp_path)
    assert root is not None
    KeyCheck(decrypting).require_named(put(cluster, NEW), root)
