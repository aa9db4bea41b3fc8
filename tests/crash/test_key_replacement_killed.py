"""`kill -9` at each step of `recipient replace`, in a set-up with two copies."""

import subprocess
import sys
from pathlib import Path

import pytest

from backstay import errors
from backstay.blobs.local import LocalStore
from backstay.crypto.key_slots import read_identities
from backstay.repository.lineage.catalogue import facts_of, read_catalogue
from backstay.repository.repository import open_repository
from tests.support.backups.sample_repository import small_history
from tests.support.commands.repository_cli import RepositoryCli, forget_daily_keys

PROGRAM = Path(__file__).with_name("command_then_die.py")
REPLACE = ("recipient", "replace", "--root-key", "kit.txt", "--config", "backstay.toml")
CONFIGURATION = """
[repositories.near]
location = "{0}/near"
[repositories.far]
location = "{0}/far"
[clusters.etcd]
endpoints = ["http://127.0.0.1:1"]
tier = "production"
repositories = ["near", "far"]
"""


def opens_all(place: Path, key: Path) -> bool:
    repository = open_repository(LocalStore(place), read_identities(key.read_text(), key.name))
    try:
        return len([facts_of(repository, point) for point in read_catalogue(repository).require_intact().points]) == 2
    except errors.KeyUnavailable:
        return False


@pytest.mark.extended
def test_a_killed_replacement_leaves_every_backup_readable_and_is_finished_by_the_same_command(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "host").mkdir()
    cli = RepositoryCli(tmp_path / "host", capsys)
    # Each killed process runs in its own copy of the directory.
    (cli.directory / "backstay.toml").write_text(CONFIGURATION.format("/proc/self/cwd"))
    monkeypatch.chdir(cli.directory)
    cli.json("init", "./near", "--new-identity", cli.key, "--recovery-kit", cli.kit)
    cli.json("init", "./far", "-i", cli.key, "--root-key", cli.kit, "--recovery-kit", tmp_path / "same.txt")
    for cli.place in (Path("near").absolute(), Path("far").absolute()):
        for _ in range(2):
            cli.back_up(small_history())
            forget_daily_keys(cli.state)
        for reserved in cli.place.glob("gc/room-*"):
            reserved.unlink()
    subprocess.run([sys.executable, PROGRAM, cli.directory, *REPLACE], check=True, capture_output=True)

    stages = set()
    for host in tmp_path.glob("killed-*"):
        old, new = host / "kit.txt", host / "new-keys/recovery-kit.txt"
        places = (host / "near", host / "far")
        are_replaced = tuple(bool(open_repository(LocalStore(place), ()).trust.root) for place in places)
        stages.add(are_replaced)
        for place, is_replaced in zip(places, are_replaced, strict=True):
            assert opens_all(place, new if is_replaced else old), host
        monkeypatch.chdir(host)
        cli.state = host / "state"
        cli.json(*REPLACE, "--yes")
        for place in places:
            assert opens_all(place, new) and opens_all(place, new.with_name("operator.key")), host
            assert len({slot.name for slot in place.glob("keys/*/*.age")}) == 2, "no slot of an old key is left"
    assert stages == {(False, False), (True, False), (True, True)}
