"""TAB offers what a command takes: files, repositories, `live`, kinds, namespaces and names, as kubectl does."""

from pathlib import Path

import pytest

from backstay.cli.app import run
from tests.docs.shop_scenes import shop


@pytest.fixture(scope="module")
def backup(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A snapshot with a shop in it."""
    return shop().file(tmp_path_factory.mktemp("shop") / "backup.db")


@pytest.fixture
def here(tmp_path: Path, backup: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "backup.db").symlink_to(backup)
    (tmp_path / "values").mkdir()
    (tmp_path / "backstay.toml").write_text('[repositories.vault]\nlocation = "/srv/vault"\n')
    return tmp_path


def offered(line: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """What bash gets for the line, whose last word is being typed."""
    words = {"COMP_WORDS": line, "COMP_CWORD": str(len(line.split(" ")) - 1), "_BACKSTAY_COMPLETE": "bash_complete"}
    for name, text in words.items():
        monkeypatch.setenv(name, text)
    run([], words)
    captured = capsys.readouterr()
    assert captured.err == ""
    return list(filter(None, captured.out.splitlines()))


@pytest.mark.parametrize(
    ("line", "some"),
    [
        ("backstay kube get ", ["plain,live", "plain,vault", "plain,backup.db", "plain,values/"]),
        ("backstay kube get v", ["plain,vault", "plain,values/"]),
        ("backstay kube get b", ["file,b"]),
        ("backstay kube get /mnt/b", ["file,/mnt/b"]),
        ("backstay list v", ["plain,vault", "plain,values/"]),
        ("backstay lab start ex", ["plain,exam"]),
        ("backstay config init --tier st", ["plain,staging"]),
        ("backstay explain trailer-m", ["plain,trailer-mismatch"]),
        ("backstay memb", ["plain,member"]),
        ("backstay drill b", ["file,b"]),
        ("backstay snapshot verify b", ["file,b"]),
        ("backstay kube get backup.db depl", ["plain,deployments"]),
        ("backstay kube get backup.db pods,conf", ["plain,pods,configmaps"]),
        ("backstay kube lost --from backup.db conf", ["plain,configmaps"]),
    ],
)
def test_tab_completes_the_arguments_of_the_command(
    line: str, some: list[str], here: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    found = offered(line, capsys, monkeypatch)
    assert set(some) <= set(found)


def test_names_and_namespaces_come_from_the_source(
    here: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    namespaces = offered("backstay kube get backup.db pods -n ", capsys, monkeypatch)
    assert "plain,shop" in namespaces
    assert offered("backstay kube get backup.db pods -n shop w", capsys, monkeypatch) == ["plain,web-1"]
    assert offered("backstay kube get backup.db -n shop pod/", capsys, monkeypatch) == ["plain,pod/web-1"]
    assert offered("backstay kube get backup.db pods w", capsys, monkeypatch) == []  # not in the namespace `default`
    assert offered("backstay kube trace backup.db namespace s", capsys, monkeypatch) == ["plain,shop"]


def test_a_source_that_cannot_be_opened_offers_nothing_and_says_nothing(
    here: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    assert offered("backstay kube get absent.db pods ", capsys, monkeypatch) == []
    assert "plain,pods" in offered("backstay kube get absent.db po", capsys, monkeypatch)
