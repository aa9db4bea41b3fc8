"""The fact sheet: it shows what doctor saw without any rule, fits on a screen, and has no secret."""

import socket
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.cli.output.diagnosis import as_data, as_text
from backstay.cli.output.fact_sheet import sheet_lines
from backstay.doctor import checks
from backstay.doctor.chain import Role
from backstay.doctor.diagnosis import CAUSES, diagnose_with
from backstay.doctor.facts import Facts, StoredFacts
from backstay.doctor.probes import members
from backstay.doctor.probes.kubelet_events import probe_failure
from backstay.doctor.repairs.etcd_start import has_other_reason
from backstay.doctor.repairs.steps import Repair, WriteFile
from backstay.doctor.sheet.cells import Cell, FactSheet, Row
from backstay.doctor.sheet.collector import sheet_of
from backstay.doctor.sheet.relevance import reads_log
from backstay.doctor.vitals.counters import Counters
from backstay.doctor.vitals.load import load_of
from backstay.doctor.vitals.log_events import Complaint, RecentLog
from backstay.doctor.vitals.member import Vitals
from backstay.doctor.vitals.symptoms import find_symptoms
from backstay.etcd.connection_options import ConnectionOptions, Credentials, Endpoint
from backstay.etcd.health import EndpointHealth
from backstay.etcd.metrics_page import Metrics
from backstay.formats.wal import Metadata
from backstay.host.container_exit import ContainerExit
from backstay.host.discovery import HostFiles, InstallationKind
from backstay.host.discovery.static_pod import read_etcd
from backstay.host.logs import message_of, parse_log
from backstay.recover.bootstrap.survivors import NO_LOG
from backstay.runtime.clock import SystemClock
from backstay.text.values import ClusterId, MemberId
from tests.support.incidents.doctor_triggers import FORBIDDEN, TRIGGERS, own_files
from tests.support.incidents.vital_signs import gained, lives, logged, watched
from tests.unit.doctor.healthy import API_SERVER, FACTS, INSTALLATION, NOW, URL, api_server, facts, live, log_of, peer

REFUSED = EndpointHealth(
    Endpoint.parse(URL), problem=errors.EndpointUnreachable("cannot connect", why="Connection refused")
)
DOWN = facts(live=live([REFUSED]), processes=(API_SERVER,), listeners=())
FROZEN_CAUSES = Path(__file__).with_name("causes.txt")


def screen(of: Facts, *, verbose: bool = False) -> str:
    return as_text(of, diagnose_with(checks.ALL, of), None, verbose=verbose)


def texts(of: Facts, row: Row) -> list[str]:
    return [f"{'! ' * cell.is_marked}{cell.text}" for cell in sheet_of(of).cells_in(row)]


def test_the_causes_are_frozen() -> None:
    assert sorted(CAUSES) == FROZEN_CAUSES.read_text().split()


def test_a_sound_cluster_has_no_mark_and_shows_its_sheet_only_on_request() -> None:
    sound = facts(vitals=gained({}, {}, {}))
    assert sheet_of(sound).marked == []
    assert screen(FACTS) == "OK:    No problems found."
    assert "database     210 MB of 2.1 GB; revision 5000" in screen(FACTS, verbose=True)


def test_a_proven_cause_with_its_remedy_needs_no_sheet() -> None:
    assert "supervisor" not in screen(TRIGGERS["disk-full"]())
    assert "supervisor" in screen(DOWN)


@pytest.mark.parametrize("code", sorted(TRIGGERS))
def test_every_screen_fits_and_json_has_the_same_rows_in_every_case(code: str) -> None:
    of = TRIGGERS[code]()
    diagnosis = diagnose_with(checks.ALL, of)
    lines = as_text(of, diagnosis, None, verbose=False).splitlines()
    assert len(lines) <= (30 if len(diagnosis.sheet.members) <= 1 else 40)
    if "" in lines:  # it has a sheet
        assert [line for line in lines if len(line) > 80 and "`" not in line and not line.startswith("NEXT")] == []
    rows = [cell["row"] for cell in as_data(of, checks.ALL, diagnosis, None, None)["sheet"]]
    assert rows == [str(row) for row in Row for _ in diagnosis.sheet.members]


@pytest.mark.parametrize("count", [1, 3, 5])
def test_a_full_sheet_is_cut_to_its_lines_and_keeps_what_is_marked(count: int) -> None:
    cells = [
        Cell(row=row, member=f"cp{number}", text=f"usual {number} " * 20) for row in Row for number in range(count)
    ]
    fatal = Cell(row=Row.LAST_END, member="cp0", text="the decisive words " * 3, is_marked=True, is_local=True)
    lines = sheet_lines(FactSheet.of([*cells, fatal]), 80, 18)
    assert len(lines) <= 18
    assert max(map(len, lines)) <= 80
    assert any("! " in line and "the decisive words" in line for line in lines)


def test_syncs_below_every_limit_of_the_rules_are_shown_and_marked_beside_slow_requests() -> None:
    members = watched(Counters(syncs=60, sync_milliseconds=5220, slow_requests=40))
    page = "\n".join(
        f'etcd_disk_wal_fsync_duration_seconds_bucket{{le="{bound}"}} {count}'
        for bound, count in (("0.064", 20), ("0.128", 55), ("0.256", 60), ("0.512", 60), ("+Inf", 60))
    )
    slow = facts(vitals=(replace(members[1], watched_load=load_of(Metrics(page)), log_command="journalctl -u etcd"),))
    assert texts(slow, Row.SYNCS) == ["! 87 ms, up to 256 ms now"]
    assert screen(replace(slow, sync_seconds=())).endswith("NEXT:  sudo backstay doctor --probe")


def test_two_quick_restarts_forbid_an_all_clear_and_show_the_address_of_the_probe() -> None:
    flags = {**INSTALLATION.flags, "listen-metrics-urls": "http://10.0.0.1:2381"}
    etcd = replace(INSTALLATION, flags=flags, liveness_url="http://127.0.0.1:2381")
    killed = facts(installation=etcd, vitals=logged(*lives(2, "received signal; shutting down"), restarts=2))
    said = " ".join(screen(killed).split())
    assert said.startswith("OK: etcd is accepting requests, but some readings are unusual.")
    assert "2 restarts" in said
    warned = replace(killed, private_paths=TRIGGERS["mode-too-open"]().private_paths)
    assert screen(warned).startswith("OK:    etcd is accepting requests, but some readings are unusual.")
    assert "the liveness probe checks 127.0.0.1:2381, but etcd listens on 10.0.0.1:2381" in said


def test_quick_restarts_that_may_be_upkeep_are_named_but_not_marked() -> None:
    restarted = facts(vitals=logged(*lives(3, "received signal; shutting down")))
    assert sheet_of(restarted).marked == []
    assert screen(restarted).splitlines() == [
        "OK:    No problems found.",
        "PAST:  cp2 has just restarted (2 restarts in total)",
    ]


def test_a_failed_probe_is_quoted_only_if_the_kubelet_has_just_ended_etcd_for_it() -> None:
    def events(*messages: str) -> list[dict[str, str]]:
        return [{"lastTimestamp": NOW.isoformat(), "message": message} for message in messages]

    now = NOW.timestamp()
    failed = events("Startup probe failed: refused", 'Liveness probe failed: Get "/livez": refused')
    killed = failed + events("Container etcd failed liveness probe, will be restarted")
    assert probe_failure(killed, now) == "Liveness probe failed: Get /livez: refused"
    assert probe_failure(failed, now) == probe_failure(killed, now + 3600) == ""
    restarted = facts(vitals=logged(*lives(3, "received signal; shutting down")), probe_failure="Liveness probe failed")
    assert 'kubelet: "Liveness probe failed"' in texts(restarted, Row.SUPERVISOR)[0]


def test_the_kubelets_trouble_with_the_api_server_is_not_quoted_as_one_with_etcd() -> None:
    line = 'E0104 22:16:01.815803 852 kubelet.go:3311] "Failed creating a mirror pod" err="Timeout" pod="kube-system/etcd-cp1"'
    assert "Timeout" not in texts(replace(DOWN, kubelet_log=log_of("kubelet", [line])), Row.SUPERVISOR)[0]


def test_no_old_process_is_said_to_answer_without_an_answer() -> None:
    fatal = Complaint(1, NOW.timestamp(), "member has already been bootstrapped")
    pod = Vitals(name="etcd-1", id="etcd-1", now=NOW.timestamp(), log=RecentLog(begins=0, fatal=fatal))
    assert find_symptoms([pod]) == []


def test_a_member_that_the_others_do_not_list_is_marked() -> None:
    owner = Metadata(MemberId(2), ClusterId(1))
    stored = StoredFacts(Path("/var/lib/etcd"), None, log=replace(NO_LOG, owner=owner))
    removed = replace(DOWN, stored=stored, peers=(peer("cp3", "https://10.0.0.3:2379", True, True, ids=(3, 4)),))
    assert texts(removed, Row.PEERS) == ["! cp3 lists only cp3, cp4"]


def test_an_empty_database_file_is_no_empty_store_while_the_wal_has_more() -> None:
    lagging, empty = (replace(DOWN, stored=own_files(revision=1, last=last)) for last in (5, 0))
    assert texts(lagging, Row.DATABASE)[0].startswith(
        "! the database contains no keys, but the WAL contains 5 newer records"
    )
    assert texts(empty, Row.DATABASE)[0].split(";")[0] == "! no keys"


def test_a_crash_without_a_line_is_shown_by_its_signal() -> None:
    crashed = replace(DOWN, log=log_of("0.log", []), last_exit=ContainerExit(status=139, reason="Error", restarts=3))
    assert texts(crashed, Row.LAST_END) == ["! exit status 139 (SIGSEGV)"]
    assert texts(crashed, Row.LOG) == ["! empty"]


def test_a_failed_connection_and_a_log_line_keep_their_own_words() -> None:
    fatal = '{"level":"fatal","ts":"2026-11-20T18:29:00Z","caller":"a.go:1","msg":"no way","error":"odd","stack":"cut'
    assert message_of(fatal) == "no way: odd"
    down = replace(DOWN, log=log_of("0.log", [fatal]))
    assert texts(down, Row.ETCD) == ['! "Connection refused"']
    assert texts(down, Row.LAST_END) == ['! "no way: odd"']


def test_a_structured_error_of_kubernetes_is_quoted_as_a_sentence() -> None:
    line = r'E0104 19:47:00.1 1 run.go:72] "command failed" err="cannot read \"/audit.yaml\""'
    assert log_of("0.log", [line]).last_words == 'command failed: cannot read "/audit.yaml"'


def test_a_refused_flag_is_quoted_instead_of_the_help_after_it() -> None:
    lines = ["flag provided but not defined: -enable-v2", "Usage:", "  etcd [flags]", "  etcd gateway"]
    assert texts(replace(DOWN, log=log_of("0.log", lines)), Row.LAST_END) == [f'! "{lines[0]}"']


def test_missing_certificates_are_no_answer_of_etcd(tmp_path: Path) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        credentials = Credentials(cacert=str(tmp_path / "gone.crt"))
        options = ConnectionOptions.of([f"https://127.0.0.1:{closed.getsockname()[1]}"], credentials)
        (health,) = members.ask(options, SystemClock()).healths
    assert isinstance(health.problem, errors.EndpointUnreachable)


def test_a_refusal_of_the_api_server_is_no_sound_link() -> None:
    closed = facts(api_server=api_server(ready=401))
    diagnosis = diagnose_with(checks.ALL, closed)
    assert [link.state for link in diagnosis.links[:2]] == ["unknown", "unknown"]
    assert "whether the API server is ready" in " ".join(screen(closed).split())
    assert not diagnosis.summary.startswith("No problems found")


@pytest.mark.parametrize(
    ("changes", "repositories", "step"),
    [
        ({}, ("/mnt/backups",), "kube restore clusterrolebinding/kubeadm:cluster-admins --kubeconfig"),
        ({}, (), "kubectl create clusterrolebinding kubeadm:cluster-admins"),
        ({"has_binding": True}, (), "kubectl describe clusterrolebinding"),
        ({"has_binding": None}, (), "system:masters"),
        ({"is_authenticated": False}, (), "kubeadm certs renew admin.conf"),
    ],
)
def test_an_administrator_who_is_refused_is_locked_out(
    changes: dict[str, bool | None], repositories: tuple[str, ...], step: str
) -> None:
    refused = facts(api_server=replace(api_server(), kubectl=FORBIDDEN._replace(**changes)), repositories=repositories)
    assert diagnose_with(checks.ALL, refused).cause == "locked-out"
    assert FORBIDDEN.denial in " ".join(screen(refused).split())
    assert step in " ".join(screen(refused).split())


def test_next_never_sends_a_person_to_a_log_that_doctor_has_read() -> None:
    error = "Error: unknown flag: --insecure-port"
    server = replace(api_server(ready=None), is_running=False, log=log_of("/var/log/pods/api/0.log", [error]))
    failing = facts(api_server=server)
    assert reads_log(diagnose_with(checks.ALL, failing).next_command)
    assert f'"{error}"' in screen(failing)
    assert "NEXT" not in screen(failing)
    assert as_data(failing, checks.ALL, diagnose_with(checks.ALL, failing), None, None)["next_command"] == ""


def test_a_next_step_stays_if_only_its_comment_names_a_log() -> None:
    container = replace(INSTALLATION, kind=InstallationKind.CONTAINER, manifest=None, container="etcd")
    stopped = replace(DOWN, installation=container, log=log_of("/var/lib/docker/etcd-json.log", ["stopped"]))
    step = "sudo docker start etcd   # if it exits again: sudo docker logs --tail 50 etcd"
    assert screen(stopped).endswith("NEXT:  sudo docker start etcd")
    assert as_data(stopped, checks.ALL, diagnose_with(checks.ALL, stopped), None, None)["next_command"] == step


@pytest.mark.parametrize("code", TRIGGERS)
def test_json_has_the_next_step_of_the_screen(code: str) -> None:
    of = TRIGGERS[code]()
    command = as_data(of, checks.ALL, diagnose_with(checks.ALL, of), None, None)["next_command"]
    assert not reads_log(command) or "NEXT:" in screen(of)


def test_a_variable_that_etcd_refuses_is_quoted_instead_of_the_report_of_systemd() -> None:
    refusal = '{"level":"warn","msg":"failed to verify flags","error":"invalid value 8G for ETCD_QUOTA_BACKEND_BYTES"}'
    log = log_of("journal", [refusal, "etcd.service: Main process exited, code=exited, status=1/FAILURE"])
    assert "invalid value 8G" in texts(replace(DOWN, log=log), Row.LAST_END)[0]


def test_the_process_at_the_port_of_etcd_is_shown() -> None:
    assert "is listening on port" in texts(TRIGGERS["port-taken"](), Row.PROCESS)[0]


def test_a_host_with_a_set_up_and_without_etcd_leads_to_recover() -> None:
    options = ConnectionOptions.of(["https://127.0.0.1:2379"])
    reset = Facts(
        NOW,
        options=options,
        discovery=replace(FACTS.discovery, found=(), chosen=None),
        live=live([replace(REFUSED, endpoint=options.endpoints[0])]),
        repositories=("/mnt/backups",),
        lacks_credentials=True,
    )
    assert screen(reset).endswith("NEXT:  sudo backstay recover")


def test_a_static_pod_without_any_volume_has_its_data_in_its_container(tmp_path: Path) -> None:
    manifest = tmp_path / "etcd.yaml"
    manifest.write_text(
        "kind: Pod\nspec:\n  containers:\n  - name: etcd\n    command: [etcd, --data-dir=/var/lib/etcd]\n"
        "    livenessProbe: {httpGet: {host: 127.0.0.1, port: probe}}\n    ports: [{name: probe, containerPort: 2381}]\n"
    )
    (tmp_path / "var/log/pods/kube-system_etcd-cp1_0a").mkdir(parents=True)
    etcd = read_etcd(HostFiles(tmp_path), "/etcd.yaml", InstallationKind.STATIC_POD)
    assert etcd.liveness_url == "http://127.0.0.1:2381"
    assert texts(facts(installation=etcd), Row.DATA) == ["! only inside the container (no volume mounted)"]


@pytest.mark.parametrize(
    ("error", "stays"),
    [
        ("Error: open /etc/kubernetes/audit.yaml: no such file or directory", True),
        ("Error: invalid value for --etcd-servers", False),
        ("Error: context deadline exceeded", False),
    ],
)
def test_a_correction_stays_if_the_new_error_is_about_something_else(error: str, stays: bool, tmp_path: Path) -> None:
    manifest = tmp_path / "kube-apiserver.yaml"
    manifest.write_text("- --etcd-servers=https://127.0.0.1:2380\n")
    repair = Repair("correct", (WriteFile.of("write", manifest, "- --etcd-servers=https://127.0.0.1:2379\n"),))
    log = parse_log("0.log", [f"{NOW.isoformat()} stderr F {error}"])
    after = facts(api_server=replace(api_server(ready=None), is_running=False, log=log))
    diagnosis = diagnose_with(checks.ALL, after)
    assert diagnosis.fault.role in (Role.SYMPTOM, Role.TIMEOUT)
    assert has_other_reason(after, diagnosis, repair, NOW - timedelta(seconds=9)) is stays
    assert not has_other_reason(after, diagnosis, repair, NOW + timedelta(seconds=9))


@pytest.mark.parametrize(
    "line",
    [
        "panic: cannot reach https://admin:hunter22@discovery.example/x",
        "panic: ETCD_ROOT_PASSWORD=hunter22 is not known",
        "panic: container &Container{Env:[]EnvVar{EnvVar{Name:TOKEN,Value:hunter22,},},} start failed",
        'panic: failed to apply put:<key:"/k" value:"hunter22 and more" >',
        "panic: -----BEGIN EC PRIVATE KEY-----hunter22",
    ],
)
def test_the_sheet_has_no_value_password_or_private_key(line: str) -> None:
    (text,) = texts(replace(DOWN, log=log_of("0.log", [line])), Row.LAST_END)
    assert text.startswith('! "panic: ')
    assert "hunter22" not in text
