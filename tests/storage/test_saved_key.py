"""Every command that opens a repository, as under sudo: with the bucket's saved key, with a wrong one, and without the server."""

import contextlib
import io
import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.backups.deploy.environment import environment_file
from backstay.cli.app import run
from tests.support.harness import peers
from tests.support.hosts.kubelet import ControlPlane
from tests.support.kubernetes.small_cluster import made
from tests.support.services.blob_servers import S3Server

COMMANDS = (
    "status",
    "status far",
    "report --since 1d",
    "list far",
    "check far",
    "verify far",
    "drill far",
    "restore far --to {new}.db",
    "get far /registry/namespaces/shop",
    "kube get far namespaces",
    "backup far",
    "archive far --dry-run",
    "repair far --dry-run",
    "copy far {new} --dry-run",
    "hold list far",
    "hold add far --reason test --dry-run",
    "recipient list far",
    "recipient test far -i operator.key",
    "retention plan far",
    "retention sweep far --dry-run",
    "doctor --skip clock,space,releases",
    "recover --plan --from far --cluster-name {member}",
    "run --now",
)


class Host:
    def __init__(self, plane: ControlPlane, server: S3Server, home: Path) -> None:
        self.plane, self.server, self.home = plane, server, home
        self.shell = {
            "BACKSTAY_HOST_ROOT": str(plane.root),
            "BACKSTAY_STATE_DIR": str(home / "state"),
            "PATH": str(plane.peer.etcd.parent),
            "AWS_EC2_METADATA_DISABLED": "true",  # not a credential, so it hides no saved one
        }

    def type(self, line: str, new: Path | None = None, **variables: str) -> tuple[int, str]:
        words = line.format(new=new, member=self.plane.name).split()
        said = io.TextIOWrapper(io.BytesIO(), write_through=True)
        with contextlib.chdir(self.home), contextlib.redirect_stdout(said), contextlib.redirect_stderr(said):
            status = run(words, self.shell | variables)
        return status, " ".join(said.buffer.getvalue().decode().split())

    def save_key(self, **changed: str) -> None:
        self.plane.path("/etc/backstay").mkdir(exist_ok=True)
        file = self.plane.path("/etc/backstay/backstay-etcd.env")
        file.write_text(environment_file({**self.server.environment, **changed}))


@pytest.fixture(scope="module")
def host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Host]:
    home = tmp_path_factory.mktemp("home")
    with S3Server(peers.tool("versitygw"), home) as server, ControlPlane(home / "root", peers.newest()) as plane:
        plane.wait_ready()
        with plane.client() as client:
            client.kv.put(b"/registry/namespaces/shop", json.dumps(made("Namespace", "shop", namespace="")).encode())
        host = Host(plane, server, home)
        for line in (f"config init --to near --to {server.location('etcd')} --schedule 02:00", "run --now"):
            status, said = host.type(line, **server.environment)
            assert status == 0, said
        yield host


@pytest.fixture(scope="module")
def stopped(host: Host) -> Host:
    host.save_key()
    host.server.stop()
    return host


def assert_not_read(status: int, said: str, cause: str) -> None:
    assert status != 0, said
    assert re.search(cause, said.lower()), said
    claims = (
        "up to date",
        "no backups exist",
        "does not contain any backups",
        "there is no backup",
        "No problems found",
    )
    assert not [claim for claim in claims if claim in said]


@pytest.mark.extended(after=14)
@pytest.mark.parametrize("line", COMMANDS)
def test_a_command_uses_the_saved_key(host: Host, line: str, tmp_path: Path) -> None:
    host.save_key()
    status, said = host.type(line, tmp_path)
    assert status == 0, said


@pytest.mark.parametrize("line", COMMANDS)
def test_a_command_says_that_the_saved_key_was_refused(host: Host, line: str, tmp_path: Path) -> None:
    host.save_key(AWS_SECRET_ACCESS_KEY="wrong-secret")
    assert_not_read(*host.type(line, tmp_path), "signature")


def test_a_key_in_the_shell_replaces_the_saved_one(host: Host) -> None:
    host.save_key(AWS_SECRET_ACCESS_KEY="wrong-secret")
    assert host.type("list far", **host.server.environment)[0] == 0


@pytest.mark.extended(after=5)
@pytest.mark.parametrize("line", COMMANDS)
def test_a_command_says_that_the_server_is_down(
    stopped: Host, line: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("backstay.resolve.repositories.RetryingStore", lambda store, *_: store)
    assert_not_read(*stopped.type(line, tmp_path), "refused the connection|connection refused")
