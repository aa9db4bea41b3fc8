"""An encrypted store as its users meet it: a key file, `serve --encryption-config`, and a change of the key."""

import os
import signal
import tarfile
from contextlib import ExitStack
from pathlib import Path

import pytest

from backstay import errors
from backstay.cli.app import run
from backstay.formats.encryption_metadata import name_of
from backstay.store.encryption.key_file import read_key_file
from backstay.testing import Etcd
from tests.support.commands.repository_cli import RepositoryCli, forget_daily_keys
from tests.support.server.encrypted_store import CHANGED, MARKER, hearing_hangups, plain_values, until_logged
from tests.support.services.kms_plugin import running_plugin

pytestmark = pytest.mark.slow

GOLDEN = Path(__file__).parents[1] / "data" / "sealing"


def new_key(file: Path, *options: str) -> int:
    return run(["encryption", "new-key", str(file), *options], {})


def key_name(file: Path) -> str:
    (cipher, *_) = read_key_file(file.read_text(), str(file)).ciphers
    return name_of(cipher.label)


def test_a_key_file_is_for_its_owner_and_keeps_older_keys(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "keys"
    assert new_key(file, "--dry-run") == 0
    assert not file.exists()
    assert new_key(file) == 0
    assert file.stat().st_mode & 0o777 == 0o600
    (key,) = [line for line in file.read_text().splitlines() if not line.startswith("#")]
    assert new_key(file, "-o", "json") == 0
    assert file.read_text().splitlines()[2] == key
    assert key not in capsys.readouterr().out


@pytest.mark.extended
def test_a_store_is_encrypted_and_changes_its_key_while_clients_work(tmp_path: Path) -> None:
    data, file = tmp_path / "data", tmp_path / "keys"
    new_key(file)
    with hearing_hangups(), Etcd(data, flags={"encryption-config": str(file), "log-level": "info"}) as etcd:
        with etcd.client() as client:
            for number in range(50):
                newest = client.kv.put(b"key-%d" % number, MARKER).header.revision
            revision = client.kv.get(b"key-0").mod_revision
            assert not plain_values(data)
            watch = client.watch(b"key", range_end=b"m", start_revision=newest)
            assert [each.item.value for each in next(watch).events] == [MARKER]
            old = file.read_text().splitlines()[1]
            new_key(file)
            os.kill(etcd.pid, signal.SIGHUP)
            until_logged(etcd, CHANGED)
            found = client.kv.get(b"key-0")
            assert (found.value, found.mod_revision) == (MARKER, revision)
            client.kv.put(b"last", MARKER)
            (event,) = next(watch).events  # the change of the key has made none
            assert (event.item.key, event.item.mod_revision) == (b"last", newest + 1)
            watch.cancel()
        etcd.stop()
    file.write_text(file.read_text().replace(old, ""))
    with Etcd(data, flags={"encryption-config": str(file)}) as etcd, etcd.client() as client:
        assert client.kv.get(b"key-7").value == client.kv.get(b"last").value == MARKER
    assert not plain_values(data)
    assert run(["serve", "--dry-run", "--data-dir", str(data)], {}) == errors.StoreKeyMissing.kind.exit_status


def test_commands_show_the_values_of_an_encrypted_store_with_its_key_file(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    data, file = tmp_path / "data", tmp_path / "keys"
    new_key(file)
    pod = b'{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "namespace": "b"}, "data": {"c": "marmalade"}}'
    with Etcd(data, flags={"encryption-config": str(file)}) as etcd, etcd.client() as client:
        client.kv.put(b"/registry/configmaps/b/a", pod)
    capsys.readouterr()
    key = "/registry/configmaps/b/a"
    for words in (["get", str(data), key], ["kube", "get", str(data), "cm/a", "-n", "b", "-o", "json"]):
        run(words, {})
        assert "marmalade" not in capsys.readouterr().out
        assert run([*words, "--encryption-config", str(file)], {}) == 0
        assert "marmalade" in capsys.readouterr().out
    assert run(["snapshot", "status", str(data / "member/snap/db")], {}) == 0
    assert f"encrypted with the following keys: {key_name(file)}" in capsys.readouterr().err
    run(["snapshot", "verify", str(data)], {})
    assert "values-sealed" in capsys.readouterr().out
    assert run(["serve", "--dry-run", "--from", str(data), "--encryption-config", str(file)], {}) == 0


def test_status_and_kit_name_the_keys_that_a_backup_needs(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    cli = RepositoryCli(tmp_path, capsys)
    cli.found()
    with tarfile.open(GOLDEN / "data.tar.gz") as packed:
        packed.extractall(tmp_path / "data")
    assert cli.run("backup", cli.place, "--from", tmp_path / "data") == 0, cli.err
    for command in ("status", "kit", "show"):
        cli.run(command, cli.place, "-i", cli.key)
        assert "store-630dcd29" in cli.out, command
    forget_daily_keys(cli.state)
    cli.run("status", cli.place)
    assert "store-630dcd29" not in cli.out


@pytest.mark.extended
def test_a_stopped_kms_plugin_disturbs_no_running_store(tmp_path: Path) -> None:
    socket, file, data = tmp_path / "kms.sock", tmp_path / "encryption.yaml", tmp_path / "data"
    with ExitStack() as stack:
        with running_plugin(socket) as plugin:
            file.write_text(
                "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\n"
                f"resources:\n- resources: ['*.*']\n  providers:\n  - {plugin.provider}\n"
            )
            etcd = stack.enter_context(Etcd(data, flags={"encryption-config": str(file)}))
            client = stack.enter_context(etcd.client())
            client.kv.put(b"before", MARKER)
        client.kv.put(b"after", MARKER)
        client.maintenance.defragment()
        assert [client.kv.get(key).value for key in (b"before", b"after")] == [MARKER, MARKER]
        assert not plain_values(data)
        with running_plugin(socket):
            etcd.restart()
        assert [client.kv.get(key).value for key in (b"before", b"after")] == [MARKER, MARKER]


def test_a_restore_and_a_drill_name_the_key_and_suggest_no_real_etcd(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with tarfile.open(GOLDEN / "data.tar.gz") as packed:
        packed.extractall(tmp_path / "data")
    cli, name = RepositoryCli(tmp_path, capsys), key_name(GOLDEN / "store.keys")
    cli.found()
    cli.json("backup", cli.place, "--from", tmp_path / "data")
    for command in (
        ("snapshot", "restore", tmp_path / "data", "--data-dir", tmp_path / "one"),
        ("restore", cli.place, "--to", f"{tmp_path}/two/", "-i", cli.key),
        ("restore", cli.place, "--to", tmp_path / "three.db", "-i", cli.key),
        ("drill", tmp_path / "data"),
    ):
        assert cli.run(*command) in (0, errors.ExitStatus.WARNINGS), cli.err
        text = " ".join(cli.out.split())
        assert name in text
        assert "--encryption-config FILE" in text
        assert "etcd --name" not in text
