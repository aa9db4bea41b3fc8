"""`deploy systemd --start` on one host converges, or fails without changing anything."""

import json
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from backstay.cli.app import run
from backstay.durable import mounts
from backstay.host import systemd
from backstay.jobs.deploy.unit_variables import VariablesFile
from backstay.testing import Etcd
from tests.support.harness import peers
from tests.support.hosts.unit_runner import UnitRunner
from tests.support.services.blob_servers import MinioServer

KIT = ("--root-key", "kit.txt")


class Host:
    """A host whose operator has created one repository and its kit elsewhere."""

    def __init__(self, root: Path, etcd: Etcd, capsys: pytest.CaptureFixture[str]) -> None:
        self.root = root
        self.variables = VariablesFile(root, "fra")
        self.systemd = UnitRunner(root / "etc/systemd/system")
        self._endpoint = etcd.endpoint
        self._capsys = capsys
        self._shell = {"BACKSTAY_HOST_ROOT": str(root), "AWS_EC2_METADATA_DISABLED": "true"}
        self.run("init", "./first", "--new-identity=operator.key", "--recovery-kit=kit.txt", "--state-dir=laptop")

    def configure(self, **locations: object) -> None:
        entries = "".join(f'[repositories.{name}]\nlocation = "{place}"\n' for name, place in locations.items())
        (self.root / "backstay.toml").write_text(
            f'state_dir = "{self.root}/state"\n{entries}[clusters.fra]\nendpoints = ["{self._endpoint}"]\n'
            f'tier = "production"\nrepositories = {json.dumps(list(locations))}\n'
        )

    def run(self, *words: str, **variables: str) -> Any:
        status = run([*words, "-o", "json"], self._shell | variables)
        printed = self._capsys.readouterr()
        assert status == 0, printed
        return json.loads(printed.out)

    def deploy(self, *words: str, **variables: str) -> Any:
        return self.run("deploy", "systemd", "--start", *words, **variables)

    def refusal(self, *words: str, **variables: str) -> str:
        """Return the error of a deployment that must not change any file."""
        before = self.files()
        assert run(["deploy", "systemd", "--start", *words], self._shell | variables) not in (0, 3)
        assert self.files() == before
        return " ".join(self._capsys.readouterr().err.split())

    def files(self) -> dict[Path, bytes | None]:
        paths = (path for path in self.root.rglob("*") if not {"log", "logs", "checked-manifests"} & set(path.parts))
        return {path: path.read_bytes() if path.is_file() else None for path in paths}


@pytest.fixture
def host(tmp_path: Path, etcd: Etcd, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Host:
    root = tmp_path / "host"
    root.mkdir()
    monkeypatch.chdir(root)
    monkeypatch.setattr("sys.argv", ["backstay/__main__.py"])
    made = Host(root, etcd, capsys)
    monkeypatch.setattr(systemd, "running_systemd", lambda: made.systemd)
    return made


@pytest.fixture
def minio(tmp_path: Path) -> Iterator[MinioServer]:
    with MinioServer(peers.tool("minio"), tmp_path) as server:
        server.mc("mb", "s3/etcd")
        yield server


def new_key(server: MinioServer, name: str, policy: str = "readwrite") -> dict[str, str]:
    server.mc("admin", "user", "add", "s3", name, f"{name}-secret")
    server.mc("admin", "policy", "attach", "s3", policy, "--user", name)
    return {"AWS_ACCESS_KEY_ID": name, "AWS_SECRET_ACCESS_KEY": f"{name}-secret"}


def for_far(key: dict[str, str]) -> dict[str, str]:
    return {f"{name}_FOR_FAR": value for name, value in key.items()}


def test_a_new_repository_is_created_once_and_a_lost_one_never(host: Host) -> None:
    host.configure(far=host.root / "far")
    assert "backstay init far" in host.refusal()
    before = host.files()
    plan = host.deploy(*KIT, "--dry-run")
    assert (plan["changed"], plan["differs"], host.files()) == (False, True, before)
    assert plan["created"] == [{"name": "far", "recipients": ["operator", "recovery"]}]

    assert host.deploy(*KIT)["changed"]
    assert len(host.run("list", "far", "--identity=operator.key")) == 1
    before = host.files()
    assert not host.deploy()["differs"], "the kit is needed only to create or to admit"
    assert host.files() == before

    file = host.root / "backstay.toml"
    file.write_text(f"{file.read_text()}watch = false\n")
    assert "+watch = false" in str(host.deploy("--dry-run")["hosts"][0]["diffs"])

    host.configure(far=host.root / "elsewhere")
    run(["run", "--now", "--quiet"], {"BACKSTAY_HOST_ROOT": str(host.root)})  # the timer is faster than the operator
    assert f"backstay copy far {host.root / 'elsewhere'} --switch" in host.refusal(*KIT)
    host.configure(far=host.root / "far")
    shutil.rmtree(host.root / "far")
    assert "backstay init far --root-key KIT" in host.refusal(*KIT)
    host.run("init", "far", *KIT)
    host.deploy()
    assert len(host.run("list", "far")) == 1


def test_nothing_is_created_below_a_missing_mount(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    share = host.root / "share"
    share.mkdir()
    monkeypatch.setattr(mounts, "unmounted", lambda path: str(share) if Path(path).is_relative_to(share) else "")
    host.configure(near=host.root / "near", far=share / "far")
    assert "is not mounted" in host.refusal(*KIT)


def test_a_new_repository_does_not_get_a_reader_that_has_been_removed(host: Host) -> None:
    host.run("init", "./other", "--new-identity=alice.key", "--recovery-kit=other.txt", "--state-dir=laptop")
    alice = (host.root / "alice.key").read_text().split("public key: ")[1].split()[0]
    host.configure(far=host.root / "far")
    host.run("recipient", "add", "./first", "alice", alice, *KIT)
    assert host.deploy(*KIT, "--dry-run")["created"][0]["recipients"] == ["operator", "alice", "recovery"]
    host.run("recipient", "remove", "./first", "alice", *KIT)
    assert host.deploy(*KIT, "--dry-run")["created"][0]["recipients"] == ["operator", "recovery"]

    shutil.rmtree(host.root / "first")
    (host.root / "other").rename(host.root / "first")  # another kit has signed it
    assert "--recipient" in host.refusal(*KIT)
    assert host.deploy(*KIT, "--dry-run", f"--recipient=new={alice}")["created"][0]["recipients"] == ["new", "recovery"]


@pytest.mark.extended
def test_a_revoked_host_is_readmitted_only_by_admit(host: Host) -> None:
    host.configure(far=host.root / "far")
    (admitted,) = host.deploy(*KIT)["hosts"]
    host.run("revoke", "far", admitted["host"], *KIT)
    assert "has been revoked" in host.refusal(*KIT)
    shutil.rmtree(host.root / "state")
    assert "has been revoked" in host.refusal(*KIT)
    host.run("admit", "far", *KIT)
    assert host.deploy()["output"]


@pytest.mark.extended
@pytest.mark.slow
def test_a_key_is_replaced_only_if_it_is_given_for_the_repository_and_works(host: Host, minio: MinioServer) -> None:
    old = new_key(minio, "old")
    new = new_key(minio, "new")
    policy = minio.base / "read.json"
    statement = {"Effect": "Allow", "Action": ["s3:Get*", "s3:List*"], "Resource": ["arn:aws:s3:::*"]}
    policy.write_text(json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    minio.mc("admin", "policy", "create", "s3", "read", policy)
    bucket = f"s3://etcd/fra?endpoint={minio.endpoint}"
    host.configure(near=host.root / "near", far=bucket)
    host.deploy(*KIT, **old)

    assert "AWS_ACCESS_KEY_ID_FOR_FAR" in host.refusal(**new)
    assert "storage-denied" in host.refusal(**for_far(new | {"AWS_SECRET_ACCESS_KEY": "mistyped"}))
    assert "do not give this host read and write access" in host.refusal(**for_far(new_key(minio, "reader", "read")))
    plan = host.deploy("--dry-run", **for_far(new))
    assert plan["hosts"][0]["saved_variables"] == list(for_far(new))
    assert "new-secret" not in str(plan)

    minio.mc("admin", "user", "remove", "s3", "old")
    assert "saved to 2 of 2" in host.deploy(**for_far(new))["output"][0]
    assert not host.deploy(**for_far(new))["changed"]
    host.configure(near=host.root / "near")
    assert host.deploy()["hosts"][0]["removed_variables"] == [*old, *for_far(new)]


@pytest.mark.extended
def test_a_location_that_the_repository_has_left_is_refused_until_it_is_switched_back(host: Host) -> None:
    old = host.root / "old"
    (host.root / "new").mkdir()
    host.configure(far=old)
    host.deploy(*KIT)
    host.run("copy", "far", str(host.root / "new"), "--switch")
    host.configure(far=old)
    assert f"backstay copy far {old} --switch" in host.refusal()
    host.run("copy", "far", str(old), "--switch")
    host.deploy()


@pytest.mark.extended
@pytest.mark.parametrize("runs_backups", [False, True])
def test_a_switch_saves_credentials_only_on_a_machine_that_takes_backups(host: Host, runs_backups: bool) -> None:
    (host.root / "new").mkdir()
    host.configure(far=host.root / "far")
    host.run("init", "far", *KIT, "--identity=operator.key")
    if runs_backups:
        host.run("run", "--now")
    host.run("copy", "far", str(host.root / "new"), "--switch", BACKSTAY_SMTP_PASSWORD="personal")
    assert host.variables.path.exists() == runs_backups


class Killed(BaseException):
    """The end of the process, which no handler of backstay catches."""


@pytest.mark.extended
def test_a_killed_deployment_is_finished_by_the_next_one(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    def killed() -> None:
        raise Killed

    host.configure(far=host.root / "far")
    host.deploy(*KIT)
    with monkeypatch.context() as patch, suppress(Killed):
        patch.setattr(host.systemd, "reload", killed)
        run(["deploy", "systemd", "--start", f"--metrics-dir={host.root}"], {"BACKSTAY_HOST_ROOT": str(host.root)})
    host.systemd.calls.clear()
    assert host.deploy()["changed"]
    assert host.systemd.calls[:2] == ["daemon-reload", "start backstay-fra.service"]
    assert not host.deploy()["differs"]


@pytest.mark.extended
def test_another_address_of_the_same_storage_gets_no_forwarding_note(host: Host) -> None:
    host.configure(far=host.root / "far")
    host.deploy(*KIT)
    (host.root / "link").symlink_to("far")
    host.configure(far=host.root / "link")
    assert host.deploy()["changed"]
    assert not list(host.root.glob("far/moved/*"))
