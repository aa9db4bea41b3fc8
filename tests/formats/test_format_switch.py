"""The repository of each release goes on in format 2, and no release of format 1 harms it there."""

from __future__ import annotations

import json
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
from backstay.runtime.clock import SystemClock
from tests.support.backups.retention_options import ALLOWED, HURRIED
from tests.support.backups.sample_repository import Cluster, small_history
from tests.support.commands.repository_cli import RepositoryCli, files_in
from tests.support.samples.adopted_repository import golden_host, restored_hashes
from tests.support.samples.released_program import RELEASES, ROOT, ReleasedProgram

DATA = ROOT / "tests/data"
OF_FORMAT_2 = (
    "format-2.tar.xz",
    "replaced-kit.tar.xz",
    "three-hosts-96b878ad.tar.xz",
    "three-hosts-0191edaa.tar.xz",
    "timer-archive-0191edaa.tar.xz",
)
GOLDEN = sorted(
    path
    for folder in ("repository", "hosts")
    for path in (DATA / folder).glob("*.tar.xz")
    if path.name not in OF_FORMAT_2
)
OF_FORMAT_1 = RELEASES[-8:]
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
    held, last_of_format_1 = back_up(cli, cluster, 2)
    cli.json("hold", "add", cli.place, "--at", held, "--reason", "audit")
    cli.json("copy", cli.place, copy)
    hashes = restored_hashes(cli, cli.place)
    before = meaning(cli, cli.place)

    assert cli.upgrade_format()["changed"]
    assert meaning(cli, cli.place) == before
    newest = back_up(cli, cluster, 4)[-1]
    after = meaning(cli, cli.place)
    assert after["without a proof"] == before["without a proof"] - {last_of_format_1} | {newest}
    cli.json("copy", cli.place, copy)
    assert meaning(cli, copy) == after
    copied = restored_hashes(cli, copy)
    assert hashes.items() < copied.items()

    for point in read_catalogue(open_repository(LocalStore(cli.place), ())).points:
        if point.id in (last_of_format_1, newest):
            (cli.place / point.where).unlink()
            (cli.place / point.runs[-1].name).unlink()
    source = ("--from", cluster.file(tmp_path / "source.db"), "--cluster", "today")
    repaired = cli.json("repair", cli.place, "--copy", copy, *source, "--yes", "-i", cli.key)
    assert (len(repaired["replaced"]), repaired["written_off"]) == (4, [])

    expire(cli)
    assert last_of_format_1 in cli.json("retention", "sweep", cli.place, *SWEEP, "-i", cli.key)["points"]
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


@pytest.mark.parametrize("release", OF_FORMAT_1)
def test_an_earlier_release_refuses_format_2_and_changes_nothing(
    release: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ReleasedProgram(release, tmp_path / "released", {"HOME": str(tmp_path), "TMPDIR": str(tmp_path)}) as old:
        for origin in ("new", "switched"):
            (tmp_path / origin).mkdir()
            cli = RepositoryCli(tmp_path / origin, capsys)
            cluster = small_history()
            if origin == "new":
                cli.found()
            else:
                old("init", cli.place, "--new-identity", cli.key, "--recovery-kit", cli.kit, "--state-dir", cli.state)
            back_up(cli, cluster, 4)
            expire(cli)
            cli.upgrade_format()
            source = cluster.file(cli.directory / "source.db")
            restores = [("restore", cli.place, "--to", tmp_path / "old.db", "-i", key) for key in (cli.key, cli.kit)]
            commands = [
                *restores,
                ("retention", "sweep", cli.place, "--grace", "0"),
                ("backup", cli.place, "--from", source),
                ("admit", cli.place, "--root-key", cli.kit, "--writer", "old"),
                ("list", cli.place),
            ]
            if release in RELEASES[: RELEASES.index("994594d4")]:
                commands.append(("repair", cli.place, "--yes", "--from", source))
            before = files_in(cli.place)
            for command in commands:
                old(*command, "--state-dir", cli.state, status=1)
                assert "repository-newer" in old.err
            assert files_in(cli.place) == before

        # Even without the document of the switch, a host that has never seen it does not take the last backup that it can read.
        back_up(cli, cluster, 1)
        max(cli.place.glob("trust/*")).unlink()
        for restore in restores:
            old(*restore, "--state-dir", tmp_path / "spare", status=1)
        assert not (tmp_path / "old.db").exists()


def test_the_last_release_of_format_1_reads_the_same_breaks_and_reports(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = RepositoryCli(tmp_path, capsys)
    with ReleasedProgram("888cf94b", tmp_path / "released", {"BACKSTAY_STATE_DIR": str(cli.state)}) as old:
        old("init", cli.place, "--new-identity", cli.key, "--recovery-kit", cli.kit)
        back_up(cli, small_history(), 5)
        assert (
            cli.run("backup", cli.place, "--from", small_history().file(tmp_path / "back.db"), "--cluster", "today")
            == 3
        )
        now = SystemClock().now()  # both reports must end at the same time
        monkeypatch.setattr(SystemClock, "now", lambda _: now)
        old.execute(f"import datetime, backstay.runtime.clock as clock; clock.SystemClock.now = lambda _: {now!r}")
        old("status", cli.place, status=3)
        holds = json.loads(old("hold", "list", cli.place, "-o", "json"))
        (before,) = json.loads(old("report", cli.place, "-o", "json", status=3))
    cli.upgrade_format()
    assert cli.json("hold", "list", cli.place) == holds
    assert cli.run("report", cli.place, "-o", "json") == 3
    (after,) = json.loads(cli.out)
    assert after == before
    assert cli.run("status", cli.place) == 3
    cli.json("hold", "remove", cli.place, "--reason", "intended")
    assert cli.json("hold", "list", cli.place) == []
