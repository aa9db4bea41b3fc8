"""An etcd that serves, but is ill: the rules on recorded counters and log lines, and the answer that doctor makes of them."""

import json
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from pathlib import Path

import pytest

from backstay.cli.output.diagnosis import as_text
from backstay.doctor import checks
from backstay.doctor.chain import Fault, Link, Role
from backstay.doctor.diagnosis import diagnose_with
from backstay.doctor.facts import Facts
from backstay.doctor.probes.vitals import is_delayed
from backstay.doctor.vitals.counters import Counters, Reading, period_until, reading_of
from backstay.doctor.vitals.diagnosed_causes import Cause, diagnose_causes
from backstay.doctor.vitals.episodes import Course
from backstay.doctor.vitals.log_events import EventKind, read_events
from backstay.doctor.vitals.member import Vitals
from backstay.errors.findings import Severity
from backstay.etcd.metrics_page import Metrics
from backstay.host import Process
from backstay.host.discovery import discover
from backstay.host.discovery.command_lines import arguments_of
from backstay.remote.diagnosis import ClusterDiagnosis, HostDiagnosis, with_stalls
from tests.support.incidents.doctor_triggers import TRIGGERS
from tests.support.incidents.vital_signs import MONTH, RECORDED, TIME, gained, lives, logged, recorded, watched
from tests.unit.doctor.healthy import facts, health, live, member, peer

SYNC = '{"level":"warn","msg":"slow fdatasync","took":"1.502554019s","expected-duration":"1s"}'
OLD_SYNC = "W | wal: sync duration of 1.502917255s, expected less than 1s"
HEARTBEAT = (
    '{"level":"warn","msg":"leader failed to send out heartbeat on time; took too long","exceeded-duration":"2.3s"}'
)
PUT = r'{"level":"warn","msg":"apply request took too long","took":"3.79s","request":"put:<key:\"k\" value_size:1 >"}'
LIST = r'{"msg":"apply request took too long","took":"2.7s","request":"key:\"/pods/\" ","response":"size:40002097"}'
OLD_LIST = r'W | etcdserver: read-only range request "key:\"/pods/\" " with result "size:40002097" took too long (1.5s) to execute'
DEFRAGMENTED = '{"level":"info","msg":"finished defragmenting directory","took":"3.813480639s"}'
ELECTED = "INFO: raft.node: e8dc87f1a5f81381 elected leader 4850e4caaa0082c5 at term 3"
THRICE = (3000, 2000, 1000)


def warned(members: Sequence[Vitals]) -> list[str]:
    lasting = (one for one in diagnose_causes(members) if one.course is not Course.OVER)
    return [f"{one.cause} {one.member.name}" if one.member else one.cause for one in lasting]


def screen(of: Facts) -> str:
    return " ".join(as_text(of, diagnose_with(checks.ALL, of), None, verbose=False).split())


@pytest.mark.parametrize("situation", RECORDED)
def test_recorded_counters_name_only_the_ill_member_and_only_while_they_are_recent(situation: str) -> None:
    expected = {
        "follower syncs in 0.3 s": ["slow-disk cp2"],
        "leader syncs in 1.5 s": ["slow-disk cp2"],
        "large lists": ["heavy-requests cp2"],
    }
    assert warned(recorded(situation)) == expected.get(situation, [])
    assert {one.member.name for one in diagnose_causes(recorded(situation)) if one.member} <= {"cp2"}
    assert diagnose_causes(gained(*RECORDED[situation], seconds=MONTH)) == []


def test_slow_round_trips_are_a_warning_once_requests_suffer() -> None:
    first, second, third = recorded("link adds 0.3 s")
    suffering = replace(second, log=logged((9, PUT), (5, PUT), (1, PUT))[1].log)
    assert warned((first, suffering, third)) == ["slow-network cp2"]


def test_a_cheap_disk_and_upkeep_are_silent() -> None:
    assert diagnose_causes(gained({"sync_milliseconds": 27_000})) == []
    assert diagnose_causes(recorded("snapshot and defragmentation")) == []
    assert diagnose_causes(logged(*((ago, line) for ago in THRICE for line in (SYNC, DEFRAGMENTED, PUT)))) == []


def test_stalls_that_come_only_with_backups_are_shown_but_are_no_warning() -> None:
    members = logged(*((ago, line) for ago in THRICE for line in ("sending database snapshot to client", SYNC, PUT)))
    assert warned(members) == []
    assert "just after a backup of cp2 started" in screen(facts(vitals=members))


def test_the_elections_of_a_rolling_restart_and_of_a_moved_leader_are_silent() -> None:
    readings = [
        Reading(time=TIME, started=TIME - 10 - 20 * count, counters=Counters(elections=count)) for count in (3, 1, 0)
    ]
    members = zip(recorded("quiet"), readings, strict=True)
    assert (
        diagnose_causes([replace(one, reading=now, periods=(period_until(now, None),)) for one, now in members]) == []
    )
    assert diagnose_causes(gained({"elections": 3, "leader_moves": 3}, {"elections": 3})) == []


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (SYNC, "slow-disk cp2"),
        (OLD_SYNC, "slow-disk cp2"),
        (HEARTBEAT, "process-starved cp2"),
        (PUT, "unknown"),
        (ELECTED, "unknown"),
    ],
)
def test_one_event_is_a_line_and_three_in_an_hour_are_a_warning(line: str, expected: str) -> None:
    assert screen(facts(vitals=logged((1000, line)))).startswith(
        "OK: etcd is accepting requests, but had problems recently. PAST:"
    )
    assert warned(logged(*((ago, line) for ago in THRICE))) == [expected]
    assert diagnose_causes(logged(*((ago + 3600, line) for ago in THRICE))) == []


def test_many_lines_of_one_stall_are_a_warning_only_just_after_it() -> None:
    assert warned(logged(*((ago, SYNC) for ago in range(30, 10, -2)))) == ["slow-disk cp2"]
    assert warned(logged(*((ago, SYNC) for ago in range(930, 910, -2)))) == []


def test_a_heartbeat_that_waits_for_a_sync_is_no_pause() -> None:
    assert warned(logged(*((ago, line) for ago in THRICE for line in (SYNC, HEARTBEAT)))) == ["slow-disk cp2"]


@pytest.mark.parametrize("line", [LIST, OLD_LIST])
def test_heavy_requests_are_named_by_their_keys_unless_they_are_rare_or_pages(line: str) -> None:
    assert "for /pods/" in screen(facts(vitals=logged(*((ago, line) for ago in range(20, 0, -1)))))
    assert diagnose_causes(logged(*((ago, line) for ago in range(3000, 0, -60)))) == []
    assert warned(logged(*((ago, line.replace("/pods/", f"/pods/{ago}")) for ago in range(20, 0, -1)))) == ["unknown"]


@pytest.mark.parametrize(
    ("last_words", "reason"),
    [
        ("", "no message logged"),
        ("panic: runtime error: index out of range", "index out of range"),
        ("etcd.service: Failed with result 'oom-kill'.", "killed by the kernel OOM killer"),
        ("etcd.service: Main process exited, code=killed, status=9/KILL", "9/KILL"),
    ],
)
def test_crashes_are_named_with_their_reason(last_words: str, reason: str) -> None:
    said = screen(facts(vitals=logged(*lives(4, last_words))))
    assert said.startswith("CAUSE: etcd on cp2 is crashing repeatedly PROOF: member cp2: 3 crashes")
    assert reason in said


def test_a_stop_and_a_failed_start_are_no_crashes() -> None:
    assert diagnose_causes(logged(*lives(4, "received signal; shutting down"), restarts=3)) == []
    assert diagnose_causes(logged(*lives(5, "panic: invalid page", serves=False), restarts=4)) == []


def test_the_kubelets_count_stands_for_the_logs_that_it_has_deleted() -> None:
    assert warned(logged(*lives(2), restarts=1)) == []
    assert warned(logged(*lives(2), restarts=12)) == ["etcd-crashes cp2"]


def test_without_a_log_only_starts_beyond_a_rolling_restart_count() -> None:
    readings = (Reading(time=TIME - ago, started=TIME - ago - 60, counters=Counters()) for ago in (*THRICE, 500))
    periods = tuple(period_until(reading, None) for reading in readings)
    first, *others = gained({}, {}, {})
    assert warned([replace(first, periods=periods), *others]) == ["unknown"]
    assert warned([replace(one, periods=periods) for one in (first, *others)]) == []


def test_a_slow_way_from_doctor_blames_no_member() -> None:
    assert warned(watched(answers=(0.4,) * 7, reads=(0.41,) * 7)) == []
    members = watched(answers=(0.001, 2.4, 0.001, 2.5), reads=(0.002,) * 4)
    assert warned([replace(one, observation=members[1].observation) for one in members]) == ["unknown"]


def test_reads_that_may_wait_for_a_disk_do_not_blame_the_network() -> None:
    assert warned(watched(Counters(syncs=4, sync_milliseconds=2000), answers=(0.001,) * 9, reads=(1.1,) * 9)) == [
        "unknown"
    ]


def test_waiting_for_a_processor_counts_only_if_it_does_harm() -> None:
    assert warned(watched(answers=(0.01,) * 9, reads=(0.02,) * 9, processor_wait=2)) == []
    assert warned(watched(answers=(0.2,) * 9, reads=(0.3,) * 9, processor_wait=2)) == ["process-starved cp2"]


def test_an_unknown_cause_comes_with_what_was_seen_what_is_sound_and_what_was_not_read() -> None:
    mismatch = '{"level":"warn","msg":"request cluster ID mismatch"}'
    unstable = facts(vitals=logged(*((ago, line) for ago in THRICE for line in (ELECTED, mismatch))))
    said = screen(unstable)
    assert said.startswith(
        "etcd is unhealthy, but doctor could not determine the cause. Observed symptoms: SEEN: 3 elections"
    )
    assert 'cp2: "request cluster ID mismatch" 3 times, last at 18:13 UTC' in said
    background = diagnose_with(checks.ALL, unstable).background
    assert background.fine == ("disk speed", "disk space", "quota", "certificates", "clock")
    assert background.log == '"request cluster ID mismatch" logged 3 times on cp2, last at 18:13 UTC'
    assert background.unread == ("the etcd log on cp1 and cp3",)


def test_writes_that_fail_now_are_a_warning() -> None:
    assert warned(watched(Counters(failed_writes=2))) == ["unknown"]


def test_a_stall_explains_a_read_that_has_timed_out_but_hides_no_error() -> None:
    for code, cause in (("member-slow", "slow-disk"), ("disk-full", "disk-full")):
        both = replace(TRIGGERS[code](), vitals=recorded("leader syncs in 1.5 s"))
        assert diagnose_with(checks.ALL, both).cause == cause


def test_the_most_important_warning_is_a_sentence() -> None:
    both = replace(TRIGGERS["certificate-expires-soon"](), private_paths=TRIGGERS["mode-too-open"]().private_paths)
    assert "certificate" in screen(both).partition("WARN:")[2].partition("ALSO: mode-too-open")[0]


def test_with_several_hosts_only_the_row_of_the_ill_member_has_a_cause() -> None:
    members = recorded("leader syncs in 1.5 s")
    sound = {"cause": "none", "sentence": "", "severity": Severity.NOTE}
    rows = (
        HostDiagnosis(host=own.name, vitals=tuple(replace(one, is_local=one is own) for one in members), **sound)
        for own in members
    )
    said = with_stalls(ClusterDiagnosis(hosts=tuple(rows), **sound), lambda row, ailment: row.host)
    assert [row.cause for row in said.hosts] == ["none", "slow-disk", "none"]
    assert (said.cause, said.severity, said.next_command) == ("slow-disk", Severity.WARNING, "cp2")


@pytest.mark.parametrize(("severity", "cause"), [(Severity.WARNING, "slow-disk"), (Severity.ERROR, "unknown")])
def test_a_slow_disk_explains_why_one_host_has_missed_a_member_but_no_error(severity: Severity, cause: str) -> None:
    members = watched(Counters(syncs=21, syncs_over_250ms=21))
    row = HostDiagnosis(host="cp3", vitals=members, cause="unknown", sentence="", severity=severity)
    missed = ClusterDiagnosis(hosts=(row,), cause="unknown", sentence="", severity=severity)
    assert with_stalls(missed, lambda row, ailment: "").cause == cause


@pytest.mark.parametrize("role", [Role.URGENT, Role.CAUSE, Role.SYMPTOM, Role.RISK])
@pytest.mark.parametrize("link", Link)
def test_with_several_hosts_a_slow_disk_overrides_no_fault_of_the_chain(link: Link, role: Role) -> None:
    members = watched(Counters(syncs=21, syncs_over_250ms=21))
    found = {"cause": "port-taken", "sentence": "", "severity": Severity.ERROR, "fault": Fault(link=link, role=role)}
    row = HostDiagnosis(host="cp3", vitals=members, **found)
    said = with_stalls(ClusterDiagnosis(hosts=(row,), **found), lambda row, ailment: "")
    assert (said.cause, said.hosts[0].cause) == ("port-taken", "port-taken")


@pytest.mark.parametrize(("answering", "cause"), [(3, "slow-disk"), (2, "unknown")])
def test_on_one_host_a_slow_disk_explains_a_missed_read_only_if_all_members_are_up(answering: int, cause: str) -> None:
    urls = {number: f"https://10.0.0.{number}:2380" for number in (3, 4)}
    listed = (member(2), *(member(number, name=f"cp{number}", peer=url) for number, url in urls.items()))
    peers = tuple(peer(f"cp{one}", url, listens=True, serves=one == 4, ids=(2, 3, 4)) for one, url in urls.items())
    vitals = watched(Counters(syncs=21, syncs_over_250ms=21))[:answering]
    assert diagnose_with(checks.ALL, facts(live=live([health()], listed), peers=peers, vitals=vitals)).cause == cause


def test_the_slow_requests_of_etcd_3_4_are_one_complaint_that_says_something() -> None:
    put = 'W | etcdserver: request "put:<key:>" with result "size:5" took too long (300ms) to execute'
    lines = [f"{datetime.fromtimestamp(TIME - 9):%Y-%m-%d %H:%M:%S.%f} {line}" for line in (put, OLD_LIST)]
    assert read_events(lines, TIME - 100, TIME).complaint == (2, TIME - 9, "took too long")


def test_the_local_times_of_etcd_3_4_are_read() -> None:
    local = datetime.fromtimestamp(TIME - 60)
    lines = [
        f"{local:%Y-%m-%d %H:%M:%S.%f} {OLD_SYNC}",
        "2026-13-45T99:00:00Z",
        f"raft{local:%Y/%m/%d %H:%M:%S} {ELECTED}",
    ]
    events = read_events(lines, TIME - 100, TIME).events
    assert [event[:2] for event in events] == [(EventKind.SLOW_SYNC, TIME - 60), (EventKind.ELECTION, TIME - 60)]


def test_the_metrics_of_a_proxy_or_of_another_member_are_not_those_of_this_one() -> None:
    page = Metrics('etcd_server_id{server_id="a1"} 1\netcd_network_client_grpc_sent_bytes_total 1.2e+09\n')
    assert reading_of(page, "a1", TIME).counters.sent_bytes == 1_200_000_000
    assert reading_of(page, "b2", TIME) is reading_of(Metrics("<html>"), "a1", TIME) is None


@pytest.mark.parametrize("proxy", ["grpc-proxy", "gateway"])
def test_a_proxy_is_not_a_member(proxy: str, tmp_path: Path) -> None:
    words = ("/usr/bin/etcd", proxy, "start", "--endpoints=10.0.0.1:2379")
    assert facts(processes=(Process(7, "etcd", words, 0),)).etcd_processes == ()
    assert arguments_of("etcd", words) is None
    unit, manifest = tmp_path / "etc/systemd/system/etcd.service", tmp_path / "etc/kubernetes/manifests/etcd-proxy.yaml"
    pod = {"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{"name": "etcd", "command": words}]}}
    for file, content in ((unit, f"[Service]\nExecStart={' '.join(words)}\n"), (manifest, json.dumps(pod))):
        file.parent.mkdir(parents=True)
        file.write_text(content)
    assert (discover(tmp_path).found, discover(tmp_path).findings) == ((), ())


def test_with_several_hosts_a_host_can_accept_its_slow_disk() -> None:
    sound = {"cause": "none", "sentence": "", "severity": Severity.NOTE}
    members = watched(Counters(syncs=21, syncs_over_250ms=21))
    row = HostDiagnosis(host="cp3", vitals=members, accepted_codes=("slow-disk",), **sound)
    said = with_stalls(ClusterDiagnosis(hosts=(row,), **sound), lambda row, ailment: "")
    assert (said.cause, said.severity, said.hosts[0].accepted[0].code) == ("none", Severity.NOTE, "slow-disk")


@pytest.mark.parametrize("waiting", [0, 2])
def test_streamed_lists_are_heavy_only_if_they_are_slow(waiting: int) -> None:
    """etcd 3.7 neither logs nor counts the slow calls of RangeStream."""
    first, second, third = watched(Counters(syncs=90, sent_bytes=1_200_000_000, requests={"RangeStream": 30}))
    period = replace(second.observation.period, open_requests={"RangeStream": waiting})
    second = replace(second, observation=replace(second.observation, period=period))
    causes = [ailment.cause for ailment in diagnose_causes((first, second, third))]
    assert causes == ([Cause.REQUESTS] if waiting else [])


@pytest.mark.parametrize(("last_read", "expected"), [(2.5, True), (0.4, False)])
def test_a_stall_of_only_the_last_read_makes_doctor_watch_longer(last_read: float, expected: bool) -> None:
    _, stalled, _ = watched(answers=(0.002,) * 28, reads=(*(0.008,) * 27, last_read))
    assert is_delayed(stalled) is expected
