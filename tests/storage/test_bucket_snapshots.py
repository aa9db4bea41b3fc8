"""A snapshot that another program has put into a bucket is read from there by every command, on a real S3 server."""

import hashlib
import io
import json
import zipfile
from collections.abc import Iterator
from compression import zstd
from contextlib import closing
from pathlib import Path
from urllib.parse import quote

import pyrage
import pytest

from backstay import open_source
from backstay.blobs import open_store, parse_location
from backstay.errors import ExitStatus
from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.harness import peers
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane
from tests.support.services.blob_servers import S3Server, SftpServer

K3S = "etcd/on-demand-node1-1733022900"
RKE2 = "etcd/etcd-snapshot-node1-1733026500.zip"
TALOS = "etcd/home-2024-12-01T05:15:00Z.snap.zst.age"
ODD = "odd/Sunday 1 Dec #2 100% me@work ü?.db"
KEY = "/registry/configmaps/shop/prices"
IDENTITY = pyrage.x25519.Identity.generate()


def zipped(content: bytes) -> bytes:
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("etcd-snapshot-node1-1733026500", content)
    return packed.getvalue()


@pytest.fixture(scope="module")
def snapshot(tmp_path_factory: pytest.TempPathFactory) -> bytes:
    cluster = Cluster()
    item = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "prices", "namespace": "shop"}}
    cluster.put(KEY.encode(), json.dumps(item).encode())
    database = cluster.file(tmp_path_factory.mktemp("snapshot") / "etcd.db").read_bytes()
    return database + hashlib.sha256(database).digest()


@pytest.fixture(scope="module")
def server(snapshot: bytes, tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Server]:
    files = {
        K3S: snapshot,
        RKE2: zipped(snapshot),
        TALOS: pyrage.encrypt(zstd.compress(snapshot), [IDENTITY.to_public()]),
        ODD: snapshot,
        "etcd/.metadata/on-demand-node1-1733022900": b"{}",
        "etcd/README.txt": b"snapshots",
        "bad/cut-2024-12-01.db": snapshot[:5000],
        "bad/empty-2024-12-02.db": b"",
        "bad/good-2024-12-03.db": snapshot,
    }
    with S3Server(peers.tool("versitygw"), tmp_path_factory.mktemp("s3")) as running:
        with closing(
            open_store(parse_location(running.location(), has_foreign_names=True), running.environment)
        ) as store:
            for name, content in files.items():
                store.put(name, content)
        yield running


class Shell:
    """Runs commands with the bucket's credentials, and checks that no download stays behind or appears in their output."""

    def __init__(self, cli: RepositoryCli, server: S3Server) -> None:
        self.cli, self._server = cli, server

    def __call__(self, *words: object, status: int = 0) -> str:
        found = self.cli.run(*words, BACKSTAY_IDENTITY=str(IDENTITY), **self._server.environment)
        said = " ".join(f"{self.cli.out} {self.cli.err}".split())
        assert found == status, said
        assert not list(self.cli.directory.glob(".part-*"))
        assert ".part-" not in said
        return said


@pytest.fixture
def shell(server: S3Server, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Shell:
    return Shell(RepositoryCli(tmp_path, capsys), server)


@pytest.mark.parametrize("name", [K3S, RKE2, TALOS, ODD])
def test_the_files_of_every_distribution_are_read(name: str, server: S3Server, shell: Shell) -> None:
    address = server.location(quote(name, safe="/:@ "))
    assert "prices" in shell("kube", "get", address, "configmaps", "-n", "shop")
    assert f"s3://backups/{name}" in shell("snapshot", "verify", address)


def test_every_command_that_reads_a_snapshot_reads_it_from_a_bucket(
    server: S3Server, shell: Shell, newest_peer: Peer, tmp_path: Path
) -> None:
    address = server.location(TALOS)
    assert KEY in shell("keys", address)
    shell("kube", "diff", server.location(K3S), address)
    shell("snapshot", "status", address)
    shell("hashkv", address)
    shell("estimate", server.location(K3S), address)
    shell("snapshot", "salvage", address, "--to", tmp_path / "salvaged.db")
    shell("snapshot", "save", "--from", address, tmp_path / "saved.db")
    shell("snapshot", "restore", address, "--data-dir", tmp_path / "data")
    shell("serve", "--from", address, "--dry-run")
    shell(
        "cluster", "up", "--from", address, "--etcd", newest_peer.etcd, "--directory", tmp_path / "cluster", "--dry-run"
    )
    assert f"passed: restored s3://backups/{TALOS} to a temporary etcd" in shell(
        "drill", address, "--etcd", newest_peer.etcd
    )
    shell("init", tmp_path / "repo", "--plaintext")
    shell("backup", tmp_path / "repo", "--from", address)
    assert all(KEY in shell("keys", tmp_path / name) for name in ("salvaged.db", "saved.db", "data", "repo"))


def test_recover_plans_with_a_snapshot_in_a_bucket(
    server: S3Server, shell: Shell, newest_peer: Peer, tmp_path: Path
) -> None:
    root = ControlPlane(tmp_path / "host", newest_peer).root
    words = ("recover", "--from", server.location(TALOS), "--plan")
    status = shell.cli.run(*words, BACKSTAY_HOST_ROOT=str(root), BACKSTAY_IDENTITY=str(IDENTITY), **server.environment)
    assert status == 0, shell.cli.err
    assert f"s3://backups/{TALOS}" in shell.cli.out


def test_a_file_on_an_sftp_server_is_read_too(snapshot: bytes, shell: Shell, tmp_path: Path) -> None:
    with SftpServer(peers.tool("sshd"), tmp_path) as remote:
        (remote.data / "2024-12-01T05:15:00Z.snap").write_bytes(snapshot)
        assert (
            shell.cli.run("keys", remote.location(remote.data / "2024-12-01T05:15:00Z.snap"), **remote.environment) == 0
        )
    assert KEY in shell.cli.out


def test_a_program_reads_it_too(server: S3Server) -> None:
    with open_source(server.location(RKE2), environment=server.environment) as backup:
        assert backup.revision == 2


def test_a_suggested_command_has_the_whole_address(server: S3Server, shell: Shell) -> None:
    assert f"backstay drill '{server.location(K3S)}'" in shell("snapshot", "verify", server.location(K3S))
    cut = server.location("bad/cut-2024-12-01.db")
    assert f"backstay snapshot verify '{cut}'" in shell("keys", cut, status=ExitStatus.VERIFICATION_FAILED)


@pytest.mark.parametrize("name", ["bad/cut-2024-12-01.db", "bad/empty-2024-12-02.db", "etcd/README.txt"])
def test_an_error_names_the_address_and_not_the_download(name: str, server: S3Server, shell: Shell) -> None:
    for command in (("keys",), ("hashkv",), ("drill",), ("snapshot", "status"), ("snapshot", "verify")):
        assert shell.cli.run(*command, server.location(name), **server.environment) != 0
        said = shell.cli.out + shell.cli.err
        assert f"s3://backups/{name}" in said and ".part-" not in said, command


@pytest.mark.parametrize("command", [("keys",), ("drill",), ("snapshot", "status")], ids=" ".join)
@pytest.mark.parametrize(
    ("name", "words"),
    [("etcd", "specify one of its snapshots"), (f"{K3S}0", "check the URL"), (f"{TALOS}0", "check the URL")],
)
def test_a_folder_or_a_wrong_name_gets_no_advice_to_create_a_repository(
    command: tuple[str, ...], name: str, words: str, server: S3Server, shell: Shell
) -> None:
    assert shell.cli.run(*command, server.location(name), **server.environment) != 0
    said = " ".join(shell.cli.err.split())
    assert words in said and "backstay init" not in said and "is not a valid object name" not in said


def test_import_reads_a_bucket_once_with_the_times_of_the_names(server: S3Server, shell: Shell) -> None:
    repository = server.location("etcd/repository")
    shell("init", repository, "--plaintext")
    for words, result in ((["--dry-run"], "to import"), ([], "imported"), ([], "there already")):
        shell("import", server.location("etcd"), repository, "-o", "json", *words)
        assert [(file["file"], file["time"][:16], file["result"]) for file in json.loads(shell.cli.out)] == [
            (f"s3://backups/{name}", f"2024-12-01T0{hour}:15", result)
            for hour, name in enumerate((K3S, RKE2, TALOS), 3)
        ]
    assert KEY in shell("keys", repository)
    assert "is a backup repository" in shell("snapshot", "verify", repository, status=ExitStatus.USAGE)


def test_import_goes_on_after_a_bad_file(server: S3Server, shell: Shell, tmp_path: Path) -> None:
    shell("init", tmp_path / "repo", "--plaintext")
    assert "1 imported, 2 refused" in shell(
        "import", server.location("bad/"), tmp_path / "repo", status=ExitStatus.WARNINGS
    )
    assert "1 imported" in shell("import", server.location(TALOS), tmp_path / "repo")
