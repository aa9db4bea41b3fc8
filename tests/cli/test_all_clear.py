"""An all-clear is a sum: a healthy world has one item spoilt in each way, and `status`, `doctor` and `report` must name it.

The oracle knows the world. It reads exit statuses, outcomes and the names of things, and none of our wording.
"""

import json
import re
import shutil
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.blobs.interface import Blob
from backstay.blobs.local import LocalStore
from backstay.cli.app import run
from backstay.crypto.key_slots import identity_of
from backstay.runtime.clock import SystemClock
from backstay.testing import Etcd
from tests.support.backups.kept_keys import acknowledge_keys

pytestmark = pytest.mark.slow

NIGHTS = 6
REPOSITORY, PLAIN = "far", "files"


class World:
    """Nightly backups to the repositories near and far, and to the plain files `files`. Two backups are kept."""

    def __init__(self, root: Path, etcd: Etcd, capsys: pytest.CaptureFixture[str], patch: pytest.MonkeyPatch) -> None:
        self.root, self.etcd, self.patch, self._capsys = root, etcd, patch, capsys
        self.shift = timedelta()
        self.shell = {"PATH": str(root), "BACKSTAY_HOST_ROOT": str(root), "BACKSTAY_STATE_DIR": str(root / "state")}
        self.shell |= etcd.environment
        patch.chdir(root)
        patch.setattr(SystemClock, "now", lambda _: datetime.now(UTC) + self.shift)
        self._let_files_follow_the_clock()
        patch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
        with etcd.client() as client:
            client.kv.put(b"/app/setting", b"1")
        schedule = f"{datetime.now(UTC) - timedelta(minutes=1):%H:%M}"
        init = ("config", "init", "--to", "near", "--to", "far", "--schedule", schedule, "--timezone", "UTC")
        assert self.run(*init, "--keep-last", "2")[0] == 0
        acknowledge_keys(root / "backstay.toml")
        (root / PLAIN).mkdir()
        recipients = f'recipients = ["{identity_of(bytes(range(32))).public}"]'
        self.edit('"near", "far"', '"near", "far", "files"')
        self.edit(
            "[repositories.far]",
            f'[repositories.files]\nlocation = "{root / PLAIN}"\nform = "plain"\n{recipients}\n\n[repositories.far]',
        )

    def _let_files_follow_the_clock(self) -> None:
        """Retention believes the clock of the storage, if that is earlier."""
        list_blobs, stat, shifts = LocalStore.list, LocalStore.stat, {}

        def dated(blob: Blob) -> Blob:
            return blob._replace(modified=blob.modified + shifts.setdefault((blob.name, blob.modified), self.shift))

        self.patch.setattr(LocalStore, "list", lambda *given, **named: list(map(dated, list_blobs(*given, **named))))
        self.patch.setattr(LocalStore, "stat", lambda *given: dated(stat(*given)))

    def edit(self, old: str, new: str) -> None:
        file = self.root / "backstay.toml"
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new, 1))

    def run(self, *words: object) -> tuple[int, Any]:
        self._capsys.readouterr()
        status = run([*map(str, words), "-o", "json", "--quiet"], self.shell)
        out, err = self._capsys.readouterr()
        assert out, err
        return status, json.loads(out)

    def nights(self, count: int) -> None:
        for _ in range(count):
            self.shift += timedelta(days=1, seconds=1)
            self.run("run", "--now")

    def outcomes(self, *words: object) -> dict[str, str]:
        since = timedelta(hours=12) + (self.shift - timedelta(days=2))
        (report,) = self.run("report", *words, "--since", f"{since // timedelta(hours=1)}h")[1]
        return {objective["name"]: objective["outcome"] for objective in report["objectives"]}

    def troubles(self) -> dict[str, set[str]]:
        """The subjects of the troubles that each command shows."""
        found = {}
        for words in (("status",), ("report",), ("doctor", "--only", "backups")):
            found[words[0]] = subjects_of(*self.run(*words))
        return found


def subjects_of(status: int, result: Any) -> set[str]:
    """The subjects of the troubles in the `result` of a command, whose exit `status` must agree."""
    findings = (result[0] if isinstance(result, list) else result)["findings"]
    troubles = [finding for finding in findings if finding["severity"] != "note"]
    subjects = {place for finding in troubles for place in re.split(", | and ", finding["subject"])}
    assert bool(status) == bool(subjects), findings
    return subjects


@pytest.fixture
def world(tmp_path: Path, etcd: Etcd, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> World:
    return World(tmp_path, etcd, capsys, monkeypatch)


def absent(world: World, place: str) -> None:
    world.nights(2)
    (world.root / place).rename(world.root / "unmounted")
    (world.root / place).symlink_to("nowhere/at/all")
    world.nights(2)


def never_there(world: World, place: str) -> None:
    shutil.rmtree(world.root / place)
    (world.root / place).symlink_to("nowhere/at/all")
    world.nights(3)


def refusing_to_delete(world: World, place: str) -> None:
    delete = LocalStore.delete

    def refuse(store: LocalStore, name: str) -> None:
        if store.location.endswith(place):
            raise errors.StorageDenied("access is denied")
        delete(store, name)

    world.patch.setattr(LocalStore, "delete", refuse)
    world.nights(NIGHTS)


def foreign(world: World, place: str) -> None:
    """For two nights, only another cluster saves backups there."""
    world.nights(2)
    own = (world.root / "backstay.toml").read_text()
    for _ in range(2):
        world.edit('"near", "far", "files"', f'"{place}"')
        world.edit("[clusters.etcd]", "[clusters.other]")
        world.edit(
            "[tiers.",
            f'[clusters.etcd]\nendpoints = ["{world.etcd.endpoint}"]\ntier = "production"\nrepositories = ["near"]\n\n[tiers.',
        )
        world.shift += timedelta(days=1)
        world.run("run", "--now", "--cluster", "other")
        (world.root / "backstay.toml").write_text(own)
        world.run("backup", "near")


def dated_in_the_future(world: World) -> None:
    world.nights(2)
    world.shift += timedelta(days=300)
    world.run("run", "--now")
    world.shift -= timedelta(days=300)


def uncompared(world: World) -> None:
    """The host loses what it remembers, and keeps its keys. At the same time, etcd loses its data."""
    with world.etcd.client() as client:
        for number in range(30):
            client.kv.put(b"/app/%d" % number, b"1")
        world.nights(2)
        for number in range(30):
            client.kv.delete_range(b"/app/%d" % number)
    shutil.rmtree(world.root / "state/history")
    for memory in world.root.glob("state/*/point-*"):
        memory.unlink()
    world.nights(2)


Spoil = Callable[[World, str], None]
BROKEN_PROMISE: dict[Spoil, str] = {
    absent: "copies",
    never_there: "copies",
    refusing_to_delete: "retention",
    foreign: "copies",
}


def test_a_healthy_world_is_all_clear(world: World) -> None:
    world.nights(NIGHTS)
    assert world.troubles() == {"status": set(), "report": set(), "doctor": set()}
    assert set(world.outcomes().values()) == {"kept"}
    assert any(entry["kind"] == "deletion" for entry in world.run("report")[1][0]["entries"])


@pytest.mark.extended
@pytest.mark.parametrize("place", [REPOSITORY, PLAIN])
@pytest.mark.parametrize("spoil", BROKEN_PROMISE, ids=lambda spoil: spoil.__name__)
def test_every_command_names_the_place_that_is_spoilt(world: World, spoil: Spoil, place: str) -> None:
    spoil(world, place)
    for command, subjects in world.troubles().items():
        assert place in subjects, command
    assert world.outcomes()[BROKEN_PROMISE[spoil]] != "kept"


@pytest.mark.extended
@pytest.mark.parametrize("spoil", [dated_in_the_future, uncompared])
def test_a_spoilt_backup_is_named_with_and_without_a_configuration(
    world: World, spoil: Callable[[World], None]
) -> None:
    spoil(world)
    for command, subjects in world.troubles().items():
        assert subjects >= {REPOSITORY, PLAIN}, command
    (world.root / "backstay.toml").unlink()
    for place in (world.root / REPOSITORY, world.root / PLAIN):
        assert str(place) in subjects_of(*world.run("status", place))


@pytest.mark.extended
def test_a_refused_deletion_is_not_counted_until_it_has_worked(world: World) -> None:
    def deleted() -> int:
        entries = world.run("report")[1][0]["entries"]
        return sum(entry["kind"] == "deletion" and entry["repository"] == REPOSITORY for entry in entries)

    delete = LocalStore.delete
    refusing_to_delete(world, REPOSITORY)
    assert deleted() == 0
    world.patch.setattr(LocalStore, "delete", delete)
    world.nights(1)
    assert deleted() > 1
    assert world.troubles()["status"] == set()


@pytest.mark.extended
def test_a_missed_copy_stays_missed_for_an_auditor_and_after_its_removal(world: World) -> None:
    absent(world, REPOSITORY)
    world.edit('"near", "far", "files"', '"near", "files"')
    world.nights(1)
    assert world.troubles()["status"] == set()
    assert world.outcomes()["copies"] == "missed"
    (world.root / "backstay.toml").unlink()
    assert world.outcomes(world.root / "near")["copies"] == "missed"


@pytest.mark.extended
def test_one_repository_shows_that_another_one_is_absent(world: World) -> None:
    absent(world, REPOSITORY)
    (world.root / "backstay.toml").unlink()
    assert subjects_of(*world.run("status", world.root / "near")) == {REPOSITORY}


@pytest.mark.extended
def test_a_closed_period_has_only_what_happened_in_it(world: World) -> None:
    world.nights(3)
    world.shift += timedelta(days=5)
    world.nights(1)
    (whole,), (closed,) = (
        world.run("report", *period)[1] for period in (("--since", "7d"), ("--since", "1d", "--until", "6d"))
    )
    assert [event["kind"] for event in whole["events"]] == ["gap"]
    assert (closed["events"], closed["objectives"][0]["outcome"]) == ([], "kept")
    assert max(entry["time"] for entry in closed["entries"]) <= closed["until"]


@pytest.mark.extended
def test_a_renamed_cluster_is_not_late_under_its_old_name(world: World) -> None:
    world.nights(2)
    world.edit("[clusters.etcd]", "[clusters.prod]")
    world.nights(3)
    status, verdicts = world.run("status", "near")
    assert (status, {one["cluster"]: bool(one["retired"]) for one in verdicts}) == (0, {"etcd": True, "prod": False})
    (world.root / "backstay.toml").unlink()
    (old,) = world.run("report", world.root / "near", "--cluster", "etcd")[1]
    assert old["entries"] and not any(event["kind"] == "gap" for event in old["events"])


@pytest.mark.extended
def test_a_new_name_does_not_hide_a_loss(world: World) -> None:
    world.nights(2)
    world.edit("[clusters.etcd]", "[clusters.prod]")
    with world.etcd.client() as client:
        client.kv.delete_range(b"/app/setting")
    world.nights(2)
    assert world.troubles()["status"] >= {"near", REPOSITORY, PLAIN}
    assert len(world.run("hold", "list", "near")[1]) == 1


@pytest.mark.extended
def test_two_names_for_one_etcd_do_not_retire_each_other_for_ever(world: World) -> None:
    names = ("[clusters.etcd]", "[clusters.prod]")
    for _ in range(2):
        for old, new in (names, names[::-1]):
            world.nights(1)
            world.edit(old, new)
    (world.root / "backstay.toml").unlink()
    (old,) = world.run("report", world.root / "near", "--cluster", "etcd")[1]
    ends = [entry["time"] for entry in old["entries"] if entry["result"] == "retired"]
    assert len(ends) == 1


@pytest.mark.extended
def test_a_person_retires_a_cluster_until_it_gets_a_new_backup(world: World) -> None:
    world.nights(2)
    configuration = (world.root / "backstay.toml").rename(world.root / "away")
    world.shift += timedelta(days=9)
    near = world.root / "near"
    assert world.run("status", near)[0] == 5
    assert not world.run("retention", "retire", near, "--cluster", "etcd", "--dry-run")[1]["changed"]
    assert world.run("status", near)[0] == 5
    world.run("retention", "retire", near, "--cluster", "etcd")
    assert world.run("status", near)[0] == 0
    configuration.rename(world.root / "backstay.toml")
    world.nights(1)
    (world.root / "backstay.toml").unlink()
    world.shift += timedelta(days=9)
    assert world.run("status", near)[0] == 5


def test_clusters_of_the_same_name_are_told_apart(world: World) -> None:
    world.nights(1)
    (world.root / "sites").mkdir()
    for site in ("amsterdam", "london"):
        shutil.copy(world.root / "backstay.toml", world.root / f"sites/{site}.toml")
    for words in (("status", "--metrics-file", "all.prom"), ("report",)):
        results = world.run(*words, "--config", "sites")[1]
        assert [(one["cluster"], Path(one["config"]).stem) for one in results] == [
            ("etcd", "amsterdam"),
            ("etcd", "london"),
        ]
    assert (world.root / "all.prom").read_text().count('backstay_promised_rpo_seconds{cluster="etcd",config="') == 2
