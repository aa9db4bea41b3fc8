"""`restore-keys` puts keys of a backup back into a running etcd, beside clients that go on writing to the same prefix."""

import json
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from backstay.backups.restore import keys as job
from backstay.cli.app import run
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.formats.mvcc import KeyValue
from backstay.testing import Etcd
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.harness.sampling import few
from tests.unit.kube.kubernetes_values import write_store

Restore = Callable[..., int]


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdProcess]:
    with EtcdProcess(peers.newest(), tmp_path_factory.mktemp("etcd") / "data") as running:
        yield running


@pytest.fixture
def client(etcd: EtcdProcess) -> Iterator[Client]:
    """A client of an empty store."""
    with Client(ConnectionOptions.of([etcd.endpoint])) as found:
        found.kv.delete_range(b"\x00", range_end=b"\x00")
        yield found


@pytest.fixture
def restore(etcd: EtcdProcess) -> Restore:
    def call(*words: object) -> int:
        return run(["restore-keys", *map(str, words), "--endpoints", etcd.endpoint, "-y"], {})

    return call


@pytest.mark.parametrize("count", few([1000, 10_000], 1))
def test_keys_are_restored_while_a_client_keeps_writing(
    count: int,
    client: Client,
    restore: Restore,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    names = [f"/shop/{n:05}".encode() for n in range(count)]
    source = write_store(tmp_path / "backup.db", [(name, b"old") for name in names])
    newer = dict.fromkeys(names[::97], b"new")
    written, begun = threading.Event(), job._put

    def write() -> None:
        """The client writes some of the missing keys after the plan was made, while others are restored."""
        for name, value in newer.items():
            client.kv.put(name, value)
        written.set()

    def put(other: Client, items: list[KeyValue], planned: dict[bytes, job.KeyStep]) -> int:
        if not written.is_set() and not writer.is_alive():
            writer.start()
        return begun(other, items, planned)

    writer = threading.Thread(target=write)
    monkeypatch.setattr(job, "_put", put)
    status = restore(source, "--prefix", "/shop/")
    writer.join()
    found = {each.key: each.value for page in client.kv.range_pages(b"/shop/") for each in page.items}
    assert found.keys() == set(names)
    assert {name: found[name] for name in newer} == newer  # whoever was first: the newer value is there
    assert {value for name, value in found.items() if name not in newer} == {b"old"}
    assert status in (0, 3)
    capsys.readouterr()
    assert restore(source, "--prefix", "/shop/") == 3
    assert f"{len(newer)} keys were not restored" in capsys.readouterr().err


def test_a_key_that_is_different_stays_unless_it_is_named(
    client: Client, restore: Restore, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = write_store(tmp_path / "backup.db", [(b"/a", b"1"), (b"/a/b", b"2"), (b"/c", b"3")])
    client.kv.put(b"/a", b"9")
    assert restore(source, "/a", "/c", "--dry-run", "-o", "json") == 0
    steps = json.loads(capsys.readouterr().out)["keys"]
    assert {each["key"]: each["action"] for each in steps} == {"/a": "conflict", "/c": "create"}
    assert client.kv.get(b"/c") is None
    assert restore(source, "/a", "/c") == 3
    assert restore(source, "/a", "--overwrite", "/a") == 0
    values = [found.value if (found := client.kv.get(key)) is not None else None for key in (b"/a", b"/a/b", b"/c")]
    assert values == [b"1", None, b"3"]


def test_a_lock_whose_lease_has_ended_stays_away(
    client: Client, restore: Restore, etcd: EtcdProcess, tmp_path: Path
) -> None:
    living, ended = client.lease.grant(600), client.lease.grant(600)
    client.kv.put(b"/lock/living", b"x", lease=living.lease_id)
    client.kv.put(b"/lock/ended", b"x", lease=ended.lease_id)
    revision = client.kv.range(b"/lock/living").header.revision
    client.lease.revoke(ended.lease_id)
    client.kv.delete_range(b"/lock/living")
    assert restore("live", "--revision", revision, "--prefix", "/lock/") == 0
    found = client.kv.get(b"/lock/living")
    assert found is not None and found.lease == living.lease_id
    assert client.kv.get(b"/lock/ended") is None


@pytest.mark.parametrize(
    ("key", "value"),
    [(b"/registry/configmaps/shop/app", b"{}"), (b"/elsewhere/pods/a", b"k8s\x00x"), (b"compact_rev_key", b"1")],
)
def test_keys_of_an_api_server_are_refused_with_the_command_for_them(
    key: bytes, value: bytes, client: Client, restore: Restore, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = write_store(tmp_path / "backup.db", [(b"/a", b"1"), (key, value)])
    assert restore(source, "--prefix", "") == 9
    assert "backstay kube restore" in capsys.readouterr().err
    assert client.kv.get(b"/a") is None
    assert restore(source) == 2


@pytest.mark.parametrize("words", [("/a", "/absent"), ("/a", "--prefix", "/absent")])
def test_a_name_that_the_source_lacks_is_an_error_and_nothing_is_written(
    words: tuple[str, ...], client: Client, restore: Restore, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert restore(write_store(tmp_path / "backup.db", [(b"/a", b"1")]), *words) == 1
    assert "/absent" in capsys.readouterr().err
    assert client.kv.get(b"/a") is None


@pytest.mark.parametrize("ends_after_the_plan", [False, True])
def test_an_ended_lease_keeps_no_other_key_away(
    ends_after_the_plan: bool, client: Client, restore: Restore, monkeypatch: pytest.MonkeyPatch
) -> None:
    lease, put = client.lease.grant(600).lease_id, job._put
    client.kv.put(b"/s/session", b"old", lease=lease)
    client.kv.put(b"/s/a", b"1")
    revision = client.kv.range(b"/s/a").header.revision
    client.kv.put(b"/s/session", b"new")
    client.kv.delete_range(b"/s/a")

    def put_late(other: Client, items: list[KeyValue], planned: dict[bytes, job.KeyStep]) -> int:
        client.lease.revoke(lease)
        return put(other, items, planned)

    if ends_after_the_plan:
        monkeypatch.setattr(job, "_put", put_late)
    else:
        client.lease.revoke(lease)
    assert restore("live", "--revision", revision, "--prefix", "/s/", "--overwrite", "/s/session") == 3
    assert [each.value for page in client.kv.range_pages(b"/s/") for each in page.items] == [b"1", b"new"]


def test_the_backup_of_an_encrypted_store_needs_its_key_file(
    client: Client, restore: Restore, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    keys, source = tmp_path / "store.keys", tmp_path / "backup.db"
    assert run(["encryption", "new-key", str(keys)], {}) == 0
    with Etcd(flags={"encryption-config": str(keys)}) as store, Client(ConnectionOptions.of([store.endpoint])) as own:
        own.kv.put(b"/a", b"1")
        assert run(["snapshot", "save", str(source), "--endpoints", store.endpoint], {}) == 0
    assert restore(source, "/a") == 9
    assert "add --encryption-config" in " ".join(capsys.readouterr().err.split())
    assert restore(source, "/a", "--encryption-config", keys) == 0
    assert (found := client.kv.get(b"/a")) is not None and found.value == b"1"
