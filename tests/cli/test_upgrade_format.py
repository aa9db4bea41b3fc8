"""`repair --upgrade-format`: its plan, and what it refuses."""

import io
from pathlib import Path

import pytest

from backstay.crypto.signatures import SigningKey
from tests.support.backups.format_1 import creating_format_1
from tests.support.backups.sample_repository import small_history
from tests.support.commands.repository_cli import RepositoryCli, files_in


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    cli = RepositoryCli(tmp_path, capsys)
    with creating_format_1():
        cli.json("init", cli.place, "--new-identity", cli.key, "--recovery-kit", cli.kit, "--writer", "cp1")
        for host in ("cp2", "retired"):
            cli.json("admit", cli.place, "--root-key", cli.kit, "--writer", host, "--state-dir", tmp_path / host)
        cli.json("revoke", cli.place, "retired", "--root-key", cli.kit)
    cli.back_up(small_history())
    return cli


def test_the_plan_names_the_hosts_that_write_and_needs_no_key(cli: RepositoryCli) -> None:
    before = files_in(cli.place)
    plan = cli.json("repair", cli.place, "--upgrade-format", "--dry-run")
    assert (plan["from_format"], plan["to_format"], plan["changed"]) == (1, 2, False)
    assert {host["label"]: bool(host["last_backup"]) for host in plan["writers"]} == {"cp1": True, "cp2": False}
    assert cli.run("repair", cli.place, "--upgrade-format", "--dry-run") == 0
    assert "cp2" in cli.out
    assert str(cli.place) in cli.out
    assert max(map(len, cli.out.replace(str(cli.place), "").splitlines())) <= 80
    assert files_in(cli.place) == before


def test_the_switch_adds_one_file_once(cli: RepositoryCli) -> None:
    before = files_in(cli.place)
    assert cli.upgrade_format()["changed"]
    assert not cli.upgrade_format()["changed"]
    assert [name for name, _ in files_in(cli.place).items() ^ before.items()] == ["trust/0000000000000005"]


def test_without_the_root_key_or_a_yes_nothing_changes(cli: RepositoryCli, monkeypatch: pytest.MonkeyPatch) -> None:
    before = files_in(cli.place)
    other_kit = cli.directory / "other.txt"
    other_kit.write_text(SigningKey(bytes(32)).as_text())
    monkeypatch.setattr("sys.stdin", io.StringIO("n\n"))
    refusals: dict[str, tuple[object, ...]] = {
        "the root key is required": ("--upgrade-format", "--yes"),
        "not this repository's root key": ("--upgrade-format", "--yes", "--root-key", other_kit),
        "specify this repository's recovery kit": ("--upgrade-format", "--yes", "--root-key", cli.key),
        "did not confirm": ("--upgrade-format", "--root-key", cli.kit),
        "cannot be combined": ("--upgrade-format", "--yes", "--root-key", cli.kit, "--from", "live"),
        "can only be used with --upgrade-format": ("--root-key", cli.kit),
    }
    for message, options in refusals.items():
        assert cli.run("repair", cli.place, *options) != 0
        assert message in cli.err
    assert files_in(cli.place) == before


def test_a_copy_gets_its_format_from_its_original(cli: RepositoryCli) -> None:
    copy = cli.directory / "copy"
    copy.mkdir()
    cli.json("copy", cli.place, copy)
    assert cli.run("repair", copy, "--upgrade-format", "--root-key", cli.kit, "--yes") == 2
    assert "upgrade the original" in cli.err
    cli.upgrade_format()
    cli.json("copy", cli.place, copy)
    assert cli.json("repair", copy, "--upgrade-format", "--dry-run")["from_format"] == 2


def test_a_copy_that_another_host_has_switched_too_stays_a_copy(cli: RepositoryCli) -> None:
    copy = cli.directory / "copy"
    copy.mkdir()
    cli.json("copy", cli.place, copy)
    laptop = cli.directory / "laptop"
    cli.upgrade_format()
    switched = cli.json("repair", copy, "--upgrade-format", "--root-key", cli.kit, "--yes", "--state-dir", laptop)
    assert switched["changed"]
    assert cli.run("copy", cli.place, copy) == 0


def test_the_switch_does_not_hide_a_lost_revocation(cli: RepositoryCli) -> None:
    revocation = max((cli.place / "trust").iterdir())
    revocation.unlink()
    cli.state = cli.directory / "laptop"
    assert cli.run("repair", cli.place, "--upgrade-format", "--root-key", cli.kit, "--yes") == 6
    assert not revocation.exists()


def test_a_lost_switch_is_noticed_and_repaired(cli: RepositoryCli) -> None:
    cli.upgrade_format()
    max((cli.place / "trust").iterdir()).unlink()
    assert cli.run("list", cli.place) == 6
    cli.json("repair", cli.place, "--from", small_history().file(cli.directory / "source.db"))
    assert not cli.upgrade_format()["changed"]
