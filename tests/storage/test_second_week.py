"""The jobs of the second week on a terminal, with real etcd, a directory and MinIO. Each command is guessed or printed."""

import json
import re
import shlex
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from backstay.backups.retention import sweep
from backstay.blobs import open_store
from backstay.cli.app import run
from backstay.host import systemd
from backstay.repository.object_names import parse_batch
from tests.support.backups.stored_values import files_with
from tests.support.commands.terminal import COLUMNS, on_a_terminal, terminal_here
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.hosts.unit_runner import UnitRunner
from tests.support.services.alert_servers import web_hook
from tests.support.services.blob_servers import MinioServer

SECRET = "/registry/secrets/shop/leaked"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": MinioServer.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": MinioServer.SECRET_KEY}


class Person:
    """The shell has no credentials, as under sudo."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self._shell = {
            "BACKSTAY_HOST_ROOT": str(root),
            "BACKSTAY_STATE_DIR": str(root / "state"),
            "AWS_EC2_METADATA_DISABLED": "true",
        }

    def type(self, line: str, answer: str = "", **variables: str) -> str:
        words = shlex.split(line)
        if words[0] in ("config", "deploy", "retention", "status"):  # they need the stand-ins in this process
            with terminal_here() as terminal:
                status = run(words, self._shell | variables)
            said = terminal.getvalue()
        else:
            status, said = on_a_terminal(*words, environment=self._shell | variables, typed=answer)
        assert status == 0, f"$ backstay {line}\n{said}"
        return said

    def paste(self, text: str, command: str, answer: str = "") -> str:
        return self.type(re.findall(rf"backstay ({command}[^`\n#]*)", text)[0], answer)

    def move_keys_away(self) -> None:
        (self.root / "usb").mkdir(exist_ok=True)
        for file in [*self.root.glob("*.key"), *self.root.glob("recovery-*")]:
            file.rename(self.root / "usb" / file.name)

    def listed(self) -> list[str]:
        return re.findall(r"(?m)^[0-9a-f]{16}-\d+", self.type("list"))


def at_time(function: Any, time: datetime, *arguments: Any, **keywords: Any) -> Any:
    """A sweep asks the storage for the time, and MinIO's clock cannot jump."""
    return function(*arguments, **keywords | {"now": time})


@pytest.fixture
def bucket(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with MinioServer(peers.tool("minio"), tmp_path_factory.mktemp("minio")) as minio:
        minio.mc("mb", "s3/backups")
        yield f"s3://backups/etcd?endpoint={minio.endpoint}"


@pytest.mark.extended
def test_no_job_of_the_second_week_fails_or_sends_an_alert(
    tmp_path: Path, bucket: str, newest_peer: peers.Peer, start_etcd: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    etcd: EtcdProcess = start_etcd(newest_peer)
    units = UnitRunner(tmp_path / "etc/systemd/system")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.argv", ["backstay/__main__.py"])
    monkeypatch.setattr(systemd, "running_systemd", lambda: units)
    person, alerts = Person(tmp_path), list[Any]()
    etcd.etcdctl("put", "/shop/name", "shop")

    with web_hook(alerts) as hook:
        set_up = f"--endpoints {etcd.endpoint} --to disk --schedule 02:00 --timezone UTC --keep-daily 7 --alert {hook}"
        said = person.type(f"config init {set_up}")
        person.move_keys_away()
        person.paste(said, "deploy systemd")
        alerts.clear()  # the message that tests the receiver

        said = person.type(f"config add --to {bucket}", **CREDENTIALS)
        person.move_keys_away()
        person.paste(said, "deploy systemd")

        etcd.etcdctl("put", SECRET, "the leaked password")
        config = tmp_path / "backstay.toml"
        config.write_text(config.read_text().replace('"02:00"', '"03:30"'))
        person.type("deploy systemd --start")
        assert "03:30" in person.type("status")
        leaked = person.listed()[-1]
        revision = json.loads(etcd.etcdctl("put", SECRET, "another one", "-w", "json").stdout)["header"]["revision"]
        etcd.etcdctl("compact", "--physical", str(revision))

        assert "Saved to near and far: 2 keys" in person.type("backup --tag before-upgrade --hold")
        said = person.type("list")
        assert re.search(r"near, far +before-upgrade", said) and re.search(
            r"Storage used: .*B in near, .*B in far", said
        )
        assert max(map(len, said.splitlines())) <= COLUMNS

        said = person.type(f"delete {leaked}", "y\n")
        assert "until a hold is removed or expires" in " ".join(said.split())
        assert leaked not in person.listed()
        units.start("backstay-etcd.service")
        assert units.exit_status("backstay-etcd.service") == 0
        person.type("status")
        person.paste(said, "retention undelete")
        assert leaked in person.listed()

        person.type("hold remove before-upgrade --reason done")
        said = person.type(f"delete {leaked} --yes")
        assert "The change archive also contains every value" in " ".join(said.split())
        person.paste(said, "backup")
        person.paste(said, "delete", "y\n")
        with closing(open_store(bucket, CREDENTIALS)) as store:
            before = files_with(b"the leaked password", store, tmp_path / "usb/operator.key")
            archived = set(filter(parse_batch, before))
            assert before > archived
            tomorrow = datetime.now(UTC) + timedelta(hours=25)
            monkeypatch.setattr(sweep, "plan_sweep", partial(at_time, sweep.plan_sweep, tomorrow))
            person.type("retention sweep far")
            assert files_with(b"the leaked password", store, tmp_path / "usb/operator.key") == archived
        person.type("verify far --all --level rebuilt -i usb/operator.key")

        person.type("deploy systemd --remove")
    assert not alerts
