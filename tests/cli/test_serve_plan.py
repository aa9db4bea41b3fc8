"""`serve --dry-run` promises nothing that `serve` would refuse."""

from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.errors import ExitStatus
from tests.support.etcd.broken_directories import add_member
from tests.support.samples import golden


def planned(*arguments: object) -> int:
    return run(["serve", "--dry-run", *map(str, arguments)], {})


def test_a_sound_directory_is_served_as_it_is_and_stays_so(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    data = golden.unpack("3.5.35/killed", tmp_path / "data")
    before = {path: path.read_bytes() for path in data.rglob("*") if path.is_file()}
    assert planned("--data-dir", data) == 0
    assert f"serves:          {data}, existing database" in capsys.readouterr().out
    assert {path: path.read_bytes() for path in data.rglob("*") if path.is_file()} == before


def test_the_plan_refuses_the_same_settings_as_serve(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    packed = tmp_path / "backup.zip"
    packed.write_bytes(b"PK\x03\x04")
    of_three = golden.unpack("3.5.35/killed", tmp_path / "three")
    add_member(of_three)
    damaged = golden.unpack("damaged-dirs/3.5.35-middle-flip", tmp_path / "damaged")
    text = tmp_path / "notes.db"
    text.write_text("nothing of etcd\n")
    for words, code in (
        (("--data-dir", packed), "target-unwritable"),
        (("--data-dir", of_three), "directory-several-members"),
        (("--data-dir", damaged), "log-invalid"),
        (("--from", text), "format-invalid"),
    ):
        assert planned(*words) not in (ExitStatus.OK, ExitStatus.WARNINGS)
        assert code in capsys.readouterr().err
