"""The wrong turns of somebody who tries a store for the first time lead back to the way."""

from contextlib import closing
from pathlib import Path

import pytest

from backstay.store.durable import StoreOptions, open_store
from backstay.store.durable.reencryption import seal_at_start
from backstay.testing import Etcd
from tests.support.commands.repository_cli import RepositoryCli
from tests.unit.store.encryption.sealed_engines import keys

pytestmark = pytest.mark.slow


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> RepositoryCli:
    """Has backstay.toml, a backup, and the snapshot a.db."""
    monkeypatch.chdir(tmp_path)
    made = RepositoryCli(tmp_path, capsys)
    with Etcd(in_process=True) as etcd:
        for line in ("put color blue", "config init --to place", "snapshot save a.db", "backup"):
            assert made.run(*line.split(), "--endpoints", etcd.endpoint) == 0, made.err
    return made


def test_etcds_default_name_becomes_a_directory_and_the_advice_needs_no_etcd(cli: RepositoryCli) -> None:
    assert cli.run("restore", "--to", "default.etcd", PATH="") == 0
    assert Path("default.etcd/member").is_dir()
    assert "`backstay serve --name default --data-dir default.etcd`" in cli.out
    assert cli.run("serve", "--dry-run", "--data-dir", "a.db") != 0
    assert "`backstay restore a.db --to restored/`" in cli.err


def test_an_encrypted_store_can_be_backed_up_after_its_revision_was_raised(cli: RepositoryCli) -> None:
    """The store encrypted the empty record of the new revision, and every later snapshot was refused as damaged."""
    assert cli.run("restore", "--to", "raised/", "--bump-revision", 1000) == 0
    with closing(open_store(Path("raised"), options=StoreOptions(sealing=keys()))) as store:
        assert seal_at_start(store, keys())
    assert cli.run("snapshot", "save", "--from", "raised", "b.db") == 0, cli.err


def test_verify_takes_a_file_and_has_one_finding_for_a_truncated_one(cli: RepositoryCli) -> None:
    assert cli.run("verify", "a.db") == 0
    Path("cut.db").write_bytes(Path("a.db").read_bytes()[:9000])
    assert cli.run("verify", "cut.db") == 4
    assert cli.out.count("ERROR") + cli.out.count("WARNING") == 1


def test_status_names_the_keys_until_they_have_left_the_host(cli: RepositoryCli) -> None:
    status = cli.run("status")
    assert "operator.key, recovery-near.txt; move these keys off this host" in cli.out
    for name in ("operator.key", "recovery-near.txt"):
        Path(name).unlink()
    assert cli.run("status") == status
    assert "move these keys off" not in cli.out and "move this key off" not in cli.out


def test_doctor_asks_the_configured_cluster_on_a_host_without_an_etcd(cli: RepositoryCli) -> None:
    assert cli.run("doctor") == 4
    assert "etcd is not on your PATH" not in cli.out
    assert "127.0.0.1" in cli.out
