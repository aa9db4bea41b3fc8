"""`backup`, `list`, `tag`, `hold` and `delete` without a repository: in `near` (format 2), `far` (format 1) and plain `files`."""

import io
import json
import re
import shlex
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from itertools import repeat
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.blobs.local import LocalStore
from backstay.crypto.key_slots import identity_of
from backstay.testing import Etcd
from tests.support.backups.format_1 import creating_format_1
from tests.support.backups.stored_values import files_with
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts

pytestmark = pytest.mark.slow

PLACES = ["near", "far", "files"]
SECRET = b"the leaked password"


class Site:
    """A host with nightly backups of three days, whose keys are moved away. It is ten in the morning."""

    def __init__(self, hosts: TimerHosts, etcd: Etcd) -> None:
        self.hosts, self.etcd, self.root = hosts, etcd, hosts.root
        self.delays: Iterator[int] = repeat(5)
        """By how many seconds each nightly run starts late."""
        self._wait_until(hour=10)
        for number in range(10):
            self.put(b"/shop/%d" % number, b"value")
        self.type(f"config init --endpoints {etcd.endpoint} --to near --schedule 02:00 --timezone UTC --keep-daily 3")
        with creating_format_1():
            self.type("config add --to far")
        (self.root / "files").mkdir()
        recipient = re.findall(r"age1\w+", (self.root / "operator.key").read_text())[0]
        text = re.sub(r"(?m)^state_dir.*", "", hosts.config.read_text()).replace('"far"]', '"far", "files"]')
        plain = f'[repositories.files]\nlocation = "{self.root}/files"\nform = "plain"\nrecipients = ["{recipient}"]\n'
        hosts.config.write_text(f'alert = "{hosts.hook}"\n{text}\n{plain}')
        hosts.configure("watch = false")
        hosts.key.parent.mkdir()
        for file in [self.root / "operator.key", *self.root.glob("recovery-*")]:
            file.rename(hosts.key.parent / file.name)

    def type(self, line: str, status: int = 0, host: str = "cp1") -> str:
        said = self.hosts.type(*shlex.split(line), host=host)
        assert said.status == status, said.out + said.err
        return said.out + said.err

    def json(self, line: str, status: int = 0, host: str = "cp1") -> Any:
        said = self.hosts.type(*shlex.split(line), "-o", "json", host=host)
        assert said.status == status, said.out + said.err
        return json.loads(said.out)

    def paste(self, text: str, command: str, more: str = "", host: str = "cp1") -> str:
        line = re.findall(rf"backstay ({command}[^`\n]*)", text)[0]
        return self.type(f"{line} {more}", host=host)

    def put(self, key: bytes, value: bytes) -> None:
        """Write a value, and compact the earlier ones."""
        with self.etcd.client() as client:
            client.kv.compact(client.kv.put(key, value).header.revision, physical=True)

    def nights(self, count: int = 1, status: int = 0, host: str = "cp1") -> str:
        """Returns the id of the last backup in `near`."""
        for _ in range(count):
            self._wait_until(hour=2)
            self.hosts.wait(seconds=next(self.delays))
            self.put(b"/time", str(self.hosts.now()).encode())
            made = self.json("run --once", status, host)["copies"][0]["point"]
            self._wait_until(hour=10)
        return str(made)

    def _wait_until(self, hour: int) -> None:
        now = self.hosts.now()
        self.hosts.wait(seconds=(now.replace(hour=hour, minute=0, second=0) - now).total_seconds() % 86400)

    def copies(self, name: str) -> dict[str, str]:
        (backup,) = (one for one in self.json("list") if one["id"] == name)
        return {copy["name"]: copy["id"] for copy in backup["copies"]}

    def hashes(self) -> dict[str, int]:
        """The HashKV of every backup in every place, from a restore."""
        found = {}
        file = self.root / "restored.db"
        for place in PLACES:
            for name in (one["id"] for one in self.json(f"list {place}")):
                source = f"files/{name}" if place == "files" else file
                if place != "files":
                    self.type(f"restore {name} --to {file} -i {self.hosts.key}")
                found[name] = self.json(f"hashkv {source} -i {self.hosts.key}")["hash"]
                file.unlink(missing_ok=True)
        return found

    def with_secret(self) -> set[str]:
        """The places in whose files a search finds the secret."""
        found = {name for name in PLACES[:2] if files_with(SECRET, LocalStore(self.root / name), self.hosts.key)}
        for file in (self.root / "files").glob("*.db.zst.age"):
            if SECRET.decode() in self.hosts.type("get", file, "/secret", "-i", self.hosts.key).out:
                found.add("files")
        return found

    def leak(self) -> str:
        """Returns the id of the one backup with the secret."""
        self.put(b"/secret", SECRET)
        leaked = self.nights()
        self.put(b"/secret", b"another one")
        return leaked

    @contextmanager
    def without(self, place: str) -> Iterator[None]:
        (self.root / place).rename(self.root / "away")
        yield
        (self.root / "away").rename(self.root / place)

    def keep_daily(self, days: int) -> None:
        self.hosts.config.write_text(self.hosts.config.read_text().replace("keep_daily = 3", f"keep_daily = {days}"))


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    with Etcd(in_process=True) as etcd, timer_hosts(tmp_path / "host") as hosts:
        yield Site(hosts, etcd)


def test_a_held_backup_reaches_every_copy_outlives_the_rules_and_expires_after_its_hold(site: Site) -> None:
    site.nights()
    assert "near, far and files" in site.type("backup --dry-run")
    said = site.type("backup --tag before-upgrade --hold")
    assert re.fullmatch(
        r"Saved to near, far and files: 11 keys, .* of new data, tag before-upgrade.\nHold reason: .*\n", said
    )
    site.nights(6)
    (held,) = (one for one in site.json("list") if one["tags"] == ["before-upgrade"])
    assert list(site.copies(held["id"])) == PLACES
    assert [one["repositories"] for one in site.json("hold list")] == [PLACES]
    assert "is protected by a hold: before-upgrade" in site.type("delete before-upgrade --yes", 9)
    file = site.copies(held["id"])["files"]

    assert site.json("hold remove before-upgrade --reason done")["repositories"] == PLACES
    site.nights()
    assert "before-upgrade" not in site.type("list")
    assert not list((site.root / "files").glob(f"{file}*"))
    assert not site.hosts.alerts


@pytest.mark.extended
def test_a_loss_after_a_held_backup_is_reported_in_every_copy_and_stops_its_deletion(site: Site) -> None:
    held = site.json("backup --hold --reason upgrade")["id"]
    site.etcd.stop()
    shutil.rmtree(site.etcd.data_dir)
    site.etcd.start()
    site.type("backup", 3)
    site.type("backup")  # as released, an earlier break is no warning of this backup
    site.type(f"hold remove {held} --reason done")
    assert [one["repositories"] for one in site.json("hold list")] == [PLACES]
    refusal = site.type(f"delete {held} --yes", 9)
    assert "the last backup before a data loss" in refusal
    site.paste(refusal, "hold remove")
    site.type(f"delete {held} --yes")


def test_a_copy_that_is_away_is_named_and_the_printed_commands_make_up_for_it(site: Site) -> None:
    first = site.nights()
    with site.without("far"):
        assert site.json("backup", 3)["failed"] == ["far"]
        tagged = site.type(f"tag {first} good", 3)
        held = site.type(f"hold add {first} --reason 'an audit'", 3)
        assert "far is not listed" in site.type("list")
    site.paste(tagged, "tag")
    site.paste(held, "hold add")
    assert site.json("list far")[0]["tags"] == ["good"]
    assert [one["repositories"] for one in site.json("hold list")] == [PLACES]
    listed = site.type("list")
    assert re.findall(r"near,\S+", listed) == ["near,far,files", "near,files"]
    assert re.search(r"2 backups of cluster etcd .*\s+Storage used: .*B in near, .*B in far, .*B in files", listed)
    with site.without("near"):
        assert "far,files" in site.type("list", 8)
    site.type("backup")
    site.type("status")


def test_plain_files_on_a_share_that_is_not_mounted_count_as_away(site: Site) -> None:
    assert "not listed" not in site.type("list"), "a new folder is empty too"
    first = site.nights()
    site.nights()
    site.type(f"delete {first} --yes")
    with site.without("files"):
        (site.root / "files").mkdir()
        assert site.json(f"delete {first} --yes", 3)["failed"] == ["files"]
        assert "files was not updated with the hold" in site.type("hold add --reason audit", 3)
        said = site.type(f"retention undelete {first}", 3)
    site.paste(said, "retention undelete")
    assert list(site.copies(first)) == PLACES


def test_a_repeated_hold_warns_until_the_storage_has_locked_it(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise errors.StorageDenied("this key may not lock")

    site.nights()
    config = site.hosts.config
    config.write_text(config.read_text().replace("[repositories.far]", "[repositories.far]\nlock = true"))
    with monkeypatch.context() as patch:
        patch.setattr(LocalStore, "lock", refuse)
        site.type("hold add --reason audit", 3)
        assert "may not lock" in site.type("hold add --reason audit", 3)
    site.type("hold add --reason audit")
    (hold,) = site.json("hold list far")
    assert LocalStore(site.root / "far").locked_until(f"holds/{hold['id']}")


def test_the_list_keeps_the_json_of_the_first_repository_and_counts_every_byte(site: Site) -> None:
    site.nights()
    only_far = site.json("backup far")["id"]
    assert only_far in site.type("list")
    (listed,) = site.json("list")
    (named,) = site.json("list near")
    assert {**listed, "copies": None} == {**named, "copies": None}
    for copy in listed["copies"]:
        files = (file for file in (site.root / copy["name"]).rglob("*") if file.is_file())
        assert copy["total_bytes"] == sum(file.stat().st_size for file in files)


@pytest.mark.extended
def test_a_deleted_backup_leaves_every_copy_after_a_day_and_all_others_restore(site: Site) -> None:
    site.keep_daily(30)
    site.nights()
    leaked = site.leak()
    site.nights()
    before, copies = site.hashes(), site.copies(leaked)
    plan = site.json(f"delete {copies['far']} --dry-run")
    assert {one["in"] for copy in plan["copies"] for one in copy["remains"]} == {"earlier-backups", "later-backups"}

    site.paste(site.type(f"delete {leaked} --yes"), "retention undelete")
    site.nights(2)
    assert site.copies(leaked) == copies

    site.type(f"delete {leaked} --yes")
    assert "near,far,files" in site.type("list --expired")
    site.nights()
    site.type("run --once")
    site.type("status")
    assert site.with_secret() == set(PLACES), "less than a day has passed"
    site.nights()
    assert not site.with_secret()
    assert dict(before.items() - site.hashes().items()).keys() == set(copies.values())
    assert not list((site.root / "files").glob(f"{copies['files']}*"))
    assert "has already been deleted" in site.type(f"delete {leaked} --yes", 5)
    site.type("run --once")
    site.type("status")
    assert not site.hosts.alerts


@pytest.mark.extended
def test_the_files_of_a_full_backup_stay_for_those_that_build_on_it_until_the_day_that_was_named(site: Site) -> None:
    leaked = site.leak()
    site.paste(site.type(f"delete {leaked} --yes", 9), "backup")
    later = site.json("list")[-1]["id"]
    before, copies = site.hashes(), site.copies(leaked)
    told = site.json(f"delete {leaked} --yes")["copies"]
    shared = {copy["name"]: one for copy in told for one in copy["remains"] if one["in"] == "shared-files"}
    assert {name: one["backups"] for name, one in shared.items()} == {
        "near": [later],
        "far": [site.copies(later)["far"]],
    }

    site.nights(2)
    assert dict(before.items() - site.hashes().items()).keys() == set(copies.values())
    end = datetime.fromisoformat(shared["near"]["until"])
    while site.hosts.now() < end:
        # A second decides whether the mark, and then the sweep, come a night earlier than the latest one.
        assert site.with_secret() == {"near", "far"} or end - site.hosts.now() < timedelta(days=2)
        site.nights()
    assert not site.with_secret()


@pytest.mark.extended
def test_the_archive_has_the_value_of_a_deleted_backup_until_the_day_that_was_named(site: Site) -> None:
    """Each run starts a little earlier than the last. So it just misses each whole day that a rule waits for."""
    site.delays = iter(range(600, 0, -30))
    site.nights()
    with site.etcd.client() as client:
        client.kv.put(b"/secret", SECRET)
    site.type("run --once")
    leaked = site.nights()
    site.put(b"/secret", b"another one")
    site.nights()
    near = site.json(f"delete {leaked} --yes")["copies"][0]
    (archive,) = (one for one in near["remains"] if one["in"] == "archive")
    site.nights(2)
    assert site.with_secret() == {"near", "far"}
    while site.hosts.now() < datetime.fromisoformat(archive["until"]):
        site.nights()
    assert not site.with_secret()


@pytest.mark.extended
def test_the_printed_commands_free_the_shared_files_too(site: Site) -> None:
    site.keep_daily(30)
    leaked = site.leak()
    site.type("backup")
    said = site.type(f"delete {leaked} --yes")
    assert re.search(
        "In near and far: ALL of this backup's data remains stored .*?, because 1 later backup needs the same", said
    )
    site.paste(said, "backup")
    assert "ALL of this backup's data" not in site.paste(said, "delete", "--yes")
    site.nights(2)
    assert not site.with_secret()
    assert not site.hosts.alerts


@pytest.mark.extended
def test_a_deletion_is_completed_in_a_copy_that_was_away_until_after_the_sweep(site: Site) -> None:
    site.keep_daily(30)
    leaked = site.leak()
    site.nights()
    before, copies = site.hashes(), site.copies(leaked)
    with site.without("far"):
        said = site.type(f"delete {leaked} --yes", 3)
    site.nights(2)
    assert site.with_secret() == {"far"}
    assert "from far." in site.paste(said, "delete", "--yes")
    site.nights(2)
    assert not site.with_secret()
    assert dict(before.items() - site.hashes().items()).keys() == set(copies.values())


@pytest.mark.extended
def test_a_thief_with_the_keys_of_a_host_deletes_nothing_and_is_reported(site: Site) -> None:
    site.keep_daily(30)
    leaked = site.leak()
    site.nights()
    site.paste(site.type(f"delete {leaked} --yes"), "retention undelete")  # this must not confirm a later mark
    shutil.copytree(site.root / "cp1", site.root / "thief")
    site.type(f"delete {leaked} --yes", host="thief")
    site.nights(3, status=3)
    site.type("retention sweep near")
    assert site.with_secret() == set(PLACES)
    assert "marked" in site.hosts.alerts[0]["text"]
    site.type("retention undelete --all")
    assert list(site.copies(leaked)) == PLACES


def test_an_agent_cannot_instruct_the_maintainer_on_its_host(site: Site) -> None:
    site.keep_daily(30)
    site.hosts.config.write_text(site.hosts.config.read_text().replace("maintain = true", ""))
    leaked = site.leak()
    site.nights()
    said = site.type(f"delete near {leaked} --yes")
    site.hosts.wait(hours=25)
    with site.without("cp1/maintainer"):  # which an agent's unit cannot reach
        site.type(f"run --once -i {site.hosts.key}")
        assert site.with_secret() == set(PLACES)
    site.paste(said, "retention sweep")
    assert site.with_secret() == {"far", "files"}


@pytest.mark.extended
def test_another_host_is_quiet_after_the_printed_confirmation(site: Site) -> None:
    site.keep_daily(30)
    for place in PLACES[:2]:
        site.type(f"admit {place} --writer cp2 --root-key safe/recovery-{place}.txt", host="cp2")
    leaked = site.leak()
    site.nights(host="cp2")
    said = site.type(f"delete {leaked} --yes")
    assert "ssh cp2 sudo backstay delete" in said
    assert "points-disputed" in site.type("status -o json", 3, host="cp2")
    site.paste(said, "delete", host="cp2")
    for host in ("cp2", "cp2", "cp1"):
        site.hosts.wait(days=1)
        site.type("run --now", host=host)
    assert not site.with_secret()


@pytest.mark.extended
def test_a_lock_or_a_damaged_successor_in_one_copy_stops_the_deletion_in_all(site: Site) -> None:
    first, second = site.nights(), site.nights()
    base = site.json("list far")[-1]["runs"][0]["name"]
    for file in (site.root / "far" / base, site.root / "files" / site.copies(second)["files"]):
        good = file.read_bytes()
        file.write_bytes(good[:-1] + bytes([good[-1] ^ 1]))
        assert "is the last good backup" in site.type(f"delete {first} --yes", 9)
        file.write_bytes(good)
    assert "is the last good backup" in site.type(f"delete {first} {second} --yes", 9)
    LocalStore(site.root / "far").lock(
        site.json("list far")[0]["runs"][0]["name"], datetime.now(UTC) + timedelta(days=9)
    )
    said = site.type(f"delete {first} --yes", 9)
    assert (
        "is locked in the storage backend" in said
        and f"`backstay delete near {first} && backstay delete files etcd-" in said
    )
    assert "No backups are marked" in site.type("list --expired")


def test_a_backup_stays_if_its_successor_is_found_damaged_during_the_day_of_grace(site: Site) -> None:
    leaked = site.leak()
    site.nights()
    site.type(f"delete near {leaked} --yes")
    (site.root / "near" / site.json("list")[-1]["runs"][0]["name"]).write_bytes(b"damaged")
    site.type("verify", 4)
    site.hosts.wait(hours=25)
    assert not site.json("retention sweep near")["points"]


@pytest.mark.extended
def test_an_unclear_word_or_a_missing_answer_deletes_nothing(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    first = site.nights()
    site.type("backup")
    site.nights()
    assert "matches 2 backups" in site.type("delete yesterday --yes", 5)
    assert "no backup matches" in site.type("delete 20h --yes", 5), "--at would take the backup before that moment"
    assert "`backstay del KEY`" in site.type("delete color --yes", 2)
    assert "`backstay del KEY`" in site.type("delete /shop/1 --yes", 2)
    assert "Is a shell variable unset?" in site.type(f"delete '' {first} --yes", 2)
    site.type(f"delete naer {first} --yes", 2)
    monkeypatch.setattr("sys.stdin", io.StringIO())
    assert "add --yes" in site.type(f"delete {first}", 130)
    assert "No backups are marked" in site.type("list --expired")


@pytest.mark.extended
def test_a_script_that_leaves_no_backup_to_the_timer_does_not_end_retention(site: Site) -> None:
    site.nights()
    for _ in range(9):
        site.hosts.wait(days=1)
        site.type("backup")
    assert len(site.json("list")) <= 6


@pytest.mark.extended
def test_a_short_id_names_a_backup_and_a_hold_names_the_copy_that_is_marked(site: Site) -> None:
    first = site.nights()
    site.nights(2)
    series, _, number = first.partition("-")
    site.type(f"delete far {site.copies(first)['far']} --yes")
    assert first in site.type(f"delete {series[:8]}-{number} --dry-run -o json")
    assert "the hold was not added to the backup in far" in site.type(f"hold add {first} --reason audit", 3)


def test_the_removal_of_a_reader_names_the_repositories_that_still_have_it(site: Site) -> None:
    reader = identity_of(b"\6" * 32).public
    kit = site.hosts.key.with_name("recovery-near.txt")
    site.type(f"recipient add near audit {reader} --only-new --root-key {kit}")
    assert "to also apply it to far, omit the repository name" in site.type(
        f"recipient remove near audit --root-key {kit}"
    )


def test_a_replica_that_no_cluster_uses_is_not_changed_even_if_it_is_listed_first(site: Site) -> None:
    backup = site.nights()
    shutil.copytree(site.root / "near", site.root / "replica")
    text = site.hosts.config.read_text()
    replica = f'[repositories.replica]\nlocation = "{site.root}/replica"\n\n'
    site.hosts.config.write_text(text.replace("[repositories.near]", f"{replica}[repositories.near]"))
    before = sorted((site.root / "replica").rglob("*"))
    site.type(f"hold add --at {backup} --reason audit")
    assert len(site.json("hold list near")) == 1
    assert sorted((site.root / "replica").rglob("*")) == before
