"""Every finding of doctor has facts that trigger it; a healthy host triggers none."""

import importlib
import pkgutil
from dataclasses import replace
from pathlib import Path

import pytest

from backstay.doctor import checks, rule, rules, signatures, subjects
from backstay.doctor.diagnosis import diagnose, run_checks
from backstay.doctor.facts import BackupFacts, Facts, History
from backstay.doctor.subjects import quota, releases
from backstay.errors.findings import FindingKind, Severity
from backstay.errors.unknown import Unknown
from backstay.findings import doctor_cluster, doctor_control_plane, doctor_host, doctor_storage
from backstay.host import Listener
from backstay.host.discovery import InstallationKind
from tests.support.incidents.doctor_triggers import HOUR, OTHER_URL, TRIGGERS, backups, codes
from tests.unit.doctor import healthy
from tests.unit.doctor.healthy import DISK, INSTALLATION, NOW, URL, facts, hashed, health, live

OF_THE_VERDICT = "not-healthy"
"""No check reports it: test_all_clear.py triggers it."""


def declared() -> set[str]:
    """The codes that doctor's checks report. The search for the installation has its own tests."""
    modules = (doctor_cluster, doctor_control_plane, doctor_host, doctor_storage)
    codes = {each.code for module in modules for each in vars(module).values() if isinstance(each, FindingKind)}
    return (codes | {"history-break"}) - {OF_THE_VERDICT, "installation-unreadable"}


def test_a_healthy_host_has_no_findings() -> None:
    assert run_checks(checks.ALL, healthy.FACTS) == ()


@pytest.mark.parametrize("code", sorted(TRIGGERS))
def test_every_finding_has_a_trigger(code: str) -> None:
    assert code in codes(TRIGGERS[code]())


@pytest.mark.parametrize(
    ("release", "history", "step"),
    [
        ("3.6", History(v2_keys=("/1",)), "delete the v2 keys before upgrading to etcd 3.6"),
        ("3.5", History(storage_version="3.6.0"), "backstay ctl downgrade enable"),
        ("3.7", History(old_entry=12), "before upgrading, run etcd 3.6"),
        ("3.6", History(learners=("b", "c")), "before upgrading, start every member"),
    ],
)
def test_before_an_upgrade_no_step_is_for_an_etcd_that_already_fails(release: str, history: History, step: str) -> None:
    (found,) = releases.upgrade.examine(facts(release="3.6.16", upgrade_to=release, history=history))
    assert step in found.remedy
    assert "again" not in found.remedy
    assert "recover" not in found.remedy


def test_no_finding_is_without_a_trigger() -> None:
    assert declared() == set(TRIGGERS)


def test_every_check_has_a_name_of_its_own() -> None:
    names = [check.name for check in checks.ALL]
    assert len(names) == len(set(names))


def test_hashes_at_different_compact_revisions_are_not_compared() -> None:
    hashes = {URL: hashed(1), OTHER_URL: hashed(2, compact_revision=4500)}
    assert "hashes-differ" not in codes(facts(hashes=hashes))


def test_a_foreign_listener_on_another_address_does_not_hide_a_running_etcd() -> None:
    both = facts(listeners=(Listener("127.0.0.1", 2379, 100), Listener("10.9.9.9", 2379, 200)))
    assert "port-taken" not in codes(both)


def test_an_etcd_that_listened_a_moment_ago_is_no_other_program() -> None:
    """It crashes again and again: its process is gone when the processes are looked at."""
    gone = codes(facts(processes=(), listeners=(Listener("10.0.0.1", 2379, 100),)))
    assert "port-taken" not in gone
    assert "etcd-not-running" in gone


def test_a_fresh_backup_of_another_cluster_does_not_count() -> None:
    theirs, own = replace(healthy.BACKUP, cluster="c2"), replace(healthy.BACKUP, cluster="1")
    shared = facts(backups=(BackupFacts(Path("/backup"), (theirs,), DISK),))
    assert "no-backup" in codes(shared)
    assert shared.newest_backup is None, "nobody is told to recover from it"
    assert "no-backup" not in codes(replace(shared, backups=(BackupFacts(Path("/backup"), (theirs, own), DISK),)))


def test_an_older_good_backup_does_not_hide_that_the_newest_is_bad() -> None:
    assert "backup-invalid" in codes(backups((HOUR, 10, "cut short"), (2 * HOUR, 200 << 20, "")))


def test_facts_of_a_snapshot_alone_are_judged_without_a_host() -> None:
    assert run_checks(checks.ALL, Facts(now=NOW)) == ()


@pytest.mark.parametrize(
    ("version", "fixed"),
    [("3.5.1", ["3.5.32"]), ("3.5.24", ["3.5.32"]), ("3.5.31", ["3.5.32"]), ("3.6.4", ["3.6.11"]), ("3.6.10", ["3.6.11"]),
     ("3.5.35", []), ("3.6.16", []), ("3.7.3", [])],
)  # fmt: skip
def test_a_release_is_known_to_be_bad_until_the_one_that_its_makers_name(version: str, fixed: list[str]) -> None:
    found = run_checks((releases.releases,), facts(live=live([health(version=version)])))
    assert [each.evidence.partition("fixed in ")[2].rstrip(")") for each in found] == fixed


def test_every_rule_has_one_place_among_the_priorities_and_every_check_runs() -> None:
    modules = [
        importlib.import_module(f"{subjects.__name__}.{each.name}") for each in pkgutil.iter_modules(subjects.__path__)
    ]
    values = [each for module in modules for each in vars(module).values()]
    assert sorted(map(id, rules.RULES)) == sorted({id(each) for each in values if isinstance(each, rule.Rule)})
    assert set(checks.ALL) == {each for each in values if isinstance(each, rule.Check)}


def test_every_signature_leads_to_a_rule() -> None:
    assert {each.proves for each in signatures.ALL} <= {kind for each in rules.RULES for kind in each.proven_by}


@pytest.mark.parametrize("history", [History(unread="the log is gone"), Unknown("the versions", "no answer in time")])
def test_what_was_not_read_is_not_called_fit_for_an_upgrade(history: History | Unknown) -> None:
    of = facts(release="3.5.35", upgrade_to="3.6", history=history)
    (found,) = findings = run_checks([releases.upgrade], of)
    assert (found.severity, diagnose(findings, of).cause) == (Severity.WARNING, "check-not-run")


def test_without_kubernetes_the_repair_of_a_full_quota_names_the_setting_that_prevents_it() -> None:
    unit = facts(installation=replace(INSTALLATION, kind=InstallationKind.SYSTEMD), api_server=None)
    assert "--auto-compaction-retention" in quota.free_space(unit).prevention
    assert not quota.free_space(facts()).prevention
