"""The tests leave the backups and the etcd of the machine alone, even as root."""

import subprocess
import sys
from pathlib import Path

import pytest

from backstay.cli.app import run
from tests.support.hosts.decoy_host import touched_by

BACKSTAY = [sys.executable, "-m", "backstay"]
WITH_DEFAULTS = ("status", "run --now", "list near", "get a", "doctor", "recover --plan", "kube restore near -n a")


def test_commands_find_no_configuration_and_no_etcd(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for line in WITH_DEFAULTS:
        assert run(line.split(), {}) != 0
    assert run(["get", "a", "--endpoints", "127.0.0.1:2379"], {}) != 0
    child = subprocess.run([*BACKSTAY, "config", "check"], env={}, capture_output=True, text=True, check=False)
    assert "configuration-not-found" in child.stderr


@pytest.mark.extended
def test_a_test_touches_nothing_of_an_installation_that_other_commands_find(tmp_path: Path) -> None:
    test = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", __file__, "-k", "find_no_configuration"]
    outside = ["sh", "-c", '"$@" list near; ! "$@" get a --dial-timeout 100ms --command-timeout 100ms', "sh", *BACKSTAY]
    by_test, by_outsider = touched_by([test, outside], tmp_path)
    assert by_test == []
    assert {"/etc/backstay/backstay.toml", "port 2379"} <= set(by_outsider)
