"""An etcd that began anew on an emptied disk is told from every honest cluster that has a backup with more history beside it."""

from __future__ import annotations

import gzip
import json
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trustme

from backstay import errors
from backstay.doctor.facts import Answer, EarlierHistory, LiveFacts
from backstay.doctor.probes.backups import earlier_history
from backstay.etcd.messages.results import Header
from backstay.host import LocalHost
from backstay.repository.points.writer_state import RememberedPoint
from backstay.restore import backup_files
from backstay.rotate.file_names import record_name
from backstay.text.values import ClusterId, MemberId, Revision
from tests.support.emptied_disk import authority_of, kubernetes_backup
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
    backup: Path, answers: LiveFacts, authority: bytes | None = None, remembered: RememberedPoint | None = None
) -> EarlierHistory | None:
    """What is said on a host whose API server has this authority, else that of the backup's cluster."""
    path = backup.parents[1] / "ca.crt"
    path.write_bytes(authority or authority_of(backup))
    backups = backup_files.look(LocalHost(backup.parents[1]), (), None)
    return earlier_history(facts(live=answers, api_server=api_server(client_ca_file=path), backups=backups), remembered)


def test_a_bare_backup_is_known_by_the_authority_that_its_cluster_published(backup: Path) -> None:
    earlier = found(backup, serving())
    assert earlier is not None
    assert (earlier.revision, earlier.source) == (REVISION, backup)


@pytest.mark.parametrize(
    "answers",
    [
        lambda: serving(revision=200, log=12),
        lambda: serving(revision=1500, log=1600),
        lambda: serving(revision=3000, log=3100),
        lambda: live([replace(health(), problem=errors.DEADLINE_EXCEEDED.error("no answer in time"))]),
    ],
    ids=["restored-from-an-older-backup", "younger-by-little", "ahead-of-the-backup", "without-a-majority"],
)
def test_an_honest_cluster_is_left_in_peace(answers: Callable[[], LiveFacts], backup: Path) -> None:
    assert found(backup, answers()) is None


def test_a_reinstalled_cluster_is_not_reported_as_emptied(backup: Path) -> None:
    assert found(backup, serving(), trustme.CA().cert_pem.bytes()) is None


@pytest.mark.parametrize(
    ("saved", "cluster", "is_own"),
    [(timedelta(days=2), 1, True), (timedelta(days=2), 7, False), (-timedelta(days=2), 1, False)],
    ids=["own", "of-another-cluster", "older-than-the-installation"],
)
def test_a_packed_backup_is_known_by_its_record(
    saved: timedelta, cluster: int, is_own: bool, backup: Path, tmp_path: Path
) -> None:
    packed = tmp_path / "backup/etcd-backup-20261125-000000.db.gz"
    packed.parent.mkdir()
    packed.write_bytes(gzip.compress(b"nobody unpacks it"))
    ours = {"format": 1, "file": packed.name, "saved": (INSTALLED + saved).isoformat(), "size": packed.stat().st_size}
    ours |= {"sha256": "0" * 64, "verified": "coherent", "cluster": f"{cluster:x}"}
    packed.with_name(record_name(packed.name)).write_text(json.dumps({"revision": 10**6, "backstay": ours}))
    earlier = found(packed, serving(), authority_of(backup))
    assert (earlier is not None and (earlier.revision, earlier.source) == (10**6, packed)) is is_own


@pytest.mark.parametrize(("made", "is_own"), [(timedelta(days=2), True), (-timedelta(days=2), False)])
def test_a_backup_from_this_host_counts_unless_the_cluster_is_newer(
    made: timedelta, is_own: bool, backup: Path
) -> None:
    earlier = found(backup, serving(), remembered=RememberedPoint(10**6, INSTALLED + made))
    assert earlier is not None
    assert (earlier.source is None) is is_own
