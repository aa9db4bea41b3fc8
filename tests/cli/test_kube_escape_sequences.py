"""Anybody who may write an object chooses its text. No command lets that text control the terminal of an administrator."""

import json
import sys
from pathlib import Path

import pytest

from backstay.cli.app import run
from tests.unit.kube.kubernetes_values import write_store

TRAP = "\x1b]0;title\x07\x1b[2J\x9b1m\r\u202e"
FORMS = ("table", "wide", "yaml", "json", "name", "writers", "jsonpath={..data}", "custom-columns=A:.data.*")
COMMANDS = [
    *(f"kube get FILE cm -A --show-labels -o {form}" for form in FORMS),
    *(
        f"{command} -o {form}"
        for form in ("table", "json", "yaml")
        for command in (
            "kube lost --from FILE --revision 5 --to FILE", "kube diff FILE --from 5", "kube history FILE cm/app -n shop",
            "kube trace FILE cm app -n shop", "kube search FILE title", "kube tree FILE", "kube top FILE", "kube counts FILE",
            "kube audit FILE", "keys FILE --values", "get FILE /registry/configmaps/shop/app",
        )
    ),
    "kube diff FILE --from 5 -o patch", "kube export FILE -o -", "kube dump FILE", "kube get FILE cm gone -n shop --revision 5",
]  # fmt: skip


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Path:
    def written(name: str, value: str, **more: object) -> tuple[bytes, bytes]:
        manager = {
            "manager": TRAP,
            "operation": "Update",
            "time": TRAP + value,
            "fieldsV1": {"f:data": {f"f:{TRAP}": {}}},
        }
        metadata = {
            "name": name,
            "namespace": "shop",
            "uid": name,
            "labels": {TRAP: TRAP},
            "managedFields": [manager],
            **more,
        }
        whole = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {TRAP: TRAP + value}}
        return f"/registry/configmaps/shop/{name}".encode(), json.dumps(whole).encode()

    event = {"apiVersion": "v1", "kind": "Event", "metadata": {"name": "e", "namespace": "shop"}, "lastTimestamp": TRAP}
    return write_store(tmp_path_factory.mktemp("traps") / "backup.db", [
        written("app", "1"), written(f"gone{TRAP}", "1"), written("held", "1"), (TRAP.encode(), TRAP.encode()),
        written("app", "2"), (written(f"gone{TRAP}", "")[0], None), written(f"new{TRAP}", "1"),
        written("held", "1", deletionTimestamp=TRAP, finalizers=[TRAP]),
        (b"/registry/events/shop/e", json.dumps(event).encode()),
    ])  # fmt: skip


@pytest.mark.slow
@pytest.mark.parametrize("command", COMMANDS)
def test_no_control_character_reaches_a_terminal(
    command: str, store: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    for stream in (sys.stdout, sys.stderr):
        monkeypatch.setattr(stream, "isatty", lambda: True)
    words = [str(store) if word == "FILE" else word for word in command.split()]
    status = run([*words, "--progress", "never"], {"NO_COLOR": "1"})
    said = "".join(capsys.readouterr())
    assert status in (0, 1, 3) and said, said
    assert not set(said) & set("\x1b\x07\x9b\r\u202e"), said


@pytest.mark.parametrize("command", ["kube get FILE cm -A -o writers", "kube diff FILE --from 5 -o patch"])
def test_text_for_people_is_escaped_in_a_pipe_too(
    command: str, store: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run([str(store) if word == "FILE" else word for word in command.split()], {}) == 0
    assert not set(capsys.readouterr().out) & set("\x1b\x07\x9b\r")
