"""A person can accept a warning, but no error, no failed backup, and not the cause of an outage."""

from dataclasses import replace

import pytest

from backstay.doctor.accepted_warnings import NEVER_ACCEPTED
from backstay.doctor.checks import ALL
from backstay.doctor.diagnosis import diagnose_with
from backstay.errors.findings import Severity, worst
from backstay.findings.catalogue import catalogue
from tests.support.incidents.doctor_triggers import TRIGGERS
from tests.unit.doctor.healthy import facts


def test_the_codes_that_are_never_accepted_exist() -> None:
    assert {code for codes in NEVER_ACCEPTED.values() for code in codes} <= catalogue().keys()


def test_accepting_every_code_changes_no_answer_about_an_error() -> None:
    for code, trigger in TRIGGERS.items():
        usual = diagnose_with(ALL, trigger())
        if worst(usual.findings) is Severity.ERROR:
            silenced = diagnose_with(ALL, trigger(), [finding.code for finding in usual.findings])
            assert (silenced.sentence, worst(silenced.findings)) == (usual.sentence, Severity.ERROR), code


@pytest.mark.parametrize("code", ["attempt-failed", "rpo-breached", "verification-failed", "copy-unreachable"])
def test_a_failed_backup_stays_although_doctor_shows_it_as_a_warning(code: str) -> None:
    failed = facts(backup_problems=(catalogue()[code].at("far", "it failed"),))
    assert worst(diagnose_with(ALL, failed, list(catalogue())).findings) is Severity.WARNING


@pytest.mark.parametrize("code", ["backup-uncompared", "archive-gap", "mount-silent"])
def test_lost_data_and_a_place_that_was_not_examined_forbid_an_all_clear(code: str) -> None:
    troubled = facts(backup_problems=(catalogue()[code].at("far", "something is missing", remedy="look for it"),))
    assert [finding.code for finding in diagnose_with(ALL, troubled, [code]).findings] == [code]


@pytest.mark.parametrize("code", ["certificate-expires-soon", "mode-too-open", "slow-disk"])
def test_an_accepted_warning_is_listed_and_is_no_cause(code: str) -> None:
    diagnosis = diagnose_with(ALL, replace(TRIGGERS[code](), accepted_codes=(code,)))
    assert diagnosis.summary == "No problems found."
    assert {finding.code for finding in diagnosis.accepted} == {code}
