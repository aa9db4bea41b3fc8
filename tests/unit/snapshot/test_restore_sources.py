"""The source of a restore: its hash, damage that does not matter, and the data directory that a database is from."""

from pathlib import Path

import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.errors.findings import Finding, Severity
from backstay.snapshot.hash import BackgroundDigest
from backstay.snapshot.inspect import Trailer
from backstay.snapshot.restore import SourceDigest, examine, open_source
from backstay.snapshot.restore.source_check import _refuse_damaged, data_directory_of
from backstay.telemetry import SilentProgress
from tests.support.backups.sample_repository import Cluster
from tests.support.etcd.restores import golden_snapshot
from tests.support.samples import golden


@pytest.fixture
def source(tmp_path: Path) -> Path:
    return golden_snapshot("3.6.16", tmp_path)


@pytest.mark.parametrize(
    ("place", "is_one"),
    [("member/snap/db", True), ("member/snap/db.old", False), ("member/backup/db", False), ("copies/snap/db", False)],
)
def test_only_the_database_in_the_place_of_etcds_belongs_to_a_data_directory(
    place: str, is_one: bool, tmp_path: Path
) -> None:
    path = tmp_path / "data" / place
    path.parent.mkdir(parents=True)
    assert data_directory_of(path) is None, "a data directory has a log"
    (path.parent.parent / "wal").mkdir()
    assert data_directory_of(path) == (tmp_path / "data" if is_one else None)


def test_a_truncated_file_is_distinguished_from_a_file_without_a_hash(source: Path) -> None:
    source.write_bytes(source.read_bytes()[: 5 * 4096])
    with open_source(source, skip_hash_check=True) as store:
        missing = store.database.missing_bytes
    with pytest.raises(BackstayError) as raised:
        open_source(source, skip_hash_check=False)
    assert isinstance(raised.value, errors.TrailerMissing) and missing > 0 and str(missing) in raised.value.why


def test_a_wrong_hash_is_not_compared_if_the_user_says_so(tmp_path: Path) -> None:
    (tmp_path / "wrong.db").write_bytes(golden.damaged("08-wrong-trailer"))
    with open_source(tmp_path / "wrong.db", skip_hash_check=True) as store:
        facts = examine(store, skip_hash_check=True, progress=SilentProgress())
    assert facts.trailer is Trailer.NOT_COMPARED


def test_a_hash_that_a_file_does_not_have_never_counts_as_right(tmp_path: Path) -> None:
    (tmp_path / "bare.db").write_bytes(golden.damaged("07-no-trailer"))
    with open_source(tmp_path / "bare.db", skip_hash_check=True) as store, SourceDigest(store) as beside:
        facts = examine(store, skip_hash_check=True, progress=SilentProgress(), digest=beside)
        beside.require()
    assert facts.trailer is Trailer.MISSING


def test_an_unneeded_digest_is_cancelled(source: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It reads the source, which is closed next."""
    ended = []
    monkeypatch.setattr(BackgroundDigest, "__exit__", lambda *_: ended.append(True))
    with open_source(source, skip_hash_check=False) as store, SourceDigest(store):
        assert not ended
    assert ended == [True]


def test_warnings_and_damage_that_a_restore_repairs_refuse_no_source(tmp_path: Path) -> None:
    warning = Finding("anything", Severity.WARNING, "page 3", "it is odd", "look at it")
    repaired = Finding("bbolt-freelist-damaged", Severity.ERROR, "page 2", "it is wrong", "restore it")
    _refuse_damaged(tmp_path, [warning, repaired])
    with pytest.raises(BackstayError) as raised:
        _refuse_damaged(tmp_path, [warning, Finding("other", Severity.ERROR, "page 4", "it is wrong", "copy it")])
    assert isinstance(raised.value, errors.SnapshotInvalid)


def test_leases_that_keys_need_and_a_source_lacks_are_listed_in_order(tmp_path: Path) -> None:
    cluster = Cluster()
    cluster.leases[7] = 60
    for lease in (0, 7, 300, 41, 5):
        cluster.put(b"/key-%d" % lease, b"1", lease)
    with open_source(cluster.file(tmp_path / "db"), skip_hash_check=True) as store:
        facts = examine(store, skip_hash_check=True, progress=SilentProgress())
    assert (facts.attached_lease_count, facts.missing_leases) == (4, (5, 41, 300))
