"""A small cluster on a real etcd, with a nightly backup and changes made since that backup."""

import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from backstay import connect
from backstay.cli.app import run
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.kubernetes.small_api_server import SmallApiServer, small_api_server
from tests.support.kubernetes.small_cluster import HIGH, ROOT, SHOP, Json, key_of, made, put_all

SETTINGS = made("ConfigMap", "settings", data={"v": "night"})
TODAY = made("Secret", "made-today", data={"a": "Yg=="})
PAY, LEDGER = made("Namespace", "pay"), made("ConfigMap", "ledger", namespace="pay")
DNS = made("ConfigMap", "dns", namespace="kube-system")


class Day:
    """A cluster with a nightly backup in the repository `near` and two later changes."""

    def __init__(
        self, directory: Path, etcd: EtcdProcess, server: SmallApiServer, capsys: pytest.CaptureFixture[str]
    ) -> None:
        self.etcd, self.server, self._directory, self._capsys = etcd, server, directory, capsys
        self.environment = {
            "BACKSTAY_STATE_DIR": str(directory / "state"),
            "BACKSTAY_ENDPOINTS": etcd.endpoint,
            "KUBECONFIG": str(server.kubeconfig),
        }
        put_all(etcd, ROOT, SHOP, SETTINGS, PAY, LEDGER, DNS, HIGH)
        (directory / "files").mkdir()
        self.run("init near --new-identity key --recovery-kit kit")
        self.run("backup near")
        self.run("snapshot save files/night.db")
        put_all(etcd, TODAY, {**SETTINGS, "data": {"v": "today"}})
        self.compact()

    def run(self, line: str, *statuses: int) -> Any:
        words = shlex.split(line.removeprefix("sudo ").removeprefix("backstay "))
        status = run([*words, "-o", "json"], self.environment)
        out, self.said = self._capsys.readouterr()
        assert status in (statuses or (0,)), self.said
        return json.loads(out or "{}")

    def restore(self, words: str = "near -n shop", *statuses: int) -> Any:
        return self.run(f"kube restore {words} --wait 0s -y", *statuses)

    def delete(self, *objects: Json) -> None:
        with connect(self.etcd.endpoint) as client:
            for each in objects:
                client.delete(key_of(each))

    def compact(self) -> None:
        with connect(self.etcd.endpoint) as client:
            self.etcd.etcdctl("compact", str(client.put("compact_rev_key", "")))

    @property
    def has_todays_work(self) -> bool:
        settings = self.server.find("configmap", "settings", "shop") or {}
        return settings.get("data") == {"v": "today"} and self.server.find("secret", "made-today", "shop") is not None

    @property
    def extra_backups(self) -> int:
        return len(list(self._directory.glob("near/manifests/*/*"))) - 1

    def edit(self, **data: str) -> None:
        put_all(self.etcd, {**SETTINGS, "data": data})

    @property
    def settings(self) -> Any:
        return (self.server.find("configmap", "settings", "shop") or {})["data"]


@pytest.fixture
def day(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Iterator[Day]:
    monkeypatch.chdir(tmp_path)
    with (
        EtcdProcess(peers.newest(), tmp_path / "data") as etcd,
        small_api_server(etcd.endpoint, tmp_path / "kubeconfig") as server,
    ):
        yield Day(tmp_path, etcd, server, capsys)


def command_in(text: str) -> str:
    return str(re.findall(r"`([^`]+)`", text)[0])
