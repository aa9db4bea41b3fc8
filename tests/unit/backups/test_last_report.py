"""The stored details of a backup's assessment."""

from pathlib import Path

from backstay.backups.assessment.last_report import AssessmentReport, read_report, save_report
from backstay.errors.known_values import Shell, typed_in
from backstay.errors.suggest import advice
from backstay.findings.backup_contents import BACKUP_UNREADABLE


def test_the_advice_of_a_unit_is_written_for_the_shell_of_its_reader(tmp_path: Path) -> None:
    finding = BACKUP_UNREADABLE.at("etcd", "a key is missing", remedy=advice("run `backstay run --now`"))
    save_report(tmp_path / "near", AssessmentReport((finding,), secrets=0, key_files={}), "backup-1")

    with typed_in(Shell(user="root")):
        (read,) = read_report(tmp_path / "near").findings

    assert read.remedy == "run `sudo backstay run --now`"
