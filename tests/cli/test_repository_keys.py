"""`recipient test|rewrap|rotate`, `revoke`, `admit`: what each changes, what it refuses, and that --dry-run changes nothing."""

import socket
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from backstay.blobs.local import LocalStore
from backstay.crypto.key_slots import identity_of
from tests.support.backups.sample_repository import Cluster, small_history
from tests.support.commands.repository_cli import RepositoryCli, forget_daily_keys

AUDIT = identity_of(b"\6" * 32)


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    cli = RepositoryCli(tmp_path, capsys)
    cli.found()
    (tmp_path / "audit.key").write_text(AUDIT.secret)
    return cli


def stored(cli: RepositoryCli, below: str = "") -> list[str]:
    return sorted(str(path.relative_to(cli.place)) for path in (cli.place / below).rglob("*") if path.is_file())


def grown(cluster: Cluster) -> Cluster:
    cluster.put(b"later", b"%d" % cluster.revision)
    return cluster


def test_a_proof_is_dated_and_stands_in_the_list(cli: RepositoryCli) -> None:
    cli.back_up(small_history())
    assert [each["last_proven"] for each in cli.json("recipient", "list", cli.place)] == [None, None]
    tried = cli.json("recipient", "test", cli.place, "-i", cli.kit, "--dry-run")
    assert (tried["recorded"], stored(cli, "proofs")) == (False, [])
    proven = cli.json("recipient", "test", cli.place, "-i", cli.kit)
    assert proven["recorded"]
    assert [(each["label"], each["opened"], each["epochs"]) for each in proven["recipients"]] == [("recovery", 1, 1)]
    listed = {each["label"]: each["last_proven"] for each in cli.json("recipient", "list", cli.place)}
    assert listed["operator"] is None
    assert listed["recovery"].endswith("Z")
    assert cli.run("recipient", "list", cli.place) == 0
    assert "LAST TESTED" in cli.out


def test_a_host_that_may_not_write_proves_with_the_root_key(cli: RepositoryCli) -> None:
    cli.back_up(small_history())
    elsewhere = ("recipient", "test", cli.place, "-i", cli.kit, "--state-dir", cli.directory / "elsewhere")
    assert not cli.json(*elsewhere)["recorded"]
    assert cli.json(*elsewhere, "--root-key", cli.kit)["recorded"]
    assert cli.json("recipient", "list", cli.place)[1]["last_proven"]


def test_an_epoch_that_does_not_open_is_named_and_proves_nothing(cli: RepositoryCli) -> None:
    """Unwrapping a slot is not enough: it can hold the key of another epoch."""
    cluster = small_history()
    cli.back_up(cluster)
    cli.json("recipient", "rotate", cli.place, "--root-key", cli.kit)
    cli.back_up(grown(cluster))
    (own,) = [each["id"] for each in cli.json("recipient", "list", cli.place) if each["label"] == "recovery"]
    slots = [name for name in stored(cli, "keys") if own in name]
    assert len(slots) == 2
    # One slot exchanged with that of another epoch: it opens, and what comes out opens nothing.
    (cli.place / slots[0]).write_bytes((cli.place / slots[1]).read_bytes())
    assert cli.run("recipient", "test", cli.place, "-i", cli.kit) == 7
    assert "CANNOT DECRYPT" in cli.out
    assert [each["last_proven"] for each in cli.json("recipient", "list", cli.place)] == [None, None]
    (cli.place / slots[0]).unlink()
    assert cli.run("recipient", "test", cli.place, "-i", cli.kit) == 7
    assert "does not contain a key file" in cli.out
    assert cli.run("recipient", "test", cli.place, "-i", cli.directory / "audit.key") == 7


def test_a_key_that_works_does_not_hide_a_file_that_opens_nothing(cli: RepositoryCli) -> None:
    cli.back_up(small_history())
    foreign, both = cli.directory / "audit.key", cli.directory / "both.key"
    assert cli.run("recipient", "test", cli.place, "-i", cli.key, "-i", foreign) == 7
    assert "audit.key cannot decrypt any backups" in cli.err
    both.write_text(f"{AUDIT.secret}\n{cli.key.read_text()}")
    assert cli.run("recipient", "test", cli.place, "-i", both, "-i", cli.kit) == 0


def test_a_rewrap_follows_the_recipients(cli: RepositoryCli) -> None:
    cli.back_up(small_history())
    keys = ("--root-key", cli.kit, "-i", cli.key)
    cli.json("recipient", "add", cli.place, "audit", AUDIT.public, *keys, "--only-new")
    assert cli.run("show", cli.place, "-i", cli.directory / "audit.key") == 0
    assert "encrypted" in cli.out
    before = stored(cli)
    planned = cli.json("recipient", "rewrap", cli.place, "-i", cli.key, "--dry-run")
    assert (len(planned["missing"]), planned["stale"], planned["changed"], stored(cli)) == (1, [], False, before)
    assert cli.run("recipient", "rewrap", cli.place, "-i", cli.key, "--dry-run") == 0
    assert "1 key file, for audit" in cli.out
    forget_daily_keys(cli.state)
    assert cli.run("recipient", "rewrap", cli.place) == 7
    assert cli.json("recipient", "rewrap", cli.place, "-i", cli.key)["added"] == 1
    remove_but_keep_slots(cli, "operator")
    kept = cli.json("recipient", "rewrap", cli.place, "-i", cli.directory / "audit.key", "--keep-old")
    assert (kept["stale"], kept["removed"]) == ([], 0)
    assert cli.json("recipient", "rewrap", cli.place, "-i", cli.directory / "audit.key")["removed"] == 1
    assert cli.run("verify", cli.place, "-i", cli.key) == 3
    assert cli.run("verify", cli.place, "--level", "rebuilt", "-i", cli.directory / "audit.key") == 0


def remove_but_keep_slots(cli: RepositoryCli, label: str) -> None:
    """Remove a recipient as release 0.10.0 did if a repository was named."""
    slots = {file: file.read_bytes() for file in Path(cli.place).glob("keys/*/*")}
    cli.json("recipient", "remove", cli.place, label, "--root-key", cli.kit)
    for file, content in slots.items():
        if not file.exists():
            file.write_bytes(content)


@pytest.mark.parametrize("was_removed_by_earlier_release", [False, True])
def test_a_recipient_that_is_removed_from_a_named_repository_loses_the_older_backups(
    cli: RepositoryCli, was_removed_by_earlier_release: bool
) -> None:
    add = ("recipient", "add", cli.place, "audit", AUDIT.public, "--root-key", cli.kit)
    verify = ("verify", cli.place, "--level", "rebuilt", "-i", cli.directory / "audit.key")
    cli.json(*add)
    cli.back_up(small_history())
    assert cli.run(*verify) == 0
    if was_removed_by_earlier_release:
        remove_but_keep_slots(cli, "audit")
    assert cli.json("recipient", "remove", cli.place, "audit", "--root-key", cli.kit)["slots_removed"] == 1
    assert cli.run("restore", cli.place, "--to", cli.directory / "a.db", "-i", cli.directory / "audit.key") == 7
    assert cli.run(*add, "--only-new") == 2
    cli.json(*add)
    assert cli.run(*verify) == 0, cli.out


def test_a_removal_that_leaves_a_locked_key_file_exits_with_status_3(cli: RepositoryCli) -> None:
    cli.json("recipient", "add", cli.place, "audit", AUDIT.public, "--root-key", cli.kit)
    cli.back_up(small_history())
    store = LocalStore(Path(cli.place))
    for slot in store.list("keys/"):
        store.lock(slot.name, datetime.now(UTC) + timedelta(hours=1))
    assert cli.run("recipient", "remove", cli.place, "audit", "--root-key", cli.kit, "--remove-slots") == 3


def test_a_rotation_begins_an_epoch_and_a_signing_key(cli: RepositoryCli) -> None:
    cluster = small_history()
    cli.back_up(cluster)
    cli.back_up(grown(cluster))
    assert len({name.split("/")[1] for name in stored(cli, "keys")}) == 1
    before = stored(cli)
    rotate = ("recipient", "rotate", cli.place, "--root-key", cli.kit)
    assert not cli.json(*rotate, "--writer-key", "--dry-run")["changed"]
    assert stored(cli) == before
    assert cli.run(*rotate[:-1], cli.key) == 7
    (directory,) = [path.parent for path in cli.state.glob("*/signing.key")]
    old = (directory / "signing.key").read_text()
    assert cli.json(*rotate, "--writer-key")["trust"] == 2
    assert (directory / "signing.key").read_text() != old
    assert not (directory / "signing.key.next").exists()
    cli.back_up(grown(cluster))
    assert len({name.split("/")[1] for name in stored(cli, "keys")}) == 2
    assert len(cli.json("list", cli.place)) == 3
    # Whoever kept the old key signs what nobody believes, and is told so.
    (directory / "signing.key").write_text(old)
    path = grown(cluster).file(cli.directory / "more.db")
    assert cli.run("backup", cli.place, "--from", path) == 7
    assert "revoked" in cli.err
    assert len(cli.json("list", cli.place)) == 3


def test_an_interrupted_rotation_is_finished_by_the_next_backup(cli: RepositoryCli) -> None:
    cluster = small_history()
    cli.back_up(cluster)
    (directory,) = [path.parent for path in cli.state.glob("*/signing.key")]
    old = (directory / "signing.key").read_text()
    cli.json("recipient", "rotate", cli.place, "--root-key", cli.kit, "--writer-key")
    (directory / "signing.key").rename(directory / "signing.key.next")
    (directory / "signing.key").write_text(old)
    cli.back_up(grown(cluster))
    assert (directory / "signing.key").read_text() != old


def test_a_writer_is_revoked_from_a_given_backup_on_and_admitted_again(cli: RepositoryCli) -> None:
    cluster = small_history()
    points = [cli.back_up(cluster)["id"]]
    points += [cli.back_up(grown(cluster))["id"] for _ in range(2)]
    revoke = ("revoke", cli.place, "host", "--from", points[1], "--root-key", cli.kit)
    label = cli.json("revoke", cli.place, socket.gethostname(), "--root-key", cli.kit, "--dry-run")
    assert (label["disbelieved"], label["changed"]) == ([], False)
    assert cli.run(*revoke) == 2  # nobody is called so
    revoke = ("revoke", cli.place, label["key"], *revoke[3:])
    assert cli.json(*revoke, "--dry-run")["disbelieved"] == points[1:]
    assert len(cli.json("list", cli.place)) == 3
    assert cli.json(*revoke)["disbelieved"] == points[1:]
    assert [each["id"] for each in cli.json("list", cli.place)] == points[:1]
    path = grown(cluster).file(cli.directory / "more.db")
    assert cli.run("backup", cli.place, "--from", path) == 7
    assert cli.run("check", cli.place) == 0
    cli.json("admit", cli.place, "--root-key", cli.kit, "--writer", "again")
    again = cli.back_up(grown(cluster))
    assert [each["id"] for each in cli.json("list", cli.place)] == [points[0], again["id"]]
    assert cli.run("verify", cli.place, "--all", "--level", "rebuilt", "-i", cli.key) == 0


def test_names_that_readers_would_reject_are_refused_before_anything_is_written(cli: RepositoryCli) -> None:
    cluster = small_history()
    cli.back_up(cluster)
    before, file = stored(cli), cluster.file(cli.directory / "again.db")
    for arguments in (
        ("backup", cli.place, "--from", file, "--cluster", "admin@prod"),
        ("import", file, cli.place, "--cluster", "a/b"),
        ("admit", cli.place, "--root-key", cli.kit, "--writer", "x" * 101, "--state-dir", cli.directory / "other"),
        ("recipient", "add", cli.place, "two\nlines", AUDIT.public, "--root-key", cli.kit, "-i", cli.key),
        ("init", cli.directory / "new", "--writer", "x" * 101, "--recovery-kit", cli.directory / "new.kit"),
    ):
        assert cli.run(*arguments) == 2, arguments
        assert "is not a valid" in cli.err
    assert stored(cli) == before
    assert not (cli.directory / "new.kit").exists()
    assert cli.run("list", cli.place) == 0


def test_a_host_that_only_backs_up_does_so_with_its_next_key_too(cli: RepositoryCli) -> None:
    other = {"BACKSTAY_STATE_DIR": str(cli.directory / "other")}
    host, vault = "h" * 95, "vault"
    for label, options, environment in ((host, (), other), (vault, ("--maintainer",), {})):
        assert cli.run("admit", cli.place, "--root-key", cli.kit, "--writer", label, *options, **environment) == 0
    assert cli.run("maintainers", cli.place, vault, "--root-key", cli.kit) == 0
    assert cli.run("recipient", "rotate", cli.place, "--root-key", cli.kit, "--writer-key", **other) == 0, cli.err
    assert [each["label"] for each in cli.json("maintainers", cli.place) if each["maintains"]] == [vault]


def test_the_result_is_printed_even_if_the_storage_cannot_record_it(cli: RepositoryCli) -> None:
    cli.back_up(small_history())
    for name in ("pins", "facts", "proofs"):
        (cli.place / name).write_text("no directory, so nothing can be put below it")
    restored = ("restore", cli.place, "--to", cli.directory / "restored.db", "-i", cli.key)
    assert cli.run(*restored) == 0, cli.err
    assert cli.run("verify", cli.place, "--level", "rebuilt", "-i", cli.key) == 3
    assert "rebuilt" in cli.out and "not stored" in cli.err
    assert cli.run("drill", cli.place, "-i", cli.key, PATH="") == 3
    assert "was restored and verified" in cli.out and "not stored" in cli.out
    assert cli.run("recipient", "test", cli.place, "-i", cli.key) == 0
    assert "decrypts" in cli.out and "was not stored" in cli.err


def test_a_root_key_that_cannot_be_read_is_not_called_an_identity(cli: RepositoryCli) -> None:
    assert cli.run("recipient", "remove", cli.place, "operator", "--root-key", "") == 2
    assert "--root-key was given an empty file name" in cli.err
    assert cli.run("recipient", "remove", cli.place, "operator", "--root-key", cli.directory / "absent") == 7
    assert "signing-key-invalid" in cli.err


def test_the_kit_alone_gives_a_new_reader_the_older_backups(cli: RepositoryCli) -> None:
    cli.back_up(small_history())
    forget_daily_keys(cli.state)
    added = cli.json("recipient", "add", cli.place, "audit", AUDIT.public, "--root-key", cli.kit)
    assert (added["epochs"], added["failed"]) == (1, 0)
    assert cli.run("verify", cli.place, "-i", cli.kit.with_name("audit.key")) == 0, cli.err


def test_the_removal_of_the_kits_recipient_says_that_its_root_key_still_works(cli: RepositoryCli) -> None:
    cli.json("recipient", "add", cli.place, "paper", AUDIT.public, "--offline", "--root-key", cli.kit)
    assert cli.run("recipient", "remove", cli.place, "recovery", "--root-key", cli.kit) == 0
    assert "the root key, which can still be used to add recipients and hosts" in " ".join(cli.err.split())


def test_the_kit_names_the_command_that_recovers(cli: RepositoryCli) -> None:
    assert f"sudo backstay recover --from {cli.place} --identity THIS-FILE" in cli.kit.read_text()
