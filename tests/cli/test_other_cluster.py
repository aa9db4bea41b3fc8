"""An etcd that merely runs on this machine is not taken for the cluster of a backup."""

from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.lab.course import read_snapshot
from backstay.testing import Etcd


def test_kube_lost_names_the_endpoint_and_offers_no_restore(
    etcd: Etcd, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "backup.db").write_bytes(read_snapshot("before"))
    run(["put", "color", "blue"], etcd.environment)
    assert run(["kube", "lost", "--from", str(tmp_path / "backup.db")], etcd.environment) == 3
    printed = capsys.readouterr()
    assert f"{etcd.endpoint} appears to be a different cluster" in printed.err
    assert "to restore:" not in printed.out
