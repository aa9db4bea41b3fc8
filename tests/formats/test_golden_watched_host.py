"""What a host of version 0.7.0 has stored still opens: assessments, a deletion, and a sample of etcd."""

import json
import tarfile
from pathlib import Path

import pytest

from backstay.backups.assessment.last_report import read_reports
from backstay.doctor.vitals.history import read_history
from backstay.durable import LocalDisk
from backstay.history.deletion_files import DeletionFiles
from backstay.history.fingerprint import key_hash
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.samples.golden_watched_host import DELETED

GOLDEN = Path(__file__).resolve().parents[1] / "data/hosts/watched-host-888cf94b.tar.xz"


@pytest.fixture
def golden(tmp_path: Path) -> Path:
    with tarfile.open(GOLDEN) as archive:
        archive.extractall(tmp_path / "golden")
    return tmp_path / "golden"


@pytest.mark.parametrize("destination", ["near", "files"])
def test_another_machine_sees_that_the_newest_backup_is_unreadable(
    destination: str, golden: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = RepositoryCli(tmp_path, capsys)
    cli.run("status", golden / destination, "-o", "json")
    (cluster,) = json.loads(cli.out)
    assert "backup-unreadable" in {finding["code"] for finding in cluster["findings"]}


def test_the_host_has_the_details_of_each_assessment(golden: Path) -> None:
    reports = read_reports(golden / "state", "payments").values()
    assert [[finding.code for finding in report.findings] for report in reports] == [["backup-unreadable"]] * 2


def test_a_deletion_names_its_namespace_and_its_keys(golden: Path) -> None:
    files = list(golden.glob("state/history/payments/*/deletion-*"))
    assert len(files) == 2
    for file in files:
        followed = DeletionFiles(file.parent, LocalDisk()).read(file.name.removeprefix("deletion-"))
        group = followed.deletion.groups[0]
        assert (group.resource, group.namespace, group.missing) == ("configmaps", "shop", len(DELETED))
        assert set(followed.hashes[0]) == set(map(key_hash, DELETED))


def test_a_sample_has_the_counters_of_etcd(golden: Path) -> None:
    (sample,) = read_history(golden / "state/clusters/payments/etcd-history").samples
    (reading,) = sample.readings.values()
    assert (reading.counters.syncs, reading.database_bytes) == (210, 49152)
