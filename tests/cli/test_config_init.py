"""`backstay config init`: from a host without a configuration to a saved and restored backup."""

import json
import tomllib
from pathlib import Path
from typing import Any

import pytest

from backstay.cli.app import run
from backstay.config.template import with_repository
from backstay.testing import Etcd
from tests.support.commands.terminal import on_a_terminal
from tests.support.hosts import distribution_hosts


class Host:
    """An empty directory, its environment, and an etcd."""

    def __init__(self, directory: Path, etcd: Etcd, capsys: pytest.CaptureFixture[str]) -> None:
        self.directory, self.capsys = directory, capsys
        self.environment = {
            "HOME": str(directory),
            "BACKSTAY_STATE_DIR": str(directory / "state"),
            "BACKSTAY_HOST_ROOT": str(directory / "host"),
            **etcd.environment,
        }

    def run(self, *words: object, status: int = 0) -> Any:
        """One command; its JSON."""
        assert run([*map(str, words), "-o", "json"], self.environment) == status
        return json.loads(self.capsys.readouterr().out or "null")


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], etcd: Etcd) -> Host:
    monkeypatch.chdir(tmp_path)
    with etcd.client() as client:
        client.kv.put(b"color", b"blue")
    return Host(tmp_path, etcd, capsys)


@pytest.mark.slow
def test_the_generated_configuration_is_enough_to_save_and_restore(host: Host) -> None:
    made = host.run("config", "init", "--to", "backups", "--to", "far=elsewhere", "--tier", "critical")
    assert host.run("config", "check")["mistakes"] == []
    assert tomllib.loads(made["text"])["clusters"]["etcd"]["repositories"] == ["near", "far"]
    assert all(Path(key).stat().st_mode & 0o077 == 0 for key in made["keys"])
    ran = host.run("run", "--once", "--cluster", "etcd")
    assert [each["problem"] for each in ran["copies"]] == [None, None]
    for name in ("near", "far"):  # one identity opens both
        host.run("restore", name, "--to", f"{name}.db")
        assert run(["get", f"{name}.db", "color"], host.environment) == 0
        assert "blue" in host.capsys.readouterr().out


@pytest.mark.slow
def test_init_and_status_say_what_a_restore_would_lack(host: Host, etcd: Etcd) -> None:
    installed = distribution_hosts.units()
    root = installed.write(host.directory / "host")
    unit, encryption = root / "etc/systemd/system/etcd.service", root / installed.encryption.lstrip("/")
    unit.write_text(unit.read_text().replace("https://127.0.0.1:2379", etcd.environment["ETCDCTL_ENDPOINTS"]))
    encryption.unlink()

    def lacking(status: int) -> list[tuple[str, str]]:
        findings = host.run("status", status=status)[0]["findings"]
        return [(found["code"], found["subject"]) for found in findings if found["code"].startswith("companion")]

    made = host.run("config", "init", "--to", "backups", "--to", "elsewhere")
    assert tomllib.loads(made["text"])["clusters"]["etcd"]["companions"] == ["etcd"]
    assert [found["subject"] for found in made["findings"]] == [installed.encryption]
    assert lacking(5) == [("companion-left-out", installed.encryption)]
    encryption.write_text("kind: EncryptionConfiguration\n")
    host.run("run", "--once", "--cluster", "etcd")
    assert lacking(0) == []
    Path("backstay.toml").write_text(made["text"].replace("companions =", "# companions ="))
    assert lacking(3) == [("companions-not-configured", "etcd")]


def test_a_dry_run_shows_the_file_and_makes_nothing(host: Host) -> None:
    before = sorted(host.directory.iterdir())
    assert host.run("config", "init", "--to", "backups", "--dry-run")["written"] is False
    assert sorted(host.directory.iterdir()) == before


@pytest.mark.parametrize(
    ("words", "status"),
    [
        ((), 2),
        (("--to", "backups", "--tier", "best"), 2),
        (("--to", "ftp://host/x"), 2),
        (("--to", "not/there/yet"), 8),
    ],
    ids=["no place", "no such tier", "no such scheme", "nothing mounted"],
)
def test_bad_input_names_the_cause_and_leaves_nothing(host: Host, words: tuple[str, ...], status: int) -> None:
    before = sorted(host.directory.iterdir())
    host.run("config", "init", *words, status=status)
    assert sorted(host.directory.iterdir()) == before


def test_the_same_command_works_after_its_second_place_has_failed(host: Host) -> None:
    words = ("config", "init", "--to", "backups", "--to", "nas/etcd")
    host.run(*words, status=8)
    (host.directory / "nas").mkdir()
    host.run(*words)


def test_nothing_that_exists_is_replaced(host: Host) -> None:
    (host.directory / "operator.key").write_text("mine")
    host.run("config", "init", "--to", "backups", status=9)
    assert (host.directory / "operator.key").read_text() == "mine"
    assert not (host.directory / "backstay.toml").exists()


@pytest.mark.slow
def test_on_a_terminal_it_asks(host: Host) -> None:
    status, said = on_a_terminal(
        "config", "init", environment=host.environment, typed="backups\nshop\n\n\n", directory=host.directory
    )
    assert status == 0, said
    assert "Move these keys off this host" in said
    written = tomllib.loads((host.directory / "backstay.toml").read_text())["clusters"]["shop"]
    assert written["tier"] == "production"


@pytest.mark.slow
def test_a_question_without_an_answer_changes_nothing_and_does_not_advise_yes(host: Host) -> None:
    _, said = on_a_terminal("config", "init", environment=host.environment, typed="\x04", directory=host.directory)
    assert "the prompt was not answered" in said
    assert "--yes" not in said
    assert not (host.directory / "backstay.toml").exists()


def test_a_tab_knows_clusters_repositories_and_backups(host: Host) -> None:
    host.run("config", "init", "--to", "backups", "--cluster", "shop")
    host.run("run", "--once", "--cluster", "shop")

    def offered(line: str) -> list[str]:
        words = {"COMP_WORDS": line, "COMP_CWORD": str(len(line.split(" ")) - 1), "_BACKSTAY_COMPLETE": "bash_complete"}
        with pytest.MonkeyPatch.context() as patch:
            for name, text in words.items():
                patch.setenv(name, text)
            assert run([], {**host.environment, **words}) == 0
        return [each.removeprefix("plain,") for each in host.capsys.readouterr().out.splitlines() if "plain," in each]

    assert offered("backstay run --cluster ") == ["shop"]
    assert offered("backstay list n") == ["near"]
    (backup,) = host.run("list", "near")
    assert backup["id"] in offered("backstay restore near --at ")


@pytest.mark.slow
def test_an_added_repository_opens_with_the_key_that_has_left_the_host(host: Host) -> None:
    host.run("config", "init", "--to", "a")
    key = Path("operator.key").rename("elsewhere.key")
    file = Path("backstay.toml")
    before = file.read_text()
    assert not host.run("config", "add", "--to", "usb=b", "--dry-run")["written"]
    for target, status in (("near=b", 2), ("usb=a", 2), ("usb=not/mounted", 8)):
        host.run("config", "add", "--to", target, status=status)
    assert (file.read_text(), Path("b").exists(), Path("recovery-usb.txt").exists()) == (before, False, False)

    assert host.run("config", "add", "--to", "usb=b")["recipients"] == ["operator"]
    assert file.read_text().startswith(before.replace('["near"]', '["near", "usb"]'))
    host.run("run", "--once")
    for identity in (key, "recovery-usb.txt"):
        host.run("restore", "usb", "--to", f"{identity}.db", "--identity", identity)

    host.environment["BACKSTAY_STATE_DIR"] = str(host.directory / "of-a-stranger")
    host.run("config", "add", "--to", "c", status=7)


@pytest.mark.parametrize(
    ("has_key", "options", "fits"),
    [
        (True, ["--new-identity=new.key"], True),
        (False, [], True),
        (False, ["-i", "away.key"], True),
        (False, ["--new-identity=new.key"], False),
    ],
)
def test_init_uses_the_configured_key_or_the_check_reports_it(
    host: Host, has_key: bool, options: list[str], fits: bool
) -> None:
    host.run("config", "init", "--to", "a")
    file, key = Path("backstay.toml"), host.directory / "operator.key"
    file.write_text(with_repository(file.read_text(), "etcd", "third", str(host.directory / "c"), str(key)))
    moved = key if has_key else key.rename("away.key")
    host.run("init", "third", "--recovery-kit", "third.txt", *options)
    moved.rename(key)
    mistakes = host.run("config", "check", status=0 if fits else 2)["mistakes"]
    assert [mistake["key"] for mistake in mistakes] == ([] if fits else ["repositories.third.identity"])


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize("key", ["[clusters.etcd]\n  repositories", "clusters.'etcd'.repositories"])
@pytest.mark.parametrize("value", ['["a"]', "['a',] # no ]", '[\n "a", # "x"\n]\n', '[\n "a" # last\n]\n[tiers.x]'])
def test_a_repository_is_added_to_a_list_in_any_layout(key: str, value: str, newline: str) -> None:
    text = with_repository(f"# mine\n{key} = {value}".replace("\n", newline), "etcd", "b", "/b", "")
    document = tomllib.loads(text)
    assert document["clusters"]["etcd"]["repositories"] == ["a", "b"]
    assert document["repositories"] == {"b": {"location": "/b"}}


@pytest.mark.extended
@pytest.mark.slow
def test_status_begins_with_its_verdict_and_fits_one_screen(host: Host) -> None:
    def first_line(status: int) -> str:
        exit_status, screen = on_a_terminal("status", environment={**host.environment, "NO_COLOR": "1"})
        lines = screen.splitlines()
        assert (exit_status, len(lines) < 24, max(map(len, lines)) <= 80) == (status, True, True), screen
        return lines[0]

    host.run("config", "init", "--to", "a", "--to", "b", "--schedule", "02:00", "--keep-daily", "7")
    host.run("run", "--once")
    assert first_line(0).startswith("OK: ")
    Path("b").rename("unmounted")
    host.run("run", "--now", status=3)
    Path("unmounted").rename("b")
    assert first_line(3).startswith("FAILED: far: the last backup failed")


def test_restore_takes_a_snapshot_file(host: Host) -> None:
    host.run("snapshot", "save", "backup.db")
    for target in ("data/", "copy.db"):
        host.run("restore", "backup.db", "--to", target, "--dry-run")
        assert not Path(target).exists()
        host.run("restore", "backup.db", "--to", target)
        assert host.run("get", target, "color") == host.run("get", "live", "color")
    host.run("restore", "backup.db", "--to", "old/", "--at", "yesterday", status=2)
