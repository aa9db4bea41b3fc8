"""The facts of `doctor` state their periods, causes are counted like their symptoms, and log messages stay complete."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from unittest.mock import Mock

import pytest

from backstay.cli.commands.doctor_hosts import _text
from backstay.cli.output.fact_sheet import sheet_lines
from backstay.doctor import checks
from backstay.doctor.diagnosis import diagnose_with
from backstay.doctor.facts import Facts
from backstay.doctor.sheet.cells import Cell, FactSheet, Row
from backstay.doctor.sheet.collector import sheet_of
from backstay.doctor.vitals.counters import Counters
from backstay.doctor.vitals.diagnosed_causes import diagnose_causes
from backstay.doctor.vitals.episodes import Course
from backstay.doctor.vitals.load import load_of
from backstay.doctor.vitals.member import Vitals
from backstay.errors.findings import Severity
from backstay.etcd.metrics_page import Metrics
from backstay.findings.doctor_cluster import OPEN_CLIENT_PORT
from backstay.remote.diagnosis import SERVES, ClusterDiagnosis, HostDiagnosis
from backstay.remote.statefulset.pod_facts import _last_warning
from backstay.verdict.state import MemberState, Status
from tests.support.incidents.vital_signs import TIME, gained, logged, watched
from tests.unit.doctor.healthy import NOW, facts

SLOW_SYNC = '{"level":"warn","msg":"slow fdatasync","took":"6.001s","expected-duration":"1s"}'
INACTIVE = (
    '{"level":"warn","msg":"peer became inactive (message send to peer failed)","peer-id":"3",'
    '"error":"failed to write 3 on stream MsgApp v2 (write tcp 10.0.0.2:2380->10.0.0.3:41022: i/o timeout)"}'
)


def cell_of(of: Facts, row: Row, member: str = "cp2") -> Cell:
    (cell,) = (cell for cell in sheet_of(of).cells_in(row) if cell.member == member)
    return cell


def stalled_in_turn(elections: int) -> tuple[Vitals, ...]:
    """Each member has logged one slow sync, ten seconds after the previous member."""
    members = gained(*[{"elections": elections}] * 3)
    logs = (logged((600 - 10 * number, SLOW_SYNC))[1].log for number in range(3))
    return tuple(replace(member, log=log) for member, log in zip(members, logs, strict=True))


def lasting_causes(members: tuple[Vitals, ...]) -> set[str]:
    return {ailment.cause for ailment in diagnose_causes(members) if ailment.course is not Course.OVER}


def test_slow_syncs_of_successive_leaders_explain_their_elections() -> None:
    assert lasting_causes(stalled_in_turn(elections=3)) == {"slow-disk"}
    assert lasting_causes(gained(*[{"elections": 3, "syncs_over_1s": 1}] * 3)) == {"slow-disk"}


def test_one_shared_stall_without_elections_is_no_warning() -> None:
    assert lasting_causes(stalled_in_turn(elections=0)) == set()


def test_the_syncs_row_covers_the_hour_of_the_symptoms() -> None:
    cell = cell_of(facts(vitals=stalled_in_turn(elections=3)), Row.SYNCS)
    assert cell.is_marked
    assert cell.text == "1 took up to 6.0 s in the last hour; 1 ms since startup"


def test_a_sync_beyond_the_last_bucket_is_shown() -> None:
    page = "\n".join(
        f'etcd_disk_wal_fsync_duration_seconds_bucket{{le="{bound}"}} {count}'
        for bound, count in (("8.192", 1), ("+Inf", 2))
    )
    member = replace(watched(Counters(syncs=2, sync_milliseconds=9000))[1], watched_load=load_of(Metrics(page)))
    assert cell_of(facts(vitals=(member,)), Row.SYNCS).text == "4.5 s, longest over 8.2 s now"


def test_a_lost_peer_connection_is_marked_with_its_error_beside_a_symptom() -> None:
    first, second, third = logged((30, INACTIVE))
    assert not sheet_of(facts(vitals=(first, second, third))).marked

    failing = replace(third, observation=replace(third.observation, failures=("no answer",) * 3))
    cell = cell_of(facts(vitals=(first, second, failing)), Row.PEERS)
    assert cell.is_marked
    assert "i/o timeout" in cell.text


def test_a_timestamp_names_its_file() -> None:
    of = facts(changed=NOW - timedelta(hours=1), changed_file=Path("/etc/kubernetes/manifests/etcd.yaml"))
    text = cell_of(of, Row.SETTINGS, "control-plane").text
    assert "etcd.yaml last changed 20 Nov 17:30 UTC" in text
    assert "next to expire: server.crt" in text


@pytest.mark.parametrize("count", [1, 3])
def test_normal_values_are_shortened_before_a_log_message(count: int) -> None:
    rows = [row for row in Row if row is not Row.LOG]
    cells = [
        Cell(row=row, member=f"cp{number}", text=f"usual {number} " * 20) for row in rows for number in range(count)
    ]
    message = Cell(row=Row.LOG, member="cp0", text=f'2 times "{"lost connection " * 12}: timeout"')
    lines = sheet_lines(FactSheet.of([*cells, message]), 80, 21)
    assert len(lines) <= 21
    assert lines[-1].endswith('timeout"')


def test_a_repeated_event_is_dated_by_its_series() -> None:
    event = {
        "type": "Warning",
        "involvedObject": {"name": "etcd-0"},
        "message": "0/3 nodes are available",
        "eventTime": f"{NOW - timedelta(hours=5):%Y-%m-%dT%H:%M:%SZ}",
        "series": {"lastObservedTime": f"{NOW - timedelta(minutes=5):%Y-%m-%dT%H:%M:%SZ}"},
    }
    statefulset = Mock(**{"api.call.return_value.body": {"items": [event]}})
    assert _last_warning(statefulset, "etcd-0", TIME) == "0/3 nodes are available"


def problems(cluster_cause: str, *rows: HostDiagnosis) -> list[str]:
    diagnosis = ClusterDiagnosis(cause=cluster_cause, sentence="", severity=Severity.WARNING, hosts=rows)
    return [line.split()[-1] for line in _text(diagnosis, (), verbose=False).splitlines()[1 : len(rows) + 1]]


def row(cause: str, status: Status) -> HostDiagnosis:
    return HostDiagnosis(
        host="cp",
        state=SERVES,
        cause=cause,
        sentence="",
        severity=Severity.WARNING,
        findings=(OPEN_CLIENT_PORT.at("etcd", "no client certificates"),),
        seen=MemberState(host="cp", name="cp", status=status),
    )


def test_the_problem_column_shows_warnings_only_without_an_outage() -> None:
    assert problems("none", row("none", Status.SERVES)) == ["open-client-port"]
    assert problems("slow-disk", row("none", Status.SERVES)) == ["none"]


def test_the_problem_column_blames_a_timeout_only_on_the_member_that_timed_out() -> None:
    rows = (row("deadline-exceeded", Status.SERVES), row("deadline-exceeded", Status.RUNS))
    assert problems("unknown", *rows) == ["none", "deadline-exceeded"]


def test_a_healthy_host_has_none_of_these_marks() -> None:
    assert diagnose_with(checks.ALL, facts(vitals=gained({}, {}, {}))).sheet.marked == []
