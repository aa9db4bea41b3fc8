"""The first page when something is wrong: an attempt failed, the list of backups is damaged, or a storage is gone."""

import shutil
import socket
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from backstay.backups.agent.journal import CopyMemory, RunJournal, RunMemory
from backstay.blobs.local import LocalStore
from backstay.cli.commands.console.site import made_site
from backstay.cli.output.reporter import Reporting
from backstay.console.pages.backups import contents
from backstay.console.site import Site
from backstay.durable import LocalDisk
from backstay.kube.objects import Settings
from backstay.policy.schedule import Run
from backstay.resolve.connection_options import resolve
from backstay.resolve.repositories import Access
from backstay.resolve.sources import NO_CACHE, Sources
from tests.support.backups.sample_repository import Cluster, SampleRepository
from tests.support.console.console_pages import follow
from tests.support.console.console_server import served


@pytest.fixture
def directory(tmp_path: Path) -> Iterator[Path]:
    """Two repositories with three backups of the last minutes, and their configuration. Nobody asks its endpoint."""
    now = datetime.now(UTC)
    for number, name in enumerate(("near", "far"), 1):  # each has its own backup IDs and times
        (tmp_path / name).mkdir()
        repo = SampleRepository(LocalStore(tmp_path / name), plaintext=True, spill=tmp_path, seed=number)
        cluster = Cluster()
        for minutes in (9, 6, 3):
            repo.now = now - timedelta(minutes=minutes) + timedelta(seconds=number)
            cluster.put(b"/minutes", b"%d" % minutes)
            repo.back_up(cluster)
    with socket.create_server(("127.0.0.1", 0)) as own:
        (tmp_path / "backstay.toml").write_text(
            "".join(f'[repositories.{name}]\nlocation = "{tmp_path / name}"\n' for name in ("near", "far"))
            + f'[clusters.prod]\nendpoints = ["http://127.0.0.1:{own.getsockname()[1]}"]\n'
            + 'repositories = ["near", "far"]\ntier = "production"\n'
        )
        yield tmp_path


def site_in(directory: Path, source: str = "") -> Site:
    environment = {"BACKSTAY_STATE_DIR": str(directory / "state"), "TMPDIR": str(directory)}
    access = Access.from_arguments((), environment, config=str(directory / "backstay.toml"))
    return made_site(source, Sources(resolve({}, {}), access, cache=NO_CACHE), Settings(), Reporting(quiet=True))


@pytest.mark.slow
@pytest.mark.parametrize(("minutes", "is_told"), [(1, True), (4, False)])
def test_a_failed_attempt_is_shown_until_a_backup_follows_it(directory: Path, minutes: int, is_told: bool) -> None:
    time = datetime.now(UTC) - timedelta(minutes=minutes)
    failed = CopyMemory().after(Run(time, time, good=False), "authentication-failed")
    RunJournal(directory / "state", "prod", LocalDisk()).save(RunMemory({"near": failed}))
    site = site_in(directory)
    found = contents(site, site.datasets["prod"], "")
    assert found["heading"].endswith("but the last backup attempt failed") is is_told
    assert any("authentication-failed" in each.evidence for each in found["findings"]) is is_told
    assert [(each.storage, each.run.problem) for each in found["runs"]] == [("near", "authentication-failed")]


@pytest.mark.skipif(not Path("/proc/locks").exists(), reason="only Linux lists its locks")
def test_a_running_backup_is_noticed(tmp_path: Path) -> None:
    journal = RunJournal(tmp_path, "prod", LocalDisk())
    with journal.lock():
        assert journal.is_running
    assert not journal.is_running


def test_the_backups_before_a_damaged_entry_are_listed_and_can_be_opened(directory: Path) -> None:
    damaged = sorted(directory.glob("near/manifests/*/*"))[-1]
    damaged.unlink()
    damaged.write_bytes(b"half")
    with served(site := site_in(directory, str(directory / "near"))) as console:
        page = follow(console, "/prod")
        assert "The backups are corrupt" in page
        assert "2 of 2" in page
        assert "/minutes 6" in follow(console, "/prod/keys")
        assert f"--at {site.datasets['prod'].backups[-1].id} --to restored.db" in follow(console, "/prod/backup")


def test_if_the_first_storage_is_gone_the_page_shows_the_other(directory: Path) -> None:
    shutil.rmtree(directory / "near")
    with served(site_in(directory)) as console:
        page = follow(console, "/prod")
        assert "backstay restore far" in follow(console, "/prod/backup")
    assert "! cannot be read" in page
    assert "far · all times in UTC" in page
    assert "Take a backup with" not in page


@pytest.mark.parametrize("is_copy", [False, True])
@pytest.mark.parametrize(
    ("target", "expected"),
    [("/prod", "3 backups since"), ("/prod/keys", "/minutes 3"), ("/prod/keys?at=latest~1", "/minutes 6")],
)
def test_if_the_repository_being_read_disappears_the_other_one_is_read(
    directory: Path, target: str, expected: str, is_copy: bool
) -> None:
    if is_copy:
        shutil.rmtree(directory / "far")
        shutil.copytree(directory / "near", directory / "far")
    with served(site := site_in(directory)) as console:
        follow(console, "/prod/backup")
        dataset = site.datasets["prod"]
        read = dataset.source
        shutil.rmtree(directory / read)
        dataset.read_at -= 2  # the first page reuses the list of backups for a second
        assert expected in follow(console, target)
        follow(console, "/prod")
        assert dataset.source != read
        assert "/minutes 9" in follow(console, f"/prod/keys?at={dataset.backups[0].id}")
        assert dataset.source_of(f"{dataset.backups[-1].id}@5") == dataset.source  # an archived revision
