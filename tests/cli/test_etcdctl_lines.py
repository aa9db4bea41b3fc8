"""etcdctl's lines run without `ctl`, and a mistake in backstay's own `get` stays an error."""

from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.testing import Etcd

LINES = (
    "put /color blue",
    "get /color",
    "get missing",
    "get / --prefix --keys-only",
    "get --prefix /",
    "get / z --limit 1",
    "get /color --rev 999",
    "-w fields get /color",
    "get /color -w json",
    "member list -w table",
    "alarm list",
    "del /color --dry-run",
    "watch",
    "check perf --help",
)


def test_a_line_of_etcdctl_does_what_ctl_does(etcd: Etcd, capsys: pytest.CaptureFixture[str]) -> None:
    for line in LINES:
        short = run(line.split(), etcd.environment), capsys.readouterr()
        assert short == (run(["ctl", *line.split()], etcd.environment), capsys.readouterr()), line


def test_a_source_is_never_taken_for_a_key(etcd: Etcd, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("backup.db").touch()
    Path("data/member").mkdir(parents=True)
    Path("backstay.toml").write_text(f'[repositories.near]\nlocation = "{tmp_path}/a"')
    for words in ("backup.db", "data", "live", "near@latest", "near / --prefix", "mistyped.db /color", "key --at 2h"):
        assert run(["get", *words.split()], etcd.environment) != 0, words


def test_a_user_of_kubectl_is_led_to_kube_get(etcd: Etcd, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["get", "pods"], etcd.environment) == 0
    assert "`backstay kube get live pods`" in capsys.readouterr().err
    assert run(["ctl", "get", "pods"], etcd.environment) == 0
    assert capsys.readouterr() == ("", "")
