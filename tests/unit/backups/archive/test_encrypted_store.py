"""The archive of a store that encrypts its values: it has them as they are stored, and so it needs no key."""

import json
import os
import signal
from base64 import b64encode
from pathlib import Path

import pytest

from backstay.backups.restore.temporary_snapshot import open_private
from backstay.formats import schema
from backstay.formats.encryption_metadata import decode_sealing_note, name_of
from backstay.repository.archive.moments import open_chosen
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.points.selection import choose
from backstay.repository.points.store_keys import newest_store_keys
from backstay.store.encryption.key_file import label_for, new_key_file, read_keys
from backstay.telemetry import SilentProgress
from backstay.testing import Etcd
from tests.support.backups.followed_cluster import followed, hash_of, local_place, state_of
from tests.support.server.encrypted_store import CHANGED, MARKER, change_key, hearing_hangups, until_logged

pytestmark = pytest.mark.slow


def test_any_moment_of_an_encrypted_store_comes_back_as_it_was_stored_also_after_a_key_change(tmp_path: Path) -> None:
    repo, keys = local_place(tmp_path), tmp_path / "keys"
    keys.write_text(new_key_file(bytes(range(32))))
    repository = repo.repository()
    flags = {"encryption-config": str(keys), "log-level": "info"}
    with hearing_hangups(), Etcd(flags=flags) as etcd, etcd.client() as client:
        version = client.maintenance.status().version
        client.kv.put(b"before", MARKER)
        with followed(repository, state_of(repo, tmp_path / "state"), etcd.endpoint, tmp_path) as following:
            following.until(lambda status: status.known is not None)
            for is_changed in (False, True):
                if is_changed:
                    change_key(etcd, keys)
                    until_logged(etcd, CHANGED)
                for number in range(4):
                    client.kv.put(b"key-%d" % (number % 2), MARKER)
                    client.kv.delete_range(b"key-0")
                newest = following.reach(client)
            answers = [client.maintenance.hash_kv(revision) for revision in range(newest - 7, newest + 1)]
    for answer in answers:
        revision = int(answer.revision)
        assert hash_of(repository, str(revision), revision, -1, version, tmp_path) == answer.hash


def test_a_moment_after_a_key_change_names_the_new_key(tmp_path: Path) -> None:
    repo, keys = local_place(tmp_path), tmp_path / "keys"
    keys.write_text(new_key_file(bytes(range(32))))
    repository = repo.repository()
    flags = {"encryption-config": str(keys), "log-level": "info"}
    with hearing_hangups(), Etcd(flags=flags) as etcd, etcd.client() as client:
        client.kv.put(b"a", MARKER)
        with followed(repository, state_of(repo, tmp_path / "state"), etcd.endpoint, tmp_path) as following:
            following.until(lambda status: status.known is not None)
            client.kv.delete_range(b"a")  # a deletion is the same before and after the change
            following.reach(client)
            change_key(etcd, keys)
            until_logged(etcd, CHANGED)
            client.kv.put(b"a", MARKER)
            newest = following.reach(client)
    chosen = choose(repository, read_catalogue(repository).points, str(newest))
    opened = open_private(
        open_chosen(repository, chosen),
        tmp_path,
        entropy=os.urandom,
        progress=SilentProgress(),
        revision=chosen.revision,
    )
    with opened.store as store:
        note = store.item(schema.META, schema.SEALING)
    new = read_keys(keys.read_text(), str(keys))[0]
    assert note is not None
    assert new is not None
    assert name_of(label_for(new)) in decode_sealing_note(note).names


def test_a_moment_names_a_new_key_of_an_encryption_configuration_but_none_of_a_client(tmp_path: Path) -> None:
    def configure(*key_names: str) -> None:
        listed = [{"name": name, "secret": b64encode(name.encode().ljust(32)).decode()} for name in key_names]
        resources = [{"resources": ["secrets"], "providers": [{"aesgcm": {"keys": listed}}]}]
        kind = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
        keys.write_text(json.dumps(kind | {"resources": resources}))

    repo, keys = local_place(tmp_path), tmp_path / "keys"
    configure("one")
    repository = repo.repository()
    flags = {"encryption-config": str(keys), "log-level": "info"}
    with (
        hearing_hangups(),
        Etcd(flags=flags) as etcd,
        etcd.client() as client,
        followed(repository, state_of(repo, tmp_path / "state"), etcd.endpoint, tmp_path) as following,
    ):
        following.until(lambda status: status.known is not None)
        client.kv.put(b"/registry/secrets/shop/a", b"k8s:enc:aesgcm:v1:of-a-client:...")
        following.reach(client)
        assert len(read_catalogue(repository).points) == 1
        configure("two", "one")
        assert etcd.pid is not None
        os.kill(etcd.pid, signal.SIGHUP)
        until_logged(etcd, CHANGED)
        client.kv.put(b"/registry/secrets/shop/b", MARKER)
        following.reach(client)
    assert "two" in newest_store_keys(repository, read_catalogue(repository).points)
