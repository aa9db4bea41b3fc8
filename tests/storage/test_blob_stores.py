"""The drivers of blob stores keep the contract on real servers, and a bad server is found out."""

import asyncio
import os
import random
import socket
import threading
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from itertools import count, product
from pathlib import Path

import asyncssh
import pytest

from backstay import errors
from backstay.blobs import BlobStore, open_store
from backstay.blobs.capability_probe import probe
from backstay.blobs.interface import Answer, list_after, read_all
from backstay.blobs.local import LocalStore
from backstay.blobs.location import create_sftp_directory, parse_location
from backstay.blobs.s3.object_lock import MODES
from backstay.blobs.sftp.store import SftpStore
from backstay.blobs.wrappers.retry import RetryingStore
from backstay.runtime.clock import SystemClock
from backstay.testing import ContractBroken, check_blob_store
from tests.support.etcd.etcd_process import free_ports
from tests.support.harness import peers
from tests.support.services.blob_servers import AzureServer, LockingS3Server, RcloneServer, S3Server, SftpServer
from tests.support.services.google_stand_in import GoogleStandIn

MEBIBYTE = 1 << 20


@pytest.fixture(scope="module")
def s3_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Server]:
    with S3Server(peers.tool("versitygw"), tmp_path_factory.mktemp("s3")) as server:
        yield server


@pytest.fixture(scope="module")
def locking_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LockingS3Server]:
    with LockingS3Server(peers.tool("versitygw"), tmp_path_factory.mktemp("locking")) as server:
        yield server


@pytest.fixture(scope="module")
def azure_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AzureServer]:
    with AzureServer(peers.tool("azurite"), tmp_path_factory.mktemp("azure")) as server:
        yield server


@pytest.fixture(scope="module")
def google() -> Iterator[GoogleStandIn]:
    with GoogleStandIn() as stand_in:
        yield stand_in


@pytest.fixture(scope="module")
def sftp_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SftpServer]:
    with SftpServer(peers.tool("sshd"), tmp_path_factory.mktemp("sftp")) as server:
        yield server


@pytest.fixture
def new_s3(s3_server: S3Server, request: pytest.FixtureRequest) -> Callable[[], BlobStore]:
    numbers = count()
    return lambda: open_store(s3_server.location(f"{request.node.originalname}/{next(numbers)}"), s3_server.environment)


@pytest.fixture
def new_azure(azure_server: AzureServer, request: pytest.FixtureRequest) -> Callable[[], BlobStore]:
    numbers = count()
    return lambda: open_store(
        azure_server.location(f"{request.node.originalname}/{next(numbers)}"), azure_server.environment
    )


@pytest.fixture
def new_gcs(google: GoogleStandIn, request: pytest.FixtureRequest) -> Callable[[], BlobStore]:
    numbers = count()
    return lambda: open_store(google.location(f"{request.node.originalname}/{next(numbers)}"), google.environment)


@pytest.fixture
def new_sftp(sftp_server: SftpServer, request: pytest.FixtureRequest) -> Callable[[], BlobStore]:
    numbers = count()

    def make() -> BlobStore:
        directory = sftp_server.directory(f"{request.node.originalname}-{next(numbers)}")
        return open_store(sftp_server.location(directory), sftp_server.environment)

    return make


def code(call: Callable[[], object]) -> str:
    with pytest.raises(errors.BackstayError) as caught:
        call()
    return caught.value.kind.code


def test_s3_keeps_the_contract(new_s3: Callable[[], BlobStore]) -> None:
    check_blob_store(new_s3)


@pytest.mark.extended
def test_azure_keeps_the_contract(new_azure: Callable[[], BlobStore]) -> None:
    check_blob_store(new_azure)


def test_gcs_keeps_the_contract_against_the_documented_api(new_gcs: Callable[[], BlobStore]) -> None:
    check_blob_store(new_gcs)


def test_sftp_keeps_the_contract(new_sftp: Callable[[], BlobStore]) -> None:
    check_blob_store(new_sftp)


@pytest.mark.parametrize("kind", ["directory", "s3", "gcs", "azure", "sftp"])
def test_a_listing_can_begin_after_any_name(kind: str, tmp_path: Path, request: pytest.FixtureRequest) -> None:
    names = ["a", "b.x", "b/c-d", "b/c/d", "b/c/e", "b/c0", "b/e", "c/a"]
    with closing(LocalStore(tmp_path) if kind == "directory" else request.getfixturevalue(f"new_{kind}")()) as store:
        for name in names:
            store.put(name, b"x")
        for prefix, after in product(("", "b/", "b/c/"), ("", "b/c/c", "b/c/d", "b/e", "z")):
            found = [
                blob.name for blob in list_after(RetryingStore(store, SystemClock(), random.Random(1)), prefix, after)
            ]
            assert found == [name for name in names if name.startswith(prefix) and name > after], (prefix, after)


@pytest.mark.parametrize("kind", ["directory", "sftp"])
def test_the_folder_of_a_past_day_goes_with_its_last_file(kind: str, tmp_path: Path, sftp_server: SftpServer) -> None:
    root = tmp_path if kind == "directory" else sftp_server.directory("past-days")
    location = str(root) if kind == "directory" else sftp_server.location(root)
    old, new = ("top/a", "days/1/a", "days/1/b", "days/2/a", "days/2/stays"), "days/3/a"
    with closing(open_store(location, sftp_server.environment)) as store:
        for name in (*old, new):
            store.put(name, b"x")
        for name in old:
            os.utime(root / name, (1e9, 1e9))
        for name in (*old[:-1], new):
            store.delete(name)
    left = {path.relative_to(root).as_posix() for path in root.rglob("*")}
    assert left == {"top", "days", "days/2", "days/2/stays", "days/3"}


def test_s3_keeps_the_contract_in_a_bucket_that_locks(locking_server: LockingS3Server) -> None:
    numbers = count()
    # versitygw 1.8.0 with versions answers 500 where a name is deleted below which other names lie; names here never do that.
    with pytest.raises(ContractBroken) as caught:
        check_blob_store(
            lambda: open_store(locking_server.location(str(next(numbers)), "locked"), locking_server.environment)
        )
    assert set(caught.value.broken) == {"deleting a missing object succeeds"}
    assert "InternalError" in str(caught.value)
    store = open_store(locking_server.location("probe", "locked"), locking_server.environment)
    measured = probe(store, SystemClock(), random.Random(1))
    assert measured.features.locks is Answer.YES
    assert not measured.findings


def test_a_date_in_a_bucket_that_locks_is_made_longer_in_either_mode(locking_server: LockingS3Server) -> None:
    for mode in MODES:
        location = f"{locking_server.location(mode, 'locked')}&lock={mode}"
        store = open_store(location, locking_server.environment)
        store.put("runs/a+b=c@d,e", b"1")  # every character that a name may have and a request must write out
        now = datetime.now(UTC).replace(microsecond=0)
        for seconds in (3, 5):
            store.lock("runs/a+b=c@d,e", now + timedelta(seconds=seconds))
            assert store.locked_until("runs/a+b=c@d,e") == now + timedelta(seconds=seconds)


def test_missing_lock_permission_and_missing_credentials_are_reported(locking_server: LockingS3Server) -> None:
    location, environment = locking_server.location("denied", "locked"), dict(locking_server.environment)
    open_store(location, environment).put("a", b"1")
    wrong = open_store(location, {**environment, "AWS_SECRET_ACCESS_KEY": "wrong"})
    with pytest.raises(errors.BackstayError) as raised:
        wrong.lock("a", datetime.now(UTC) + timedelta(days=1))
    assert isinstance(raised.value, errors.StorageDenied)
    of_nobody = open_store(location, {"AWS_EC2_METADATA_DISABLED": "true"})
    with pytest.raises(errors.BackstayError) as raised:
        of_nobody.put("b", b"1")
    assert isinstance(raised.value, errors.StorageDenied)
    (port,) = free_ports(1)
    gone = open_store(f"s3://locked/x?endpoint=http://127.0.0.1:{port}", environment)
    with pytest.raises(errors.BackstayError) as raised:
        gone.locked_until("a")
    assert isinstance(raised.value, errors.StorageUnreachable)


def test_a_server_that_takes_no_notice_of_locks_keeps_its_objects(tmp_path: Path) -> None:
    with RcloneServer(peers.tool("rclone"), tmp_path) as server:
        store = open_store(server.location("locks"), server.environment)
        store.put("a", b"what was put", create_only=False)
        with pytest.raises(errors.BackstayError) as raised:
            store.lock("a", datetime.now(UTC) + timedelta(days=1))
        assert isinstance(raised.value, errors.LockUnsupported)
        assert b"".join(store.get("a")) == b"what was put"
        store.delete("a")


def test_a_real_server_that_overwrites_and_gives_no_ranges_is_found_out(tmp_path: Path) -> None:
    numbers = count()
    with RcloneServer(peers.tool("rclone"), tmp_path) as server:
        with pytest.raises(ContractBroken) as caught:
            check_blob_store(lambda: open_store(server.location(str(next(numbers))), server.environment))
        assert {
            "an existing object is not overwritten",
            "only one of several writers creates an object",
            "a range returns exactly that part",
        } <= set(caught.value.broken)
        measured = probe(open_store(server.location("probe"), server.environment), SystemClock(), random.Random(1))
    assert measured.features.create_refuses_existing is Answer.NO
    assert measured.features.reads_ranges is Answer.NO
    assert [finding.code for finding in measured.findings] == ["store-overwrites", "store-reads-wrong"]


@pytest.mark.parametrize("service", ["s3", "azure", "gcs", "sftp"])
def test_the_probe_answers_for_real_servers(service: str, request: pytest.FixtureRequest) -> None:
    store: BlobStore = request.getfixturevalue(f"new_{service}")()
    measured = probe(store, SystemClock(), random.Random(1))
    features = measured.features
    assert measured.findings == ()
    answers = (features.create_refuses_existing, features.reads_ranges, features.lists_at_once, features.deletes)
    assert set(answers) == {Answer.YES}
    assert features.clock_offset_seconds is not None
    assert not store.list()
    store.close()


@pytest.mark.parametrize("service", ["s3", "azure", "gcs"])
def test_a_large_blob_is_uploaded_in_parts(service: str, request: pytest.FixtureRequest) -> None:
    store: BlobStore = request.getfixturevalue(f"new_{service}")()
    size = 70 * MEBIBYTE

    def content() -> Iterator[bytes]:
        for number in range(70):
            yield bytes([number]) * MEBIBYTE

    assert code(lambda: store.put("large", content)) == "blob-too-large"
    assert not store.list()
    assert store.put("large", content, create_only=False) == size
    assert store.stat("large").size == size
    assert b"".join(store.get("large", offset=69 * MEBIBYTE - 1, length=2)) == bytes([68, 69])

    def breaking() -> Iterator[bytes]:
        yield from content()
        raise ConnectionAbortedError("the member went away")

    with pytest.raises(ConnectionAbortedError):
        store.put("broken", breaking(), create_only=False)
    assert [blob.name for blob in store.list()] == ["large"]


def test_s3_explains_bad_keys_buckets_and_addresses(s3_server: S3Server, monkeypatch: pytest.MonkeyPatch) -> None:
    right, wrong = s3_server.environment, {**s3_server.environment, "AWS_SECRET_ACCESS_KEY": "guessed"}
    denied = open_store(s3_server.location("x"), wrong)
    for call in (denied.list, lambda: denied.put("a", b""), lambda: list(denied.get("a")), lambda: denied.stat("a")):
        assert code(call) == "storage-denied"
    absent = open_store(s3_server.location("x", bucket="elsewhere"), right)
    assert code(absent.list) == "storage-absent"
    assert code(lambda: absent.put("a", b"")) == "storage-absent"
    (port,) = free_ports(1)
    silent = open_store(f"s3://backups/x?endpoint=http://127.0.0.1:{port}", right)
    with pytest.raises(errors.BackstayError) as caught:
        silent.put("a", b"x")
    assert isinstance(caught.value, errors.StorageUnreachable)
    assert "guessed" not in str(caught.value)
    # A variable of this process must not lead the store astray from what its location says.
    monkeypatch.setenv("AWS_ENDPOINT_URL_S3", f"http://127.0.0.1:{port}")
    assert not open_store(s3_server.location("y"), right).list()


def test_azure_explains_bad_keys_containers_and_addresses(
    azure_server: AzureServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    right, guessed = azure_server.environment, b64encode(b"guessed").decode()
    denied = open_store(azure_server.location("x"), {**right, "AZURE_STORAGE_KEY": guessed})
    for call in (denied.list, lambda: denied.put("a", b""), lambda: list(denied.get("a")), lambda: denied.stat("a")):
        assert code(call) == "storage-denied"
    absent = open_store(azure_server.location("x", container="elsewhere"), right)
    assert code(absent.list) == "storage-absent"
    assert code(lambda: absent.put("a", b"")) == "storage-absent"
    (port,) = free_ports(1)
    silent = open_store(f"az://backups/x?endpoint=http://127.0.0.1:{port}/backstay", right)
    with pytest.raises(errors.BackstayError) as caught:
        silent.put("a", b"x")
    assert isinstance(caught.value, errors.StorageUnreachable)
    assert azure_server.KEY not in str(caught.value)
    # Variables of this process must not lead the store astray from what it was told.
    monkeypatch.setenv("AZURE_STORAGE_ENDPOINT", f"http://127.0.0.1:{port}")
    monkeypatch.setenv("AZURE_STORAGE_USE_EMULATOR", "true")
    monkeypatch.setenv("AZURE_SKIP_SIGNATURE", "true")
    monkeypatch.setenv("AZURE_STORAGE_SAS_KEY", "sv=guessed")
    assert not open_store(azure_server.location("y"), right).list()


def test_azure_takes_a_connection_string(azure_server: AzureServer) -> None:
    secrets = f"AccountName={azure_server.ACCOUNT};AccountKey={azure_server.KEY}"
    connection = f"DefaultEndpointsProtocol=http;{secrets};BlobEndpoint={azure_server.endpoint};"
    store = open_store("az://backups/string", {"AZURE_STORAGE_CONNECTION_STRING": connection})
    store.put("a", b"content")
    assert [blob.name for blob in open_store(azure_server.location("string"), azure_server.environment).list()] == ["a"]


def test_gcs_explains_bad_tokens_buckets_and_addresses(google: GoogleStandIn, monkeypatch: pytest.MonkeyPatch) -> None:
    right, wrong = google.environment, {"GOOGLE_OAUTH_ACCESS_TOKEN": "guessed"}
    denied = open_store(google.location("x"), wrong)
    for call in (denied.list, lambda: denied.put("a", b""), lambda: list(denied.get("a")), lambda: denied.stat("a")):
        assert code(call) == "storage-denied"
    absent = open_store(google.location("x", bucket="elsewhere"), right)
    assert code(absent.list) == "storage-absent"
    assert code(lambda: absent.put("a", b"")) == "storage-absent"
    (port,) = free_ports(1)
    silent = open_store(f"gs://backups/x?endpoint=http://127.0.0.1:{port}", right)
    with pytest.raises(errors.BackstayError) as caught:
        silent.put("a", b"x")
    assert isinstance(caught.value, errors.StorageUnreachable)
    assert google.TOKEN not in str(caught.value)
    # Variables of this process must not lead the store astray from what it was told.
    monkeypatch.setenv("GOOGLE_BASE_URL", f"http://127.0.0.1:{port}")
    monkeypatch.setenv("GOOGLE_SKIP_SIGNATURE", "true")
    monkeypatch.setenv("GOOGLE_BEARER_TOKEN", "guessed")
    assert not open_store(google.location("y"), right).list()


def test_sftp_speaks_only_to_a_server_it_knows(sftp_server: SftpServer, tmp_path: Path) -> None:
    directory = sftp_server.directory("known")
    location = sftp_server.location(directory)
    known = tmp_path / "known_hosts"

    def first_call() -> object:
        store = open_store(location, {**sftp_server.environment, "BACKSTAY_SFTP_KNOWN_HOSTS": str(known)})
        try:
            return store.list()
        finally:
            store.close()

    assert code(first_call) == "storage-host-unknown"
    known.write_text("")
    assert code(first_call) == "storage-host-unknown"
    known.write_text(sftp_server.known_hosts.read_text())
    assert first_call() == []


def test_sftp_asks_for_known_hosts_in_utf_8(sftp_server: SftpServer, tmp_path: Path) -> None:
    known = tmp_path / "known_hosts"
    known.write_text(sftp_server.known_hosts.read_text(), encoding="utf-16")
    environment = {**sftp_server.environment, "BACKSTAY_SFTP_KNOWN_HOSTS": str(known)}
    with pytest.raises(errors.StorageHostUnknown, match="not valid UTF-8"):
        open_store(sftp_server.location(sftp_server.directory("utf-16")), environment).list()


def test_sftp_reads_its_files_as_windows_saves_them(sftp_server: SftpServer, tmp_path: Path) -> None:
    saved = {name: tmp_path / name for name in sftp_server.environment}
    for name, file in saved.items():
        file.write_text(Path(sftp_server.environment[name]).read_text(), encoding="utf-8-sig", newline="\r\n")
    location = sftp_server.location(sftp_server.directory("windows"))
    store = open_store(location, {name: str(file) for name, file in saved.items()})
    try:
        assert store.list() == []
    finally:
        store.close()


def test_sftp_explains_bad_keys_directories_and_addresses(sftp_server: SftpServer, tmp_path: Path) -> None:
    def first_call(location: str, **changes: str) -> str:
        store = open_store(location, {**sftp_server.environment, **changes})
        try:
            return code(store.list)
        finally:
            store.close()

    directory = sftp_server.directory("wrong")
    location = sftp_server.location(directory)
    assert first_call(location, BACKSTAY_SFTP_KEY=str(tmp_path / "no-key")) == "storage-denied"
    other = tmp_path / "other"
    other.write_bytes(sftp_server.host_key.export_private_key())
    assert first_call(location, BACKSTAY_SFTP_KEY=str(other)) == "storage-denied"
    assert first_call(sftp_server.location(directory / "absent")) == "storage-absent"
    (port,) = free_ports(1)
    assert first_call(location.replace(str(sftp_server.port), str(port), 1)) == "storage-unreachable"


def test_sftp_creates_the_directory_of_a_new_repository_but_not_its_parent(sftp_server: SftpServer) -> None:
    def create(path: Path) -> bool:
        return create_sftp_directory(parse_location(sftp_server.location(path)), sftp_server.environment)

    directory = sftp_server.directory("new") / "etcd"
    assert code(lambda: create(directory / "deeper")) == "storage-absent"
    assert create(directory) and directory.is_dir()
    assert not create(directory)


def test_sftp_leaves_no_hidden_name_after_a_stream_that_broke(sftp_server: SftpServer) -> None:
    directory = sftp_server.directory("hidden")
    store = open_store(sftp_server.location(directory), sftp_server.environment)

    def breaking() -> Iterator[bytes]:
        yield b"x" * (5 * MEBIBYTE)
        raise ConnectionAbortedError("the member went away")

    with pytest.raises(ConnectionAbortedError):
        store.put("a", breaking())
    assert not list(directory.iterdir())
    store.put("a", b"x")
    assert [(path.name, path.stat().st_mode & 0o777) for path in directory.iterdir()] == [("a", 0o600)]
    store.close()


@pytest.mark.parametrize("answer", [asyncssh.SFTPPermissionDenied, asyncssh.SFTPFailure, asyncssh.SFTPOpUnsupported])
def test_sftp_keeps_names_apart_on_a_disk_without_hard_links(
    answer: type[asyncssh.SFTPError], sftp_server: SftpServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def link(client: asyncssh.SFTPClient, old: object, new: object) -> None:
        raise answer("as OpenSSH tells of link(2) on vfat and exFAT")

    monkeypatch.setattr(asyncssh.SFTPClient, "link", link)
    directory = sftp_server.directory(f"usb-{answer.__name__}")
    store = open_store(sftp_server.location(directory), sftp_server.environment)
    store.put("a", b"first")
    with pytest.raises(errors.BackstayError) as caught:
        store.put("a", b"second")
    assert isinstance(caught.value, errors.BlobExists)
    assert {path.name: path.read_bytes() for path in directory.iterdir()} == {"a": b"first"}
    store.close()


def test_sftp_says_that_a_directory_cannot_be_made(sftp_server: SftpServer, monkeypatch: pytest.MonkeyPatch) -> None:
    async def mkdir(client: asyncssh.SFTPClient, path: object, attributes: object) -> None:
        raise asyncssh.SFTPFailure("as OpenSSH tells of a disk that is closed to writers")

    monkeypatch.setattr(asyncssh.SFTPClient, "mkdir", mkdir)
    store = open_store(sftp_server.location(sftp_server.directory("closed")), sftp_server.environment)
    assert code(lambda: store.put("runs/a", b"x")) == "storage-failed"
    store.close()


def test_a_server_that_hangs_up_is_unreachable_and_the_next_call_connects_again(
    new_sftp: Callable[[], BlobStore],
) -> None:
    store = new_sftp()
    assert isinstance(store, SftpStore)
    store.put("a", b"x")
    session, loop = store._connection._session, store._connection._loop
    assert session is not None and loop is not None
    loop.call_soon_threadsafe(session.connection.abort)
    asyncio.run_coroutine_threadsafe(session.connection.wait_closed(), loop).result()
    assert code(lambda: store.put("b", b"y")) == "storage-unreachable"
    store.put("b", b"y", create_only=False)
    assert read_all(store, "b", limit_bytes=10) == b"y"
    store.close()


@pytest.mark.extended
def test_a_truncated_answer_is_not_taken_for_the_whole(s3_server: S3Server) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def answer_and_hang_up() -> None:
            connection, _ = listener.accept()
            with connection:
                connection.recv(65536)
                head = 'HTTP/1.1 200 OK\r\nContent-Length: 1000\r\nETag: "x"\r\n'
                head += "Last-Modified: Tue, 24 Nov 2026 20:00:00 GMT\r\n\r\n"
                connection.sendall(head.encode() + b"z" * 400)

        thread = threading.Thread(target=answer_and_hang_up)
        thread.start()
        port = listener.getsockname()[1]
        store = open_store(f"s3://backups/x?endpoint=http://127.0.0.1:{port}", s3_server.environment)
        assert code(lambda: list(store.get("a"))) == "storage-broken-off"
        thread.join()
