"""`init`, `backup`, `list`, `show`, `verify`, `check`, `restore` from the command line: results, refusals, exit statuses."""

import subprocess
import sys
from pathlib import Path

import pytest

from backstay.blobs.wrappers.rate_limit import Rate
from backstay.crypto.key_slots import identity_of
from backstay.snapshot.opened import open_file
from tests.support.backups.sample_repository import CANARY, small_history
from tests.support.commands.repository_cli import RepositoryCli, forget_daily_keys
from tests.support.samples import golden


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    return RepositoryCli(tmp_path, capsys)


def elements(path: Path) -> list[tuple[bytes, bytes]]:
    with open_file(path) as store:
        return [(data[key:value], data[value:end]) for data, spans in store.pages() for _, key, value, end in spans]


def test_a_backup_is_stored_and_restored(cli: RepositoryCli) -> None:
    cli.found()
    cluster = small_history()
    first = cli.back_up(cluster, "--tag", "before-upgrade")
    cluster.put(b"new", CANARY)
    second = cli.back_up(cluster)
    assert (first["base"], second["base"]) == (True, False)
    assert first["tags"] == ["before-upgrade"]
    listed = cli.json("list", cli.place, "-i", cli.key)
    assert [each["id"] for each in listed] == [first["id"], second["id"]]
    for point, wanted in ((first["id"], None), ("latest", list(cluster.elements()))):
        target = cli.directory / f"{point}.db"
        report = cli.json("restore", cli.place, "--to", target, "--at", point, "-i", cli.kit)
        assert report["hash_kv"] == report["point"]["hash_kv"]
        assert target.stat().st_mode & 0o777 == 0o600
        if wanted is not None:
            assert elements(target) == wanted
    stored = [path for path in cli.place.rglob("*") if path.is_file()]
    assert stored
    assert not [path for path in stored if CANARY in path.read_bytes() or b"/registry" in path.read_bytes()]


def test_a_golden_snapshot_and_its_data_directory_come_back(cli: RepositoryCli) -> None:
    cli.found()
    (cli.directory / "snapshot.db").write_bytes(golden.snapshot("3.6.16"))
    made = cli.json("backup", cli.place, "--from", cli.directory / "snapshot.db")
    target = cli.directory / "data"
    report = cli.json("restore", cli.place, "--to", f"{target}/", "-i", cli.key)
    assert (target / "member" / "snap" / "db").is_file()
    assert report["data_directory"]["keys"] == made["keys"], "the record of the raised revision is not a key"
    assert not list(cli.directory.glob("*.restoring.db"))
    again = cli.json("backup", cli.place, "--from", target, "--cluster", "other")
    assert again["keys"] == made["keys"]


def test_without_an_identity_times_and_sizes_show_and_nothing_else(cli: RepositoryCli) -> None:
    cli.found()
    made = cli.back_up(small_history())
    forget_daily_keys(cli.state)
    (listed,) = cli.json("list", cli.place)
    assert listed["sealed"]
    assert "revision" not in listed
    assert cli.run("list", cli.place) == 0
    assert "encrypted" in cli.out
    assert str(made["revision"]) not in cli.out.split(made["id"])[1].split()[2:]
    assert cli.run("restore", cli.place, "--to", cli.directory / "out.db") == 7
    assert "--identity" in cli.err
    assert not (cli.directory / "out.db").exists()
    assert cli.run("verify", cli.place) == 3
    assert cli.run("verify", cli.place, "--level", "intact") == 0


def test_the_identity_comes_from_a_file_or_the_environment(cli: RepositoryCli) -> None:
    cli.found()
    cli.back_up(small_history())
    secret = cli.key.read_text().splitlines()[-1]
    for environment in ({"BACKSTAY_IDENTITY": secret}, {"BACKSTAY_IDENTITY": str(cli.kit)}):
        assert not cli.json("show", cli.place, **environment)["sealed"]
    (cli.directory / "wrong").write_text("no key")
    assert cli.run("show", cli.place, "-i", cli.directory / "wrong") == 7
    assert cli.run("show", cli.place, "-i", cli.directory / "absent") == 7


@pytest.mark.extended
@pytest.mark.slow
def test_a_passphrase_is_a_recipient(cli: RepositoryCli) -> None:
    words = {"BACKSTAY_PASSPHRASE": "correct horse battery staple"}
    made = cli.json("init", cli.place, "--passphrase", "--recovery-kit", cli.kit, **words)
    assert [each["label"] for each in made["recipients"]] == ["passphrase", "recovery"]
    cli.back_up(small_history())
    assert not cli.json("show", cli.place, **words)["sealed"]
    assert cli.json("show", cli.place, BACKSTAY_PASSPHRASE="wrong")["sealed"]
    for path in (*cli.place.rglob("*"), *cli.state.rglob("*")):
        assert not path.is_file() or b"correct horse" not in path.read_bytes()


def test_init_prints_the_recovery_kit_once_and_keeps_it_nowhere(cli: RepositoryCli) -> None:
    assert cli.run("init", cli.place, "--new-identity", cli.key) == 0
    assert "AGE-SECRET-KEY-1" in cli.out
    assert "BACKSTAY-SIGNING-KEY-" in cli.out
    secrets = [line for line in cli.out.splitlines() if line.startswith(("AGE-SECRET-KEY", "BACKSTAY-SIGNING"))]
    for path in (*cli.place.rglob("*"), *cli.state.rglob("*"), cli.key):
        if path.is_file():
            assert not [secret for secret in secrets if secret in path.read_text(errors="replace")]
    assert cli.key.stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize(
    ("options", "status", "word"),
    [
        ([], 2, "recipient"),
        (["--recipient", "age1wrong"], 2, "age1wrong"),
        (["--plaintext", "--new-identity", "key"], 2, "plaintext"),
    ],
)
def test_init_refuses_setups_that_could_lose_all_backups(
    cli: RepositoryCli, options: list[str], status: int, word: str
) -> None:
    assert cli.run("init", cli.place, *options) == status
    assert word in cli.err
    assert not list(cli.place.iterdir())


def test_init_changes_nothing_with_dry_run_or_where_something_is(cli: RepositoryCli) -> None:
    assert cli.run("init", cli.place, "--new-identity", cli.key, "--dry-run") == 0
    assert not list(cli.place.iterdir())
    assert not cli.key.exists()
    cli.found()
    before = sorted(path.read_bytes() for path in cli.place.rglob("*") if path.is_file())
    assert cli.run("init", cli.place, "--new-identity", cli.directory / "other.key") == 9
    assert before == sorted(path.read_bytes() for path in cli.place.rglob("*") if path.is_file())


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("options", [("--new-identity", "absent/key"), ("--recovery-kit", "absent/kit")])
def test_init_creates_no_repository_if_its_keys_cannot_be_saved(cli: RepositoryCli, options: tuple[str, str]) -> None:
    """Otherwise backups would succeed into a repository that nobody can decrypt."""
    option, path = options
    assert cli.run("init", cli.place, "--passphrase", option, cli.directory / path, BACKSTAY_PASSPHRASE="some") != 0
    assert not [path for path in cli.place.rglob("*") if path.name == "backstay.json"]
    assert cli.run("backup", cli.place, "--from", small_history().file(cli.directory / "a.db")) == 10


def test_init_is_refused_if_the_recovery_kit_would_be_unreadable(cli: RepositoryCli) -> None:
    command = [sys.executable, "-m", "backstay", "init", cli.place, "--new-identity", cli.key]
    with Path("/dev/full").open("w") as full:
        done = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, env={"BACKSTAY_STATE_DIR": str(cli.state)})
    assert done.returncode != 0
    assert b"wrote private keys to `" + bytes(cli.key) + b"` before the error" in done.stderr
    assert not (cli.place / "backstay.json").exists()


def test_a_plaintext_repository_says_so_everywhere(cli: RepositoryCli) -> None:
    assert cli.run("init", cli.place, "--plaintext") == 0
    assert "NOT encrypted" in cli.err
    path = small_history().file(cli.directory / "a.db")
    out = cli.directory / "out.db"
    for command in (["backup", "--from", path], ["list"], ["show"], ["verify"], ["check"], ["restore", "--to", out]):
        assert cli.run(command[0], cli.place, *command[1:]) == 0
        assert "NOT encrypted" in cli.err


def test_no_repository_and_no_backup_have_statuses_of_their_own(cli: RepositoryCli) -> None:
    assert cli.run("list", cli.place) == 10
    assert cli.run("list", cli.directory / "absent") == 8
    cli.found()
    assert cli.run("list", cli.place) == 0
    assert "No backups yet" in cli.out
    assert cli.run("restore", cli.place, "--to", cli.directory / "out.db", "-i", cli.key) == 5


def test_a_damaged_source_is_not_backed_up(cli: RepositoryCli) -> None:
    cli.found()
    cluster = small_history()
    path = cluster.file(cli.directory / "a.db")
    data = bytearray(path.read_bytes())
    at = data.index(CANARY) - 3
    data[at - 6 : at] = b"\xff" * 6
    path.write_bytes(data)
    assert cli.run("backup", cli.place, "--from", path) == 4
    assert cli.json("list", cli.place) == []


def test_backup_with_dry_run_stores_nothing(cli: RepositoryCli) -> None:
    cli.found()
    cluster = small_history()
    plan = cli.back_up(cluster, "--dry-run")
    assert plan["base_reason"]
    cli.back_up(cluster)
    cluster.put(b"x", b"y")
    before = {path for path in cli.place.rglob("*")}
    plan = cli.back_up(cluster, "--dry-run")
    assert (plan["base_reason"], plan["new_revisions"]) == ("", 1)
    assert before == {path for path in cli.place.rglob("*")}


def test_restore_refuses_an_existing_target_and_a_point_that_is_not_held(cli: RepositoryCli) -> None:
    cli.found()
    made = cli.back_up(small_history())
    target = cli.directory / "there"
    target.write_text("mine")
    assert cli.run("restore", cli.place, "--to", target, "-i", cli.key) != 0
    assert target.read_text() == "mine"
    target.unlink()
    assert cli.run("restore", cli.place, "--to", target, "--at", made["revision"] + 1, "-i", cli.key) == 5
    assert f"at revision {made['revision']}" in cli.err
    plan = cli.json("restore", cli.place, "--to", target, "-i", cli.key, "--dry-run")
    assert plan["written_bytes"] == made["file"]["size"]
    assert not target.exists()


def test_verify_and_check_name_what_is_damaged(cli: RepositoryCli) -> None:
    cli.found()
    cluster = small_history()
    made = cli.back_up(cluster)
    cluster.put(b"x", b"y")
    cli.back_up(cluster)
    verified = cli.json("verify", cli.place, "--all", "--level", "rebuilt", "-i", cli.key)
    assert [each["reached"] for each in verified["points"]] == ["rebuilt", "rebuilt"]
    assert cli.run("check", cli.place, "--read-data") == 0
    run_path = cli.place / made["runs"][0]["name"]
    data = run_path.read_bytes()
    run_path.write_bytes(data[:-1])
    assert cli.run("check", cli.place) == 4
    assert made["runs"][0]["name"] in cli.out
    run_path.write_bytes(data[:200] + bytes((data[200] ^ 1,)) + data[201:])
    assert cli.run("check", cli.place) == 0
    assert cli.run("check", cli.place, "--read-data") == 4
    assert cli.run("verify", cli.place, "--all", "-i", cli.key) == 4
    assert "run-changed" in cli.out
    assert cli.run("restore", cli.place, "--to", cli.directory / "out", "-i", cli.key) == 4
    assert not list(cli.directory.glob("out*"))


def test_a_broken_chain_is_tampering(cli: RepositoryCli) -> None:
    cli.found()
    cluster = small_history()
    first = cli.back_up(cluster)
    cli.back_up(cluster)
    (cli.place / "manifests" / first["lineage"] / f"{1:016d}").unlink()
    assert cli.run("check", cli.place) == 6
    assert cli.run("list", cli.place) == 6
    assert cli.run("restore", cli.place, "--to", cli.directory / "out", "-i", cli.key) == 6


def test_a_junk_object_does_not_block_a_backup_that_is_selected_by_name(cli: RepositoryCli) -> None:
    cli.found()
    first = cli.back_up(small_history())
    (cli.place / "manifests" / first["lineage"] / f"{2:016d}").write_text("planted\n")
    words = ("restore", cli.place, "-i", cli.key, "--to")
    assert cli.run(*words, cli.directory / "latest.db") == 4
    assert not (cli.directory / "latest.db").exists()
    assert cli.run(*words, cli.directory / "named.db", "--at", first["id"]) == 0
    assert "the repository is corrupt" in cli.err
    assert (cli.directory / "named.db").exists()


def test_a_repository_of_yesterday_is_a_rollback(cli: RepositoryCli) -> None:
    cli.found()
    cluster = small_history()
    cli.back_up(cluster)
    second = cli.back_up(cluster)
    head = cli.place / "manifests" / second["lineage"] / f"{2:016d}"
    head.unlink()
    for command in (["list"], ["check"], ["backup", "--from", cluster.file(cli.directory / "again.db")]):
        assert cli.run(command[0], cli.place, *command[1:]) == 6
        assert "` was deleted after this host read it" in cli.err


def test_a_host_without_its_key_may_not_back_up(cli: RepositoryCli) -> None:
    cli.found()
    path = small_history().file(cli.directory / "a.db")
    other = {"BACKSTAY_STATE_DIR": str(cli.directory / "other")}
    assert cli.run("backup", cli.place, "--from", path, **other) == 7
    assert "does not have a signing key" in cli.err


def test_a_verification_is_a_dated_fact_and_the_longest_unverified_comes_first(cli: RepositoryCli) -> None:
    cli.found()
    cluster = small_history()
    first = cli.back_up(cluster)
    cluster.put(b"x", b"y")
    second = cli.back_up(cluster)
    assert [each["verified"] for each in cli.json("list", cli.place)] == [None, None]
    cli.json("verify", cli.place, "-i", cli.key, "--at", second["id"])
    cli.json("verify", cli.place, "-i", cli.key, "--at", second["id"], "--level", "intact")
    known = {each["id"]: each["verified"] for each in cli.json("list", cli.place)}
    assert known[first["id"]] is None
    assert known[second["id"]]["level"] == "coherent"
    assert known[second["id"]]["engine"].startswith("backstay ")
    assert known[second["id"]]["by"]
    verified = cli.json("verify", cli.place, "--all", "-i", cli.key)
    assert [each["id"] for each in verified["points"]] == [first["id"], second["id"]]
    assert cli.run("show", cli.place) == 0
    assert "coherent 20" in cli.out
    parts = [cli.json("verify", cli.place, "--all", "--level", "intact", "--subset", f"{n}/2") for n in (1, 2)]
    assert sorted(each["id"] for part in parts for each in part["points"]) == sorted(known)
    assert cli.run("verify", cli.place, "--subset", "3/2", "--all") == 2


def test_a_record_from_an_untrusted_writer_is_ignored(cli: RepositoryCli) -> None:
    cli.found()
    cli.back_up(small_history())
    cli.json("verify", cli.place, "-i", cli.key)
    (fact,) = [path for path in (cli.place / "facts").rglob("*") if path.is_file()]
    fact.write_bytes(fact.read_bytes().replace(b"coherent", b"drilled!"))
    assert [each["verified"] for each in cli.json("list", cli.place)] == [None]
    before = len(list((cli.place / "facts").rglob("*")))
    cli.json("verify", cli.place, "-i", cli.key, "--record=false")
    cli.json("verify", cli.place, "-i", cli.key, "--state-dir", cli.directory / "elsewhere")
    assert len(list((cli.place / "facts").rglob("*"))) == before


def test_a_drill_without_an_identity_says_nothing_about_the_backup(cli: RepositoryCli) -> None:
    cli.found()
    cli.back_up(small_history())
    forget_daily_keys(cli.state)
    assert cli.run("drill", cli.place) == 7
    assert "none of the given private keys can decrypt this backup" in cli.err
    assert not (cli.place / "facts").exists()


def test_a_drill_takes_no_older_backup_for_the_newest_if_a_manifest_is_damaged(cli: RepositoryCli) -> None:
    cli.found()
    first = cli.back_up(small_history())
    (cli.place / "manifests" / first["lineage"] / f"{2:016d}").write_text("damaged\n")
    drill = ("drill", cli.place, "-i", cli.key, "--state-dir", cli.directory / "other-host")
    assert cli.run(*drill) == 4
    assert "object-damaged" in cli.err
    assert cli.run(*drill, "--at", first["id"]) == 3
    assert "was restored and verified, but etcd was not started" in " ".join(cli.out.split())


def test_a_file_for_a_repository_and_a_repository_for_a_file_lead_to_the_right_command(cli: RepositoryCli) -> None:
    cli.found()
    snapshot = small_history().file(cli.directory / "backup.db")
    assert cli.run("restore", snapshot, "--to", cli.directory / "restored/") == 4, "it is read as a snapshot"
    assert cli.run("list", snapshot) == 8
    assert "backstay snapshot restore" in cli.err
    assert cli.run("snapshot", "verify", cli.place) == 2
    assert f"backstay restore {cli.place} --to FILE" in cli.err


def test_recipients_are_listed_tested_added_and_removed(cli: RepositoryCli) -> None:
    cli.found()
    cli.back_up(small_history())
    other = identity_of(b"\6" * 32)
    (cli.directory / "audit.key").write_text(other.secret)
    assert [each["label"] for each in cli.json("recipient", "list", cli.place)] == ["operator", "recovery"]
    assert cli.run("recipient", "test", cli.place, "-i", cli.kit) == 0
    assert cli.run("recipient", "test", cli.place, "-i", cli.directory / "audit.key") == 7
    add = ("recipient", "add", cli.place, "audit", other.public, "--root-key", cli.kit, "-i", cli.key)
    assert not cli.json(*add, "--dry-run")["changed"]
    assert cli.json(*add)["epochs"] == 1
    assert cli.run(*add) == 2
    proven = cli.json("recipient", "test", cli.place, "-i", cli.directory / "audit.key")
    assert [(each["label"], each["opened"], each["epochs"]) for each in proven["recipients"]] == [("audit", 1, 1)]
    remove = ("recipient", "remove", cli.place, "operator", "--root-key", cli.kit)
    assert cli.run(*remove[:-1], cli.key) == 7
    assert cli.json(*remove)["slots_removed"] == 1
    assert cli.run("recipient", "test", cli.place, "-i", cli.key) == 7
    assert cli.run("recipient", "remove", cli.place, "recovery", "--root-key", cli.kit) == 2
    assert cli.run("verify", cli.place, "--level", "rebuilt", "-i", cli.kit) == 0
    cluster = small_history()
    cluster.put(b"later", b"1")
    cli.back_up(cluster)
    assert cli.run("verify", cli.place, "--all", "-i", cli.directory / "audit.key") == 0


def test_another_host_is_admitted_by_the_root_key_and_by_nothing_else(cli: RepositoryCli) -> None:
    cli.found()
    cluster = small_history()
    cli.back_up(cluster)
    second = {"BACKSTAY_STATE_DIR": str(cli.directory / "second")}
    path = cluster.file(cli.directory / "second.db")
    assert cli.run("backup", cli.place, "--from", path, **second) == 7
    assert cli.run("admit", cli.place, "--root-key", cli.key, "--writer", "second", **second) == 7
    assert not cli.json("admit", cli.place, "--root-key", cli.kit, "--dry-run", "--writer", "second", **second)["key"]
    admitted = cli.json("admit", cli.place, "--root-key", cli.kit, "--writer", "second", **second)
    assert admitted["changed"]
    assert cli.run("admit", cli.place, "--root-key", cli.kit, "--writer", "third", **second) != 0
    assert cli.json("backup", cli.place, "--from", path, **second)["base"]
    assert "today's key" in cli.back_up(cluster)["base_reason"]  # a change of the trusted hosts begins a new key
    assert not cli.back_up(cluster)["base"]
    assert cli.run("verify", cli.place, "--all", "--level", "rebuilt", "-i", cli.key) == 0
    root = cli.kit.read_text().splitlines()[-1].encode()
    assert not [
        path for path in cli.directory.rglob("*") if path.is_file() and path != cli.kit and root in path.read_bytes()
    ]


def test_a_world_readable_identity_gets_a_warning(cli: RepositoryCli) -> None:
    cli.found()
    assert cli.run("list", cli.place, "-i", cli.key) == 0
    assert "readable by all users" not in cli.err
    cli.key.chmod(0o644)
    assert cli.run("list", cli.place, "-i", cli.key) == 0
    assert f"`{cli.key}` is readable by all users on this host; set the file permissions to 0600" in cli.err


@pytest.mark.parametrize("said", ["flags", "configuration"])
def test_every_byte_to_and_from_a_storage_passes_its_limit(
    cli: RepositoryCli, said: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    spent: dict[Rate, int] = {}
    monkeypatch.setattr(Rate, "spend", lambda rate, size: spent.update({rate: spent.get(rate, 0) + size}))
    cli.found()
    before = {path for path in cli.place.rglob("*") if path.is_file()}
    configuration = cli.directory / "backstay.toml"
    configuration.write_text(
        f'limit_upload = 1024\nlimit_download = 2048\n[repositories.near]\nlocation = "{cli.place.as_uri()}"\n'
    )
    flags = ("--limit-upload", 1024, "--limit-download", 2048)
    repository = (cli.place, *flags) if said == "flags" else ("near", "--config", configuration)
    assert spent == {}, "nothing is limited unless it is asked for"
    cli.json("backup", *repository, "--from", small_history().file(cli.directory / "s.db"))
    written = sum(path.stat().st_size for path in cli.place.rglob("*") if path.is_file() and path not in before)
    sent, read = (spent[rate] for rate in sorted(spent, key=lambda rate: rate.bytes_of_a_second))
    assert sent == written
    assert read > 0, "the description and whom the repository trusts"
