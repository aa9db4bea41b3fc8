"""`restore-keys` searches etcd's own history and every snapshot of a folder."""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.etcd import Client, ConnectionOptions
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers


class App:
    """An application whose keys /app/a, /app/b and /app/c are `night` in the only snapshot of the folder `files`."""

    def __init__(self, client: Client, environment: dict[str, str]) -> None:
        self.client, self.environment = client, environment
        Path("files").mkdir()
        self.put("night", "abc")
        self.run("snapshot save files/night.db")

    def run(self, line: str, status: int = 0) -> None:
        assert run(shlex.split(line), self.environment) == status

    def put(self, value: str, names: str) -> None:
        for name in names:
            self.client.kv.put(f"/app/{name}".encode(), value.encode())

    def delete(self, names: str) -> None:
        for name in names:
            self.client.kv.delete_range(f"/app/{name}".encode())

    def compact(self) -> None:
        self.client.kv.compact(self.client.kv.put(b"/other", b"").header.revision, physical=True)

    @property
    def values(self) -> dict[str, str]:
        items = self.client.kv.range(b"/app/", range_end=b"/app0").items
        return {item.key.decode().removeprefix("/app/"): item.value.decode() for item in items}


@pytest.fixture
def app(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[App]:
    monkeypatch.chdir(tmp_path)
    with (
        EtcdProcess(peers.newest(), tmp_path / "etcd") as etcd,
        Client(ConnectionOptions.of([etcd.endpoint])) as client,
    ):
        yield App(client, {"BACKSTAY_STATE_DIR": str(tmp_path / "state"), "BACKSTAY_ENDPOINTS": etcd.endpoint})


def test_a_folder_with_one_snapshot_does_not_hide_a_newer_value_in_etcd(app: App) -> None:
    app.put("noon", "a")
    app.delete("a")
    app.run("restore-keys files --prefix /app/ -y")
    assert app.values == {"a": "noon", "b": "night", "c": "night"}


@pytest.mark.parametrize("place", ["older snapshot", "history in the newest snapshot"])
def test_keys_that_were_deleted_before_the_newest_snapshot_come_back_once(app: App, place: str) -> None:
    app.put("noon", "ab")
    if place == "older snapshot":
        app.run("snapshot save files/noon.db")
    app.delete("ab")
    if place == "older snapshot":
        app.compact()
    app.run("snapshot save files/evening.db")
    app.compact()
    app.run("restore-keys files /app/a -y")
    app.run("restore-keys files --prefix /app/ -y")
    assert app.values == {"a": "noon", "b": "noon", "c": "night"}
    revision = app.client.kv.range(b"/").header.revision
    app.run("restore-keys files --prefix /app/ -y")
    assert app.client.kv.range(b"/").header.revision == revision


def test_each_listed_state_names_its_file_and_revision(app: App, capsys: pytest.CaptureFixture[str]) -> None:
    app.delete("a")
    app.compact()
    app.run("snapshot save files/noon.db")
    app.delete("b")
    app.run("restore-keys files --prefix /app/ -y", 2)
    (older,) = re.findall(r"SOURCE (\S+night.db --revision \d+):", capsys.readouterr().err)
    app.run(f"restore-keys {older} --prefix /app/ -y")
    assert app.values == {"a": "night", "b": "night", "c": "night"}
