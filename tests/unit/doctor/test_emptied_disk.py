"""An etcd that began anew on an emptied disk is told from every honest cluster that has a backup with more history beside it."""

import gzip
import json
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trustme

from backstay import errors
from backstay.backups.plain.file_names import record_name
from backstay.backups.restore import backup_files
from backstay.doctor.facts import EarlierHistory
from backstay.doctor.live_facts import Answer, LiveFacts
from backstay.doctor.probes.backups import earlier_history
from backstay.etcd.messages.results import Header
from backstay.history.fingerprint import Fingerprint
from backstay.history.last_backups import LastBackup
from backstay.host import LocalHost
from backstay.text.values import ClusterId, MemberId, Revision
from tests.support.incidents.emptied_disk import authority_of, kubernetes_backup
from tests.unit.doctor.healthy import URL, api_server, facts, health, live

REVISION = 2214
"""Of the backup."""
INSTALLED = datetime(2026, 11, 23, 0, 55, 49, tzinfo=UTC)
"""When the authority in the backup was made."""


def serving(revision: int = 5, log: int = 9) -> LiveFacts:
    """An etcd at this revision, with so many entries in its log."""
    header = Header(ClusterId(1), MemberId(2), Revision(revision), 3)
    return LiveFacts((health(header=header),), (Answer(URL, URL, True, 1, revision, log, ()),))


@pytest.fixture(scope="module")
def backup(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return kubernetes_backup(tmp_path_factory.mktemp("host") / "backup/monday.db")


def found(
    backup: Path, answers: LiveFacts, authority: bytes | None = None, remembered: tuple[LastBackup, ...] = ()
) -> EarlierHistory | None:
    """What is said on a host whose API server has this authority, else that of the backup's cluster."""
    path = backup.parents[1] / "ca.crt"
    path.write_bytes(authority or authority_of(backup))
    backups = backup_files.find_backup_files(LocalHost(backup.parents[1]), (), None)
    return earlier_history(
        facts(
            live=answers,
            api_server=api_server(client_ca_file=path),
            backups=backups,
            last_backups=remembered,
            options=None,
            data_dir=backup.parents[1] / "var/lib/etcd",
        )
    )


@pytest.mark.parametrize("revision", [5, REVISION - 1])
def test_a_bare_backup_is_known_by_the_authority_that_its_cluster_published(backup: Path, revision: int) -> None:
    earlier = found(backup, serving(revision, revision + 4))
    assert earlier is not None
    assert (earlier.revision, earlier.source) == (REVISION, backup)


@pytest.mark.parametrize(
    "answers",
    [
        lambda: serving(revision=200, log=12),
        lambda: serving(revision=3000, log=3100),
        lambda: live([replace(health(), problem=errors.DeadlineExceeded("no answer in time"))]),
    ],
    ids=["restored-from-an-older-backup", "ahead-of-the-backup", "without-a-majority"],
)
def test_an_honest_cluster_is_left_in_peace(answers: Callable[[], LiveFacts], backup: Path) -> None:
    assert found(backup, answers()) is None


def test_a_reinstalled_cluster_is_not_reported_as_emptied(backup: Path) -> None:
    assert found(backup, serving(), trustme.CA().cert_pem.bytes()) is None


@pytest.mark.parametrize(
    ("revision", "cluster", "is_own"),
    [(1, 1, True), (1, 7, False), (5, 1, False)],
    ids=["own", "of-another-cluster", "perhaps-of-an-earlier-installation"],
)
def test_a_packed_backup_is_known_by_its_record(
    revision: int, cluster: int, is_own: bool, backup: Path, tmp_path: Path
) -> None:
    packed = tmp_path / "backup/etcd-backup-20261125-000000.db.gz"
    packed.parent.mkdir()
    packed.write_bytes(gzip.compress(b"nobody unpacks it"))
    ours = {"format": 1, "file": packed.name, "saved": INSTALLED.isoformat(), "size": packed.stat().st_size}
    ours |= {"sha256": "0" * 64, "verified": "coherent", "cluster": f"{cluster:x}"}
    packed.with_name(record_name(packed.name)).write_text(json.dumps({"revision": 10**6, "backstay": ours}))
    earlier = found(packed, serving(revision), authority_of(backup))
    assert (earlier is not None and (earlier.revision, earlier.source) == (10**6, packed)) is is_own


@pytest.mark.parametrize("days", [-2, 2])
@pytest.mark.parametrize(("revision", "log", "is_lost"), [(5, 9, True), (10**9, 9, True), (70, 90, False)])
def test_the_last_backup_of_this_host_decides_whatever_its_date(
    revision: int, log: int, is_lost: bool, days: int, backup: Path
) -> None:
    state, time = Fingerprint(revision=50, raft_index=60), INSTALLED + timedelta(days=days)
    last = LastBackup(id="a-1", name="a-1", cluster="own", location="near", time=time, members=(), state=state)
    earlier = found(backup, serving(revision, log), remembered=(last,))
    assert (earlier and earlier.source) == ("a-1 in near" if is_lost else None)


@pytest.mark.parametrize(
    ("newer", "source"),
    [(Fingerprint(revision=90, raft_index=100), "a-2 in far"), (Fingerprint(revision=10**6, raft_index=9), None)],
    ids=["continued", "given-up"],
)
def test_the_older_backup_in_a_silent_storage_excuses_nothing_that_a_later_one_shows(
    newer: Fingerprint, source: str | None, backup: Path
) -> None:
    older = Fingerprint(revision=50, raft_index=60)
    near = LastBackup(id="a-1", name="a-1", cluster="own", location="near", time=INSTALLED, members=(), state=older)
    far = replace(near, id="a-2", name="a-2", location="far", state=newer)
    earlier = found(backup, serving(70, 90), remembered=(near, far))
    assert (earlier and earlier.source) == source


def test_a_backup_is_not_blamed_for_the_break_of_another_one_in_the_same_place(backup: Path) -> None:
    old_state, new_state = Fingerprint(revision=301, raft_index=310), Fingerprint(revision=30, raft_index=400)
    old = LastBackup(id="a-1", name="a-1", cluster="etcd", location="near", time=INSTALLED, members=(), state=old_state)
    renamed = replace(old, id="b-1", name="b-1", cluster="prod", time=INSTALLED + timedelta(days=1), state=new_state)
    earlier = found(backup, serving(5, 9), remembered=(renamed, old))
    assert (earlier.source, "revision 30 before" in earlier.why) == ("b-1 in near", True)
