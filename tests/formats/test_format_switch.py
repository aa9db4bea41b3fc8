"""Golden format 1 repositories accept format 2 documents, both before and after they are upgraded."""

import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from backstay.blobs.local import LocalStore
from backstay.history.retained import uncompared_points
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.record.segments import read_records
from backstay.repository.repository import open_repository, sha256_text
from backstay.repository.retention.break_holds import open_breaks
from tests.support.backups.format_1 import creating_format_1
from tests.support.backups.retention_options import ALLOWED, HURRIED
from tests.support.backups.sample_repository import Cluster, small_history
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.samples.adopted_repository import DATA, GOLDEN_ARCHIVES, golden_host, restored_hashes
from tests.support.samples.released_program import ROOT

OF_FORMAT_2 = (
    "format-2.tar.xz",
    "replaced-kit.tar.xz",
    "three-hosts-96b878ad.tar.xz",
    "three-hosts-0191edaa.tar.xz",
    "timer-archive-0191edaa.tar.xz",
    "three-hosts-1e60d5540.tar.xz",
    "timer-archive-1e60d5540.tar.xz",
)
GOLDEN = [path for path in GOLDEN_ARCHIVES if path.name not in OF_FORMAT_2]
SWEEP = ("--grace", "0", "--allow-many")


def meaning(cli: RepositoryCli, place: Path) -> dict[str, Any]:
    """The holds, the proofs, and the entries of which the audit report is made."""
    opened = open_repository(LocalStore(place), ())
    return {
        "holds": cli.json("hold", "list", place),
        "without a proof": uncompared_points(opened, read_catalogue(opened)),
        "record": {entry for record in read_records(opened).values() for entry in record.entries},
    }


def back_up(cli: RepositoryCli, cluster: Cluster, count: int) -> list[str]:
    made = []
    for _ in range(count):
        cluster.put(b"a", b"%d" % cluster.revision)
        made.append(cli.back_up(cluster, "--cluster", "today")["id"])
    return made


def expire(cli: RepositoryCli) -> None:
    cli.json("verify", cli.place, "--all", "-i", cli.key)
    policy = (*HURRIED, *ALLOWED, "--allow", "history-reduced", "--allow", "window-reduced", "-i", cli.key)
    cli.json(
        "retention", "apply", cli.place, *policy, "--plan", cli.json("retention", "plan", cli.place, *policy)["hash"]
    )


@pytest.mark.parametrize("archive", GOLDEN, ids=lambda path: path.name.removesuffix(".tar.xz"))
def test_a_golden_repository_is_switched_copied_repaired_and_swept(
    archive: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = golden_host(archive, tmp_path, capsys)
    cluster = small_history()
    copy = tmp_path / "copy"
    copy.mkdir()
    held, last_before = back_up(cli, cluster, 2)
    cli.json("hold", "add", cli.place, "--at", held, "--reason", "audit")
    cli.json("copy", cli.place, copy)
    hashes = restored_hashes(cli, cli.place)
    before = meaning(cli, cli.place)

    assert cli.upgrade_format()["changed"]
    assert meaning(cli, cli.place) == before
    newest = back_up(cli, cluster, 4)[-1]
    after = meaning(cli, cli.place)
    assert after["without a proof"] == before["without a proof"] - {last_before} | {newest}
    cli.json("copy", cli.place, copy)
    assert meaning(cli, copy) == after
    copied = restored_hashes(cli, copy)
    assert hashes.items() < copied.items()

    for point in read_catalogue(open_repository(LocalStore(cli.place), ())).points:
        if point.id in (last_before, newest):
            (cli.place / point.where).unlink()
            (cli.place / point.runs[-1].name).unlink()
    source = ("--from", cluster.file(tmp_path / "source.db"), "--cluster", "today")
    repaired = cli.json("repair", cli.place, "--copy", copy, *source, "--yes", "-i", cli.key)
    assert (len(repaired["replaced"]), repaired["written_off"]) == (4, [])

    expire(cli)
    assert last_before in cli.json("retention", "sweep", cli.place, *SWEEP, "-i", cli.key)["points"]
    kept = restored_hashes(cli, cli.place)
    assert {held, *after["without a proof"]} & hashes.keys() <= kept.keys()
    for point in read_catalogue(open_repository(LocalStore(cli.place), ())).points:
        if point.id != repaired["full_backup"] and not point.is_state_only:
            assert kept[point.id] == copied[point.id]
    swept = meaning(cli, cli.place)
    assert swept["holds"] == before["holds"]
    assert swept["record"] > after["record"] > before["record"]

    for name in (held, newest):
        reader = [sys.executable, "-I", ROOT / "tools/standalone_reader.py", copy, tmp_path / name]
        subprocess.run([*map(str, reader), "--identity", str(cli.key), "--at", name], check=True, capture_output=True)
        assert sha256_text((tmp_path / name).read_bytes()[:-32]) == copied[name]


def format_of(cli: RepositoryCli) -> int:
    return open_repository(LocalStore(cli.place), ()).format


def test_the_backup_before_a_history_break_survives_pruning_in_a_format_1_repository(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = golden_host(DATA / "repository/format-1.tar.xz", tmp_path, capsys)
    cluster = small_history()
    keys = [b"/shop/%d" % number for number in range(300)]
    for key in keys:
        cluster.put(key, b"value")
    _, expiring, held = back_up(cli, cluster, 3)
    expected = restored_hashes(cli, cli.place)[held]
    for key in keys:
        cluster.delete(key)
    assert cli.run("backup", cli.place, "--from", cluster.file(tmp_path / "emptied.db"), "--cluster", "today") == 3
    back_up(cli, cluster, 3)
    expire(cli)
    assert expiring in cli.json("retention", "sweep", cli.place, *SWEEP, "-i", cli.key)["points"]

    assert format_of(cli) == 1
    (hold,) = open_breaks(open_repository(LocalStore(cli.place), ()), "today")
    assert hold.points == (held,)
    assert cli.run("status", cli.place, "-o", "json") != 0
    assert "history-break" in cli.out
    assert restored_hashes(cli, cli.place)[held] == expected


def test_admitting_a_host_to_a_format_1_repository_keeps_the_role_of_every_host(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = golden_host(DATA / "repository/format-1.tar.xz", tmp_path, capsys)
    back_up(cli, small_history(), 1)
    with creating_format_1():
        cli.json("admit", cli.place, "--root-key", cli.kit, "--writer", "vault", "--state-dir", tmp_path / "vault")
        cli.json("maintainers", cli.place, "vault", "--root-key", cli.kit)
    before = open_repository(LocalStore(cli.place), ()).trust
    assert before.format == 1
    assert [writer.label for writer in before.writers if writer.maintains] == ["vault"]

    cli.json("admit", cli.place, "--root-key", cli.kit, "--writer", "new", "--state-dir", tmp_path / "new")

    *earlier, new = open_repository(LocalStore(cli.place), ()).trust.writers
    assert tuple(earlier) == before.writers
    assert (new.label, new.maintains, format_of(cli)) == ("new", False, 2)
    assert cli.run("retention", "sweep", cli.place) == 7
