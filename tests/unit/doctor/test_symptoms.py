"""Symptoms decide the exit status without any rule for a cause, their evidence is shown, and ordinary days have none."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from backstay.cli.output.diagnosis import as_text
from backstay.doctor import checks
from backstay.doctor.diagnosis import diagnose_with, run_checks
from backstay.doctor.facts import Facts
from backstay.doctor.probes.disks import private_paths
from backstay.doctor.subjects import releases
from backstay.doctor.vitals.counters import Counters, Period, period_until, reading_of
from backstay.doctor.vitals.member import Vitals
from backstay.doctor.vitals.symptoms import find_symptoms
from backstay.errors.findings import Severity, worst
from backstay.errors.suggest import Command
from backstay.etcd.metrics_page import Metrics
from backstay.host.discovery import InstallationKind
from backstay.remote.diagnosis import SERVES, HostDiagnosis, conclude
from backstay.verdict.state import MemberState, Status
from tests.support.incidents.doctor_triggers import TRIGGERS
from tests.support.incidents.vital_signs import TIME, gained, lives, logged, watched
from tests.support.incidents.without_causes import without_causes
from tests.unit.doctor.healthy import INSTALLATION, NOW, SERVER_CERTIFICATE, facts

SIGNAL = "received signal; shutting down"
IN_USE = '{"level":"fatal","msg":"discovery failed","error":"bind: address already in use"}'
LOGIN = '{"level":"warn","msg":"request stats","time spent":"2.1s","response type":"/etcdserverpb.Auth/Authenticate"}'
HARMLESS = (
    '{"level":"warn","msg":"Running http and grpc server on single port. This is not recommended for production."}'
)
ELECTED = "raft.node: 1 elected leader 1 at term 2"
SLOW_READS = watched(answers=(0.001,) * 9, reads=(0.4,) * 9)


def screen(of: Facts) -> str:
    return " ".join(as_text(of, diagnose_with(checks.ALL, of), None, verbose=False).split())


def with_reading(members: Sequence[Vitals], heartbeat: float = 0.1, **changes: object) -> tuple[Vitals, ...]:
    first, second, third = members
    return first, replace(second, heartbeat_seconds=heartbeat, reading=replace(second.reading, **changes)), third


def calls(service: str, method: str, *, waiting: int = 0, code: str = "OK") -> tuple[Vitals, ...]:
    """In six seconds, cp2 has given 30 answers with this `code`."""
    kind = "server_stream" if method == "RangeStream" else "unary"
    labels = f'grpc_method="{method}",grpc_service="{service}",grpc_type="{kind}"'
    before, after = (
        Metrics(
            f'etcd_server_id{{server_id="2"}} 1\ngrpc_server_started_total{{{labels}}} {answered + waiting}\n'
            f'grpc_server_handled_total{{grpc_code="{code}",{labels}}} {answered}\n'
        )
        for answered in (100, 130)
    )
    period = period_until(reading_of(after, "2", TIME), reading_of(before, "2", TIME - 6))
    first, second, third = watched()
    return first, replace(second, observation=replace(second.observation, period=period)), third


ILL = {
    "RangeStream requests take about 4 s": calls("etcdserverpb.KV", "RangeStream", waiting=20),
    "4 restarts in its log": logged(*lives(5, SIGNAL)),
    "5 restarts in total": logged(*lives(2, SIGNAL), restarts=5),
    "3 crashes": logged(*lives(4)),
    "address already in use": logged((9, HARMLESS), (8, HARMLESS), (7, IN_USE)),
    "907 open files (limit 1,024)": with_reading(watched(), open_files=907, most_files=1024),
    "reads take 0.4 s": with_reading(SLOW_READS, heartbeat=0.5),
    "3 of doctor's requests failed": watched(answers=(3.0,) * 2, failures=("no answer",) * 3),
    "slowest: Authenticate": logged((9, LOGIN), (6, LOGIN), (3, LOGIN)),
    "Authenticate requests take about 2 s": calls("etcdserverpb.Auth", "Authenticate", waiting=10),
    "30 of 30 Put requests failed": calls("etcdserverpb.KV", "Put", code="Unavailable"),
    "21 of 21 fsyncs": watched(Counters(syncs=21, syncs_over_250ms=21)),
}
ORDINARY = {
    "clients hang up": gained({"failed_writes": 3}),
    "clients hang up now": watched(Counters(syncs=9, failed_writes=3)),
    "clients wait for a lock": calls("v3lockpb.Lock", "Lock", waiting=10),
    "clients ask for a compacted revision": calls("etcdserverpb.KV", "Range", code="OutOfRange"),
    "first election": logged(*lives(1), (280, ELECTED)),
    "reboot of an old pod": logged(*lives(2), restarts=12, booted=TIME - 320),
    "new certificates": logged(*lives(6, SIGNAL), restarts=12, changed=TIME - 320),
    "another member restarts": logged((90, ELECTED), (60, "peer became active")),
    "members without metrics restart": gained({"elections": 2, "disconnects": {"2": 1, "3": 1}}),
    "far apart on purpose": with_reading(SLOW_READS, heartbeat=0.5, has_distant_peer=True),
}


@pytest.mark.parametrize("fact", ILL)
def test_a_symptom_is_a_warning_with_its_member_and_its_fact(fact: str) -> None:
    ill = facts(vitals=ILL[fact])
    with without_causes():
        assert worst(run_checks(checks.ALL, ill)) is Severity.WARNING
        said = screen(ill)
    assert fact in said.partition("cp2: ")[2]
    assert "single port" not in said


@pytest.mark.parametrize("fact", ILL)
def test_a_cause_hides_no_symptom(fact: str) -> None:
    assert fact in screen(replace(TRIGGERS["alarm-nospace"](), vitals=ILL[fact]))


@pytest.mark.parametrize("day", ORDINARY)
def test_an_ordinary_day_has_no_symptom(day: str) -> None:
    assert find_symptoms(ORDINARY[day]) == []


def test_new_settings_excuse_no_crash() -> None:
    assert "3 crashes" in screen(facts(vitals=logged(*lives(4), changed=TIME)))


def test_changed_files_are_shown_only_with_a_symptom() -> None:
    changed = facts(newer_files=(Path("/pki/ca.crt"),))
    assert "ca.crt" not in screen(changed)
    assert "changed since startup: ca.crt" in screen(replace(changed, vitals=SLOW_READS))


def test_a_new_ca_leads_to_a_restart() -> None:
    assert "FIX: restart etcd" in screen(TRIGGERS["authority-not-loaded"]())


@pytest.mark.parametrize("code", ["manifest-unsealed", "release-defect", "v2-content-ahead"])
def test_a_precaution_is_a_note(code: str) -> None:
    assert {one.severity for one in run_checks(checks.ALL, TRIGGERS[code]()) if one.code == code} == {Severity.NOTE}


@pytest.mark.parametrize(("release", "cause"), [("3.6.5", "release-defect"), ("3.6.16", "none")])
def test_a_defect_counts_before_the_upgrade_that_it_endangers(release: str, cause: str) -> None:
    assert diagnose_with([releases.upgrade], facts(release=release, upgrade_to="3.7")).cause == cause


@pytest.mark.parametrize(("days_left", "severity"), [(15, Severity.NOTE), (3, Severity.ERROR)])
def test_a_certificate_that_openshift_renews_counts_only_when_it_is_overdue(days_left: int, severity: Severity) -> None:
    end = NOW + timedelta(days=days_left)
    short = replace(SERVER_CERTIFICATE, not_before=end - timedelta(days=30), not_after=end)
    host = facts(installation=replace(INSTALLATION, kind=InstallationKind.OPENSHIFT), certificates=(short,))
    assert worst(run_checks(checks.ALL, host)) is severity


@pytest.mark.parametrize(("mode", "is_shielded"), [(0o700, True), (0o711, False)])
def test_a_closed_directory_shields_the_keys_in_it(mode: int, is_shielded: bool, tmp_path: Path) -> None:
    key = tmp_path / "ssl/key.pem"
    key.parent.mkdir()
    key.touch()
    key.chmod(0o644)
    key.parent.chmod(mode)
    (found,) = private_paths(replace(INSTALLATION, paths={"key-file": key}), None, tmp_path)
    assert found.is_shielded is is_shielded


def row(host: str, cause: str, severity: Severity = Severity.ERROR, **more: object) -> HostDiagnosis:
    seen = MemberState(host=host, name=host, status=Status.RUNS, is_examined=True)
    return HostDiagnosis(host=host, cause=cause, sentence=cause, severity=severity, seen=seen, **more)


def test_the_timeout_of_one_host_does_not_displace_the_cause_of_the_others() -> None:
    late = row("cp1", "checks-unfinished", Severity.WARNING, is_unfinished=True)
    others = [row(host, "quota-exceeded", state=SERVES) for host in ("cp2", "cp3")]
    assert conclude([late, *others], Command("--hosts cp1,cp2,cp3"), None).cause == "quota-exceeded"


def test_a_lossy_link_is_not_called_a_firewall() -> None:
    rows = [row("cp1", "member-unreachable", state=SERVES), row("cp2", "slow-network", Severity.WARNING, state=SERVES)]
    assert conclude(rows, Command("--hosts cp1,cp2"), None).cause == "slow-network"


def test_lost_packets_are_shown_beside_any_cause() -> None:
    assert "to cp3: packet loss in 11 of 30 connection attempts" in screen(
        replace(TRIGGERS["disk-full"](), lost_connections={"cp3": 11})
    )


def test_the_starts_that_the_metrics_show_before_a_repair_are_no_symptom() -> None:
    first, second, third = watched()
    starts = (
        Period(start=TIME - ago - 60, end=TIME - ago, gain=Counters(), is_since_start=True)
        for ago in range(600, 0, -120)
    )
    second = replace(second, log=None, periods=tuple(starts))
    assert [one.fact for one in find_symptoms((first, second, third))] == ["5 starts in the last hour"]
    assert find_symptoms((first, replace(second, repaired=TIME - 150), third)) == []


def test_the_remedy_of_a_warning_stands_right_below_it_and_the_last_line_does_not_repeat_it() -> None:
    clock = screen(replace(TRIGGERS["clock-unsynchronized"](), vitals=[replace(one, log=None) for one in watched()]))
    assert "not synchronised) TO DO: install and start chrony" in clock
    assert clock.endswith("NEXT: sudo timedatectl set-ntp true")
    assert "NEXT" not in screen(TRIGGERS["no-backup"]())
