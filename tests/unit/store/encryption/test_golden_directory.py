"""Stored data opens with every later release: an encrypted directory, and the value that docs/formats/sealing.md shows."""

import re
import tarfile
from pathlib import Path

from backstay.store.durable import StoreOptions, open_store
from backstay.store.durable.reencryption import seal_at_start
from backstay.store.encryption.key_file import read_key_file

GOLDEN = Path(__file__).parents[3] / "data" / "sealing"
FORMAT = Path(__file__).parents[4] / "docs" / "formats" / "sealing.md"


def test_a_stored_directory_opens_and_needs_no_change(tmp_path: Path) -> None:
    with tarfile.open(GOLDEN / "data.tar.gz") as packed:
        packed.extractall(tmp_path)
    keys = read_key_file((GOLDEN / "store.keys").read_text(), "store.keys")
    store = open_store(tmp_path, options=StoreOptions(segment_size=4096, sealing=keys))
    assert not seal_at_start(store, keys)
    items = store.state.read_all([b"color", b"shape"])
    assert [store.state.opened(item).value for item in items] == [b"blue", b"round"]
    store.close()


def test_the_documented_value_opens() -> None:
    keys = read_key_file((GOLDEN / "store.keys").read_text(), "store.keys")
    found = re.search(r'"(k8s:enc:[^"]+)" ([0-9a-f ]+)', FORMAT.read_text())
    assert found is not None
    assert keys.open(b"color", found[1].encode() + bytes.fromhex(found[2])) == b"blue"
