"""The jobs of the third month, with three hosts, a directory and two providers. Each command is guessed or printed."""

import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import trustme

from backstay.blobs import open_store
from backstay.repository import object_names
from tests.support.backups.sample_repository import small_history
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.harness import peers
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.hosts.laptop import Laptop
from tests.support.hosts.unit_runner import UnitRunner, backstay_with_unit_runner
from tests.support.incidents.recoveries import fill
from tests.support.services.alert_servers import web_hook
from tests.support.services.blob_servers import MinioServer

HOSTS = ("cp1", "cp2", "cp3")
UNIT = "backstay-etcd.service"
NO_METADATA = {"AWS_EC2_METADATA_DISABLED": "true"}


class OtherMinio(MinioServer):
    ACCESS_KEY, SECRET_KEY = "other-provider", "another-secret-of-tests"


class Provider(NamedTuple):
    server: MinioServer

    @property
    def location(self) -> str:
        return f"s3://backups/etcd?endpoint={self.server.endpoint}"

    @property
    def credentials(self) -> dict[str, str]:
        return {"AWS_ACCESS_KEY_ID": self.server.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": self.server.SECRET_KEY}

    def credentials_for(self, name: str) -> dict[str, str]:
        return {f"{variable}_FOR_{name}": text for variable, text in self.credentials.items()}


@pytest.fixture
def providers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Provider, Provider]]:
    """Both have a bucket of the same name."""
    with (
        MinioServer(peers.tool("minio"), tmp_path_factory.mktemp("minio")) as first,
        OtherMinio(peers.tool("minio"), tmp_path_factory.mktemp("minio")) as second,
    ):
        for server in (first, second):
            server.mc("mb", "s3/backups")
        yield Provider(first), Provider(second)


class Person:
    """Types on cp1, from where ssh reaches all hosts. The shell has no credentials, unless a command gets them."""

    def __init__(self, place: Path) -> None:
        self.place = place
        self.commands: list[str] = []
        self._laptop = Laptop(place)
        self._laptop.install("backstay", backstay_with_unit_runner())

    def attempt(self, line: str, answer: str = "", host: str = "cp1", **variables: str) -> tuple[int, str]:
        root = self.place / host
        own = {
            "BACKSTAY_SANDBOX": str(root),
            "BACKSTAY_HOST_ROOT": str(root),
            "BACKSTAY_STATE_DIR": str(root / "var/lib/backstay"),
        }
        done = subprocess.run(
            [self._laptop.home / "bin/backstay", *shlex.split(line)],
            env=self._laptop.environment | NO_METADATA | own | variables, cwd=self._laptop.home,
            input=answer, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=600, check=False,
        )  # fmt: skip
        sys.stdout.write(f"{host}$ backstay {line}\n{done.stdout}[status {done.returncode}]\n")
        return done.returncode, done.stdout

    def type(self, line: str, answer: str = "", host: str = "cp1", **variables: str) -> str:
        self.commands.append(line)
        status, said = self.attempt(line, answer, host, **variables)
        assert status == 0
        return said

    def paste(self, text: str, command: str, answer: str = "", **variables: str) -> str:
        return self.type(re.findall(rf"backstay ({command}[^`\n#]*)", text)[-1], answer, **variables)

    def count_commands(self) -> int:
        count = len(self.commands)
        self.commands.clear()
        return count

    def let_timers_fire(self, hosts: tuple[str, ...] = HOSTS) -> None:
        for host in hosts:
            units = UnitRunner(self.place / host / "etc/systemd/system")
            units.start(UNIT)
            assert units.exit_status(UNIT) == 0, units.output(UNIT)


def count_backups(provider: Provider) -> int:
    with closing(open_store(provider.location, provider.credentials)) as store:
        return len(store.list(object_names.MANIFESTS))


@pytest.mark.extended
@pytest.mark.timeout(1800)
def test_a_colleague_leaves_the_backups_move_and_a_successor_recovers_with_the_new_kit(
    tmp_path: Path, providers: tuple[Provider, Provider], newest_peer: peers.Peer
) -> None:
    old, new = providers
    person, alerts, safe = Person(tmp_path), list[Any](), tmp_path / "safe"
    authority = trustme.CA()
    with ControlPlane(tmp_path / "cp1", newest_peer, authority=authority) as plane, web_hook(alerts) as hook:
        authority.private_key_pem.write_to_path(str(plane.path(PKI) / "ca.key"))
        plane.wait_ready()
        fill(plane, 30)
        for host in HOSTS[1:]:
            shutil.copytree(plane.path("/etc"), tmp_path / host / "etc")
        config = plane.path("/etc/backstay/backstay.toml")
        night = f"{datetime.now(UTC) + timedelta(hours=12):%H}:00"
        settings = f"--schedule {night} --timezone UTC --keep-daily 7 --alert {hook}"
        person.type(f"config init --to {tmp_path}/nas --to {old.location} {settings} {config}", **old.credentials)
        config.write_text(re.sub(r"(?m)^state_dir.*", "", config.read_text()) + "watch = false\n")
        person.type("deploy systemd --hosts cp1,cp2,cp3 --start")
        safe.mkdir()
        for file in [*config.parent.glob("*.key"), *config.parent.glob("recovery-*")]:
            file.rename(safe / file.name)
        alerts.clear()  # the message that tests the receiver
        person.count_commands()

        # A colleague who had operator.key and the kit leaves.
        said = person.type(f"recipient rotate --root-key {safe}/recovery-far.txt")
        said = person.paste(said, "recipient replace", "y\n")
        kit = Path(shutil.move(config.with_name("new-keys"), safe)) / "recovery-kit.txt"
        person.paste(said, "recipient test", kit.read_text() + kit.with_name("operator.key").read_text())
        person.paste(said, "status")
        assert person.count_commands() <= 4
        fill(plane, 40)
        person.let_timers_fire()
        for name in ("near", "far"):
            for key in ("operator.key", "recovery-near.txt"):
                assert person.attempt(f"restore {name} --to {tmp_path}/stolen.db -i {safe}/{key}")[0] == 7
        assert person.attempt(f"admit --writer former --root-key {safe}/recovery-near.txt")[0] == 7

        # The backups move to another provider. cp2 makes one more at the old place, before it hears of the move.
        said = person.type(f"copy far {new.location}", **new.credentials)
        said = person.paste(said, "copy", **new.credentials)
        assert person.attempt("backup", host="cp2")[0] == 3  # it reports the forwarding note
        person.paste(said, "deploy systemd")
        assert person.count_commands() <= 3
        kit.write_text(kit.read_text() + re.findall(r"# To recover.*", said)[0] + "\n")
        old.server.stop()
        fill(plane, 50)
        person.let_timers_fire()
        assert person.attempt("status --hosts cp1,cp2,cp3")[0] == 0

        # All hosts are lost. The successor has the kit, and the credentials of the bucket.
        plane.kubelet.pause()
        plane.kubelet.kill_all()
        for gone in (plane.path("/etc"), plane.path("/var/lib")):
            shutil.rmtree(gone)
        plane.kubelet.go_on()
        status, said = person.attempt(f"list {new.location.replace('/etcd', '')}", **new.credentials)
        assert (status, f"`{new.location}`" in said) == (10, True)
        line = re.findall(r"backstay (recover .*)", kit.read_text())[-1].replace("THIS-FILE", str(kit))
        said = person.type(f"{line} --yes", **new.credentials)
        with plane.client() as client:
            assert client.kv.range(b"/registry/", range_end=b"/registry0").count == 50
        person.paste(said, "admit", **new.credentials)
        before = count_backups(new)
        person.paste(said, "deploy systemd", **new.credentials)
        assert person.count_commands() <= 3
        assert count_backups(new) > before
        person.let_timers_fire(("cp1",))
    assert not alerts


@pytest.mark.extended
def test_each_storage_has_its_own_credentials(
    tmp_path: Path, providers: tuple[Provider, Provider], etcd: Any, capsys: pytest.CaptureFixture[str]
) -> None:
    first, second = providers
    cli = RepositoryCli(tmp_path, capsys)
    host = NO_METADATA | {"BACKSTAY_HOST_ROOT": str(tmp_path), "BACKSTAY_CONFIG": str(tmp_path / "backstay.toml")}
    init = ("config", "init", "--endpoints", etcd.endpoint, "--to", first.location, host["BACKSTAY_CONFIG"])
    cli.json(*init, **host, **first.credentials, AWS_REGION="first-1")
    cli.json("config", "add", "--to", second.location, **host, **second.credentials)
    cli.json("backup", **host)
    cli.json("backup", **host, **second.credentials)  # the shell still has them
    assert count_backups(first) == count_backups(second) == 2
    saved = (tmp_path / "etc/backstay/backstay-etcd.env").read_text()
    assert 'AWS_REGION_FOR_FAR=""' in saved

    target = second.location.replace("/etcd", "/copy")
    wrong = second.credentials_for("TARGET") | {"AWS_SECRET_ACCESS_KEY_FOR_TARGET": "mistyped"}
    assert cli.run("copy", "near", target, **host, **wrong) == 7
    assert re.findall(r"was read from [\w /']+", cli.err) == ["was read from this command's environment"]
    both = first.credentials_for("SOURCE") | second.credentials_for("TARGET")
    assert cli.json("copy", first.location, target, **NO_METADATA, **both)["new_points"] == 2

    cli.json("copy", "near", second.location.replace("/etcd", "/near"), "--switch", **host, **second.credentials)
    first.server.stop()
    cli.json("backup", **host)


@pytest.mark.extended
def test_in_a_locked_bucket_the_new_keys_are_locked_too_and_the_command_says_what_the_old_ones_keep(
    tmp_path: Path, providers: tuple[Provider, Provider], capsys: pytest.CaptureFixture[str]
) -> None:
    provider, _ = providers
    provider.server.mc("rb", "s3/backups")
    provider.server.mc("mb", "--with-lock", "s3/backups")
    cli = RepositoryCli(tmp_path, capsys)
    shell = NO_METADATA | provider.credentials
    cli.json("init", provider.location, "--new-identity", cli.key, "--recovery-kit", cli.kit, **shell)
    cli.json("backup", provider.location, "--from", small_history().file(tmp_path / "a.db"), **shell)
    until = (datetime.now(UTC) + timedelta(hours=1)).replace(microsecond=0)
    with closing(open_store(provider.location, shell)) as store:
        for slot in store.list(object_names.KEYS):
            store.lock(slot.name, until)
        words = ("recipient", "replace", provider.location, "--root-key", cli.kit, "--keys", tmp_path / "new", "--yes")
        assert cli.run(*words, **shell) == 3
        assert "the old keys can still decrypt earlier backups" in cli.err
        assert "old versions of the deleted objects under keys/" in cli.out
        assert [store.locked_until(slot.name) for slot in store.list(object_names.KEYS)] == [until] * 4
