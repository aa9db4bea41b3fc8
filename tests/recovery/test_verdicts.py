"""Each row of the verdict by each way in, on real etcd: `doctor` and `recover` agree, and doctor's NEXT leads on.

`MATRIX` says which test holds each cell. The ways in that only look share one broken cluster; then one of them repairs it.
"""

import ast
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import NamedTuple

import pytest

from backstay.etcd.client import Client
from backstay.etcd.messages.results import AlarmType
from backstay.host.control_plane import API_SERVER, CONTROLLERS
from backstay.recover.peers import accepts as listens
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.harness import peers
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.laptop import Laptop
from tests.support.hosts.simulated_statefulset import SimulatedStatefulSet
from tests.support.hosts.three_hosts import Hosts, accepts, killed, quickly
from tests.support.hosts.ways_in import Answer, InPods, Look, OnHost, OverSsh, Way, commands_in
from tests.support.incidents.busy_machine import timed_reads
from tests.support.incidents.recoveries import break_database, save
from tests.support.samples.released_program import ROOT


class Empty(NamedTuple):
    """A cell without a test."""

    reason: str


class Row(NamedTuple):
    """For each way in, a test of this file, or `FILE::TEST` below tests/."""

    one_host: str | Empty
    votes: str | Empty
    hosts: str | Empty
    statefulset: str | Empty


NEEDS_NO_VOTES = Empty("no new cluster is created, so nobody votes")
MATRIX = {
    "1 unfinished": Row(
        one_host="test_a_killed_join_is_resumed_on_its_host",
        votes="test_a_killed_founder_is_resumed_and_its_voters_join",
        hosts="test_a_killed_command_for_all_hosts_is_resumed",
        statefulset="recovery/test_statefulset_recovery.py::test_one_bad_member_joins_while_the_others_serve",
    ),
    "2 cannot start or connect": Row(
        one_host="test_an_expired_certificate_is_renewed_and_no_data_is_replaced",
        votes=NEEDS_NO_VOTES,
        hosts="test_an_expired_certificate_is_renewed_and_no_data_is_replaced",
        statefulset=Empty("only a full claim or a Secret counts, and the simulated pods have neither a size nor TLS"),
    ),
    "2 the network": Row(
        one_host="game_day/test_game_day.py::test_a_known_story_has_no_fault[firewall]",
        votes=NEEDS_NO_VOTES,
        hosts="game_day/test_game_day.py::test_a_known_story_has_no_fault[hosts-behind-a-firewall]",
        statefulset=Empty(
            "the simulated pods have no network policy; the model has members that only their pods isolate"
        ),
    ),
    "3 two clusters": Row(
        one_host="test_a_stray_cluster_joins_only_with_its_name",
        votes="test_votes_can_keep_the_smaller_of_two_clusters",
        hosts="test_a_stray_cluster_joins_only_with_its_name",
        statefulset="test_pods_with_two_clusters_are_a_choice",
    ),
    "3 differing hashes": Row(
        one_host="test_members_that_differ_are_a_choice",
        votes=Empty("a line for --seen has no hash, so doctor sends the person to --hosts"),
        hosts="test_members_that_differ_are_a_choice",
        statefulset="test_pods_that_differ_are_a_choice",
    ),
    "3 a member is ahead": Row(
        one_host="test_a_member_that_is_ahead_is_neither_started_nor_joined",
        votes="test_a_member_that_is_ahead_is_neither_started_nor_joined",
        hosts="test_a_member_that_is_ahead_is_neither_started_nor_joined",
        statefulset="test_a_pod_that_is_ahead_is_a_choice",
    ),
    "3 an open break": Row(
        one_host="test_a_break_is_a_choice_until_somebody_accepts_it",
        votes="game_day/test_game_day.py::test_a_known_story_has_no_fault[three-empty-disks]",
        hosts="test_a_break_is_a_choice_until_somebody_accepts_it",
        # The backups of pods need a real CronJob, so this cell is in the suite of real clusters.
        statefulset="cluster/test_statefulset.py::test_a_statefulset_is_backed_up_and_one_command_ends_each_accident",
    ),
    "4 a member is outside": Row(
        one_host="test_a_damaged_member_joins_the_majority",
        votes=NEEDS_NO_VOTES,
        hosts="test_a_damaged_member_joins_the_majority",
        statefulset="recovery/test_statefulset_recovery.py::test_one_bad_member_joins_while_the_others_serve",
    ),
    "5 members are unaccounted for": Row(
        one_host="test_silent_members_are_started_and_nothing_is_restored",
        votes="recovery/members/test_quorum_lost.py::test_the_last_member_waits_for_a_majority_that_is_lost",
        hosts="test_silent_members_are_started_and_nothing_is_restored",
        statefulset="recovery/test_statefulset_recovery.py::test_the_volumes_of_pods_that_were_scaled_away_are_not_given_up",
    ),
    "6 no majority": Row(
        one_host="test_a_single_member_is_recovered_from_its_log",
        votes="test_votes_recover_a_lost_majority_from_the_whole_member",
        hosts="test_one_command_recovers_a_lost_majority_from_the_whole_member",
        statefulset="test_one_command_recovers_a_lost_majority_of_pods",
    ),
    "7 writes are refused": Row(
        one_host="test_an_alarm_is_repaired_and_not_recovered",
        votes=NEEDS_NO_VOTES,
        hosts="test_an_alarm_is_repaired_and_not_recovered",
        statefulset="test_healthy_pods_are_left_alone_and_their_alarm_is_repaired",
    ),
    "8 healthy": Row(
        one_host="test_a_healthy_cluster_is_left_alone",
        votes=NEEDS_NO_VOTES,
        hosts="test_a_healthy_cluster_is_left_alone",
        statefulset="test_healthy_pods_are_left_alone_and_their_alarm_is_repaired",
    ),
}

HEALTHY = Look("none", "", "cluster-healthy")
FIRST = {f"first-{number}" for number in range(10)}
VALUE = b"what the clients have written"


def test_each_cell_has_a_test_or_a_reason() -> None:
    cells = {cell for row in MATRIX.values() for cell in row if not isinstance(cell, Empty)}
    for cell in cells:
        file, _, test = cell.rpartition("::")
        name, _, parameter = test.rstrip("]").partition("[")
        nodes = list(ast.walk(ast.parse((ROOT / "tests" / file if file else Path(__file__)).read_text())))
        assert any(isinstance(node, ast.FunctionDef) and node.name == name for node in nodes), cell
        assert not parameter or any(isinstance(node, ast.Constant) and node.value == parameter for node in nodes), cell


# Hosts


@pytest.fixture
def hosts(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Hosts]:
    """They have the keys `FIRST`, and the key of the CA, but no Kubernetes."""
    hosts = Hosts(tmp_path, peers.newest(), getattr(request, "param", 3), are_apart=True, grows=True)
    with hosts:
        for plane in hosts:
            plane.give_authority_key()
            for name in (API_SERVER, *CONTROLLERS):
                (plane.manifests / f"{name}.yaml").unlink()
        write(hosts["cp1"], *FIRST)
        hosts.same_everywhere()
        with timed_reads(*(plane.client for plane in hosts)):
            yield hosts


@pytest.fixture
def ssh(tmp_path: Path) -> OverSsh:
    return OverSsh(Laptop(tmp_path))


def test_a_killed_join_is_resumed_on_its_host(hosts: Hosts, ssh: OverSsh) -> None:
    damage(hosts, "cp2")
    killed(hosts["cp2"], "--join", hosts["cp1"].endpoint, after='"step":"add"')
    assert OnHost(hosts["cp2"]).look() == Look("recovery-open", "recover --resume", "recovery-unfinished")
    assert ssh.doctor()["next_command"] == "ssh cp2 sudo backstay recover --resume"
    assert "ssh cp2 sudo backstay recover --resume" in ssh.run("recover", "--plan").commands
    assert OnHost(hosts["cp2"]).follow() == "healthy"
    assert_serve(hosts, FIRST)


def test_a_killed_founder_is_resumed_and_its_voters_join(hosts: Hosts) -> None:
    cp1, cp2, cp3 = map(OnHost, hosts)
    hosts.power_cut()  # if they stopped one by one, the last two might elect, and have the longer logs
    votes = votes_for(cp1, cp1, cp2, cp3)
    hosts.power_on()
    killed(cp1.plane, *votes[2:], after='"step":"exchange"')
    assert cp1.look() == Look("recovery-open", "recover --resume", "recovery-unfinished")
    assert cp2.look() == Look("recovery-open", "decision", "bootstrap cp2")
    assert cp2.run("recover", "--yes").code == "host-bound"
    assert [way.follow() for way in (cp1, cp2, cp3)] == ["healthy"] * 3
    assert_serve(hosts, FIRST)


def test_a_killed_command_for_all_hosts_is_resumed(hosts: Hosts, ssh: OverSsh) -> None:
    damage(hosts, "cp1", "cp2")
    assert ssh.laptop.run("recover", "--yes", KILL="cp2:store_plan").returncode == -signal.SIGKILL
    assert ssh.look() == Look("recovery-open", "recover --resume", "recovery-unfinished")
    assert ssh.follow() == "healthy"
    assert_serve(hosts, FIRST)


def test_a_plan_whose_source_has_changed_is_rolled_back(hosts: Hosts, ssh: OverSsh, tmp_path: Path) -> None:
    backup = save(hosts["cp1"], tmp_path / "backup.db")
    write(hosts["cp1"], "later")
    other = save(hosts["cp1"], tmp_path / "other.db")
    words = ("recover", "--yes", "--from", f"cp1:{backup}", "--cluster-name", "cp1")
    assert ssh.laptop.run(*words, KILL="cp2:store_plan").returncode == -signal.SIGKILL
    other.replace(backup)
    assert ssh.run("recover", "--resume", "--yes", "--cluster-name", "cp1").code == "source-changed"
    rollback = ssh.doctor()["next_command"]
    assert (ssh.words_of(rollback), ssh.type(rollback).status) == (["recover", "--rollback"], 0)
    write(hosts["cp1"])
    assert_serve(hosts, {*FIRST, "later"})


def test_an_expired_certificate_is_renewed_and_no_data_is_replaced(hosts: Hosts, ssh: OverSsh) -> None:
    """test_doctor_hosts.py follows NEXT with --hosts through each half-repaired state."""
    halt(hosts["cp2"])
    hosts["cp2"].issue_certificates(not_after=datetime.now(UTC) - timedelta(days=1))
    hosts.power_on()
    write(hosts["cp1"], "later")
    repair = Look("certificate-expired", "doctor --fix --cause certificate-expired", "start-prevented")
    assert (OnHost(hosts["cp2"]).look(), ssh.look()) == (repair, repair)
    assert OnHost(hosts["cp2"]).follow() == "healthy"
    hosts["cp2"].issue_certificates()  # the test's own client has that of an API server, which this host does not run
    assert_serve(hosts, {*FIRST, "later"})
    assert_no_data_was_replaced(hosts)


@pytest.mark.parametrize(
    ("flag", "refusal"), [("--snapshot-cout=5000", "not defined"), ("--election-timeout=100", "at least as 5 times")]
)
def test_a_refused_flag_is_no_reason_to_replace_data(hosts: Hosts, ssh: OverSsh, flag: str, refusal: str) -> None:
    cp2 = hosts["cp2"]
    right = (cp2.manifests / "etcd.yaml").read_text()
    halt(cp2)
    with (cp2.root / "etcd.log").open("a") as file:  # the last run has ended long before the edit
        file.write('{"level":"info","ts":"2020-01-01T00:00:00Z","msg":"closed etcd server"}\n')
    cp2.write_manifest("etcd", cp2.etcd_command(flag))
    log = cp2.path("/var/log/pods/kube-system_etcd-cp2_1/etcd/0.log")
    log.parent.mkdir(parents=True)
    log.symlink_to(cp2.root / "etcd.log")
    hosts.power_on()
    cp2.wait_for(lambda: refusal in log.read_text(), "etcd does not refuse its flag")
    for way in (OnHost(cp2), ssh):
        cause, _, plan = way.look()
        assert (cause, plan) == ("settings-wrong", "start-prevented")
    (cp2.manifests / "etcd.yaml").write_text(right)
    write(cp2, "later")
    assert_serve(hosts, {*FIRST, "later"})
    assert_no_data_was_replaced(hosts)


def test_nothing_is_stopped_while_another_program_has_the_peer_port(hosts: Hosts) -> None:
    cp2 = hosts["cp2"]
    halt(cp2)
    listen = f"import socket, signal; s = socket.create_server(('{cp2.address}', {cp2.ports.peer})); signal.pause()"
    program = cp2.path("/usr/local/bin/other")
    program.symlink_to(Path(sys.executable).resolve())
    with subprocess.Popen([program, "-I", "-S", "-c", listen]) as other:
        try:
            cp2.wait_for(lambda: listens(cp2.peer_url), "the other program does not listen")
            assert OnHost(cp2).look() == Look("port-taken", "decision", "start-prevented")
        finally:
            other.kill()


def test_a_stray_cluster_joins_only_with_its_name(hosts: Hosts, ssh: OverSsh) -> None:
    stray = let_first_host_stray(hosts)
    assert ssh.look() == Look("two-clusters", "recover", "source-unclear")
    assert stray.look() == Look("two-clusters", "decision", "source-unclear")
    _, join, _ = commands_in(stray.doctor()["decision"])
    assert stray.type(join.removesuffix(" --cluster-name cp1")).code == "cluster-healthy"
    assert stray.type(join).status == 0
    assert stray.follow() == "healthy"
    assert_serve(hosts, FIRST)


def test_votes_can_keep_the_smaller_of_two_clusters(hosts: Hosts) -> None:
    stray, *others = let_first_host_stray(hosts), OnHost(hosts["cp2"]), OnHost(hosts["cp3"])
    _, _, own_sources = commands_in(stray.doctor()["decision"])
    (keep,) = (command for command in stray.type(own_sources).commands if str(stray.plane.data) in command)
    assert stray.type(keep).commands[0] == f"sudo backstay recover --join {stray.plane.endpoint}"
    assert stray.type(keep, *votes_for(stray, stray, *others)[2:], "--cluster-name", "cp1").status == 0
    assert [way.follow() for way in others] == ["healthy"] * 2
    assert_serve(hosts, {"stray"})


def test_members_that_differ_are_a_choice(hosts: Hosts, ssh: OverSsh) -> None:
    falsify(hosts["cp3"].data)
    said = OnHost(hosts["cp1"]).doctor()
    assert (said["cause"], "backstay recover --hosts" in said["decision"]) == ("members-diverged", True)
    assert OnHost(hosts["cp1"]).run("recover", "--plan").code == "members-disagree"
    assert ssh.look() == Look("members-diverged", "recover", "source-unclear")
    right = choice(ssh.run("recover", "--yes"), "cp1")
    assert ssh.type(right).code == "cluster-healthy", "cp3 serves, so its name is needed"
    report = ssh.type(right, "--cluster-name", "cp3")
    assert (report.status, [row["action"] for row in report.data["hosts"]]) == (0, ["keep", "keep", "join"])
    assert_serve(hosts, FIRST)


def test_whoever_chooses_the_minority_gets_what_it_has_served(hosts: Hosts, ssh: OverSsh) -> None:
    """Its log has the values of the majority, but that is the other choice."""
    falsify(hosts["cp3"].data)
    assert ssh.type(choice(ssh.run("recover", "--yes"), "cp3"), "--cluster-name", "cp3").status == 0
    with hosts["cp1"].client() as client:
        assert {item.value for item in client.kv.range(b"a", range_end=b"z").items} == {VALUE.upper()}


def test_a_member_that_is_ahead_is_neither_started_nor_joined(hosts: Hosts, ssh: OverSsh, tmp_path: Path) -> None:
    """The disks of the majority went back while the third host was off, and the clients have written on."""
    cp1, cp2, cp3 = map(OnHost, hosts)
    hosts.power_cut()
    disks = copy_disks(tmp_path, cp1.plane.data, cp2.plane.data)
    hosts.power_on()
    write(cp3.plane, "only-on-cp3")
    hosts.same_everywhere()
    hosts.power_cut()
    put_back(disks)
    hosts.power_on("cp1", "cp2")
    write(cp1.plane, "later")
    assert ssh.look() == Look("data-apart", "recover", "source-unclear")
    assert cp3.look() == Look("data-apart", "decision", "bootstrap cp3")
    _, join, keep = commands_in(cp3.doctor()["decision"])
    assert cp3.type(join.removesuffix(" --cluster-name cp3")).code == "cluster-healthy"
    assert "sudo backstay recover --stand-by --for cp3" in cp3.type(keep).commands

    votes = votes_for(cp3, cp3, cp1, cp2)[2:]
    hosts.power_on("cp3")
    assert cp3.type(keep, *votes).code == "directory-outdone", "the others have a write that cp3 lacks"
    notices = cp3.type(keep, *votes, "--cluster-name", "cp3", "--plan").data["notices"]
    assert any("the data " in notice and "cp1" in notice for notice in notices), "a name hides no objection"
    report = cp3.type(keep, *votes, "--cluster-name", "cp3")
    assert (report.status, report.data["lost_nothing"]) == (0, False)
    assert [way.follow() for way in (cp1, cp2)] == ["healthy"] * 2
    assert_serve(hosts, {*FIRST, "only-on-cp3"})


def test_an_answer_does_not_cover_a_majority_that_has_gone_back_during_the_question(
    hosts: Hosts, ssh: OverSsh, tmp_path: Path
) -> None:
    hosts.power_cut()
    disks = copy_disks(tmp_path, hosts["cp1"].data, hosts["cp2"].data)
    hosts.power_on()
    write(hosts["cp3"], "only-on-cp3")
    halt(hosts["cp3"])
    with ssh.laptop.start("recover") as command:
        assert any("joins and syncs its data" in line for line in command.stderr)
        hosts.power_cut()
        put_back(disks)
        hosts.power_on("cp1", "cp2")
        write(hosts["cp1"])
        _, said = command.communicate("y\n")
    assert "the data on cp1, cp2 no longer matches the plan" in " ".join(said.split())
    assert_no_data_was_replaced(hosts)


def test_a_break_is_a_choice_until_somebody_accepts_it(hosts: Hosts, ssh: OverSsh) -> None:
    """Many deleted keys are only a suspicion: doctor finds no cause, but whoever asks for a recovery gets the choice."""
    cp1 = OnHost(hosts["cp1"])
    configured = set_up_backups(cp1)
    write(cp1.plane, "later")
    with cp1.plane.client() as client:
        client.kv.delete_range(b"first-", range_end=b"first.")
    assert not cp1.run("run", "--now", *configured).code
    assert cp1.look() == ssh.look() == Look("none", "", "source-unclear")

    (hold,) = cp1.run("hold", "list", "near", *configured).data
    assert cp1.run("hold", "remove", "near", hold["id"], "--reason", "intended", *configured).status == 0
    assert (cp1.look(), ssh.look()) == (HEALTHY, HEALTHY)
    assert_serve(hosts, {"later"})


def test_a_damaged_member_joins_the_majority(hosts: Hosts, ssh: OverSsh) -> None:
    """A plain `recover` and doctor's NEXT are the same join. test_hosts.py carries out the plan of --hosts."""
    damage(hosts, "cp2")
    write(hosts["cp1"], "later")
    assert ssh.look() == Look("database-damaged", "recover", "join cp2")
    cause, advice, plan = OnHost(hosts["cp2"]).look()
    assert (cause, advice.split()[:2], plan) == ("database-damaged", ["recover", "--join"], "join cp2")
    assert OnHost(hosts["cp1"]).look() == Look("member-unreachable", "decision", "cluster-healthy")
    assert OnHost(hosts["cp2"]).follow() == "healthy"
    assert_serve(hosts, {*FIRST, "later"})


def test_silent_members_are_started_and_nothing_is_restored(hosts: Hosts, ssh: OverSsh) -> None:
    """test_hosts.py goes on with --gone."""
    cp1, silent = OnHost(hosts["cp1"]), (hosts["cp2"], hosts["cp3"])
    for plane in silent:
        halt(plane)
        (plane.root / "unreachable").touch()
    assert ssh.look() == Look("host-unreachable", "decision", "host-unreachable")
    said = cp1.doctor()
    assert (said["cause"], "start etcd there" in said["decision"]) == ("quorum-lost", True)
    assert cp1.run("recover", "--yes").code == "directory-in-use", "it must not stop the last member by itself"

    for plane in silent:
        (plane.root / "unreachable").unlink()
    for plane in silent:
        assert ssh.doctor()["next_command"] == f"ssh {plane.name} sudo systemctl start kubelet"
        hosts.power_on(plane.name)
        write(plane, "later")
    assert ssh.follow() == "healthy"
    assert_serve(hosts, {*FIRST, "later"})
    assert_no_data_was_replaced(hosts)


@pytest.mark.parametrize("hosts", [1], indirect=True)
def test_a_single_member_is_recovered_from_its_log(hosts: Hosts) -> None:
    damage(hosts, "cp1")
    assert OnHost(hosts["cp1"]).look() == Look("database-damaged", "recover", "bootstrap cp1")
    assert OnHost(hosts["cp1"]).follow() == "healthy"
    assert_serve(hosts, FIRST)


def test_votes_recover_a_lost_majority_from_the_whole_member(hosts: Hosts) -> None:
    ways = {plane.name: OnHost(plane) for plane in hosts}
    damage(hosts, "cp1", "cp2")
    assert ways["cp1"].follow() == "decision"
    assert ways["cp1"].run("recover", "--yes").code == "members-running"
    lines = {name: way.run("recover", "--look").data["survivor"] for name, way in ways.items()}
    for _ in range(2 * len(ways)):  # a host may stand by twice: to be examined, and to vote
        seen = [word for line in lines.values() for word in ("--seen", line)]
        words = shlex.split(ways["cp1"].doctor(*seen)["next_command"], comments=True)
        name, line = (words[1], " ".join(words[2:])) if words[0] == "ssh" else ("cp1", shlex.join(words))
        report = ways[name].type(line)
        if "survivor" not in report.data:
            break
        lines[name] = report.data["survivor"]
    assert (name, report.status, report.data["lost_nothing"]) == ("cp3", 0, True)
    assert [ways[name].follow() for name in ("cp1", "cp2")] == ["healthy"] * 2
    assert_serve(hosts, FIRST)


def test_one_command_recovers_a_lost_majority_from_the_whole_member(hosts: Hosts, ssh: OverSsh) -> None:
    damage(hosts, "cp1", "cp2")
    assert ssh.look() == Look("database-damaged", "recover", "bootstrap cp3")
    assert ssh.follow() == "healthy"
    assert_serve(hosts, FIRST)


def test_emptied_members_are_stopped_before_the_last_one_with_data(hosts: Hosts, ssh: OverSsh) -> None:
    """Their manifests would let them create a cluster. The command is killed when it reaches the member with the data."""
    emptied = ("cp2", "cp3")
    for name in emptied:
        halt(hosts[name])
        hosts.wipe(name)
    assert ssh.laptop.run("recover", "--yes", KILL="cp1:stand_by").returncode == -signal.SIGKILL
    assert [(hosts[name].manifests / "etcd.yaml").exists() for name in emptied] == [False, False]
    hosts.power_on(*emptied)
    assert ssh.follow() == "healthy"
    assert_serve(hosts, FIRST)


def test_standing_by_warns_of_emptied_members_even_if_it_is_quiet(
    hosts: Hosts, capsys: pytest.CaptureFixture[str]
) -> None:
    def is_warned() -> bool:
        assert OnHost(hosts["cp1"]).run("recover", "--stand-by", "--for", "cp1", "--plan").status == 0
        return "last running member that still has data" in " ".join(capsys.readouterr().out.split())

    assert not is_warned()
    for name in ("cp2", "cp3"):
        halt(hosts[name])
    assert is_warned()


def test_a_host_that_is_given_up_is_not_expected(hosts: Hosts) -> None:
    cp1, cp2, _ = map(OnHost, hosts)
    hosts.power_cut()
    votes = votes_for(cp1, cp1, cp2)[2:]
    hosts.power_on("cp1")
    report = cp1.run("recover", "--yes", "--gone", "cp3", *votes, "--cluster-name", "cp1")
    assert (report.status, report.data["next_hosts"]) == (0, ["cp2"])
    assert report.data["next_command"].endswith(" --gone cp3")
    (waiting,) = (found for found in cp1.doctor()["findings"] if found["code"] == "members-not-joined")
    assert waiting["evidence"].endswith(": cp2")
    assert cp1.run("recover", "--leave", "cp2", "--yes").status == 0
    assert "members-not-joined" not in [found["code"] for found in cp1.doctor()["findings"]]


def test_an_alarm_is_repaired_and_not_recovered(hosts: Hosts, ssh: OverSsh) -> None:
    way: Way
    for way in (OnHost(hosts["cp1"]), ssh):
        with hosts["cp1"].client() as client:
            raise_alarm(client)
        cause, advice, plan = way.look()
        assert (cause, advice.split()[:2], plan) == ("quota-exceeded", ["doctor", "--fix"], "cluster-healthy")
        assert way.follow() == "healthy"
        write(hosts["cp1"], "later")
    assert_serve(hosts, {*FIRST, "later"})
    assert_no_data_was_replaced(hosts)


def test_an_api_server_that_is_not_ready_is_no_healthy_cluster(hosts: Hosts, ssh: OverSsh) -> None:
    cp1 = hosts["cp1"]
    cp1.write_manifest(API_SERVER, [*cp1.commands()[API_SERVER], "--etcd-cafile=/nowhere"])
    for way in (OnHost(cp1), ssh):
        refusal = way.run("recover", "--plan")
        assert (refusal.code, "API server on cp1 is not ready" in refusal.data["what"]) == ("cluster-healthy", True)
    damage(hosts, "cp2")
    report = ssh.run("recover", "--yes")
    assert (report.status, report.data["problem"]) == (4, "the API server on cp1 is not ready")
    assert ssh.doctor()["cause"] != "none"


@pytest.mark.integration
def test_a_healthy_cluster_is_left_alone(hosts: Hosts, ssh: OverSsh) -> None:
    assert [way.look() for way in (*map(OnHost, hosts), ssh)] == [HEALTHY] * 4


def write(plane: ControlPlane, *keys: str) -> None:
    """Waits for an election."""
    with quickly(plane) as client:
        plane.wait_for(lambda: accepts(client, b"-ready"), f"{plane.name} does not serve")
    with plane.client() as client:
        for key in keys:
            client.kv.put(key.encode(), VALUE)
        client.kv.delete_range(b"-ready")


def halt(plane: ControlPlane) -> None:
    plane.kubelet.pause()
    plane.kubelet.kill_all()


def damage(hosts: Hosts, *names: str) -> None:
    """Their kubelets go on trying."""
    for name in names:
        break_database(hosts[name])
    hosts.power_on(*names)


def set_up_backups(way: OnHost) -> tuple[str, Path]:
    """Make the first backup, in the repository `near`. Returns the option that names the configuration."""
    file = way.plane.path("/etc/backstay/backstay.toml")
    file.parent.mkdir()
    assert not way.run("config", "init", file, "--to", f"near={way.plane.root.parent}/backups").code
    assert not way.run("run", "--now", "--config", file).code
    return "--config", file


def let_first_host_stray(hosts: Hosts) -> OnHost:
    """Its manifest names no other member, so on an empty disk it creates a cluster. That one gets the key `stray`.

    It has another token, because with its old ids the old leader would mix both histories by chance. So only its
    last backup tells it of the other hosts.
    """
    set_up_backups(OnHost(hosts["cp1"]))
    halt(hosts["cp1"])
    hosts.wipe("cp1")
    hosts["cp1"].data.mkdir(mode=0o700)
    hosts["cp1"].write_manifest("etcd", hosts["cp1"].etcd_command("--initial-cluster-token=reinstalled"))
    hosts.power_on()
    write(hosts["cp1"], "stray")
    write(hosts["cp2"])
    return OnHost(hosts["cp1"])


def votes_for(founder: OnHost, *voters: OnHost) -> list[str]:
    """Stop these hosts. Returns the --seen option of each."""
    reports = (voter.run("recover", "--stand-by", "--for", founder.plane.name, "--yes") for voter in voters)
    return [word for report in reports for word in ("--seen", report.data["survivor"])]


def assert_serve(hosts: Hosts, keys: set[str]) -> None:
    assert hosts.voters() == list(hosts.planes)
    hosts.same_everywhere()
    with hosts["cp1"].client() as client:
        assert_has(client, keys)


def assert_no_data_was_replaced(hosts: Hosts) -> None:
    assert [path for plane in hosts for path in plane.data.parent.glob("*etcd*") if path != plane.data] == []


# Pods


@pytest.fixture
def pods(tmp_path: Path) -> Iterator[SimulatedStatefulSet]:
    """They have the keys `FIRST`."""
    with SimulatedStatefulSet(tmp_path, peers.newest()) as pods, pods.timed_reads():
        write_in_pod(pods, 0, *FIRST)
        for index in range(pods.size):
            assert pods.keys(index) == FIRST
        yield pods


def test_pods_with_two_clusters_are_a_choice(tmp_path: Path) -> None:
    pods = SimulatedStatefulSet(tmp_path, peers.newest(), replicas=2)
    pods.container["env"].append({"name": "ETCD_INITIAL_CLUSTER", "value": "$(ETCD_NAME)=$(ETCD_LISTEN_PEER_URLS)"})
    with pods:
        for index in range(pods.size):
            write_in_pod(pods, index, f"only-in-{index}")
        assert InPods(pods).look() == Look("two-clusters", "recover", "source-unclear")


def test_pods_that_differ_are_a_choice(pods: SimulatedStatefulSet) -> None:
    falsify(pods.data(2))
    assert InPods(pods).look() == Look("members-diverged", "recover", "source-unclear")


def test_a_pod_that_is_ahead_is_a_choice(pods: SimulatedStatefulSet) -> None:
    with pods.crashed():
        disks = copy_disks(pods.place, pods.data(0), pods.data(1))
    write_in_pod(pods, 2, "only-in-2")
    with pods.crashed():
        put_back(disks)
        keep_waiting(pods, "etcd-2")
    write_in_pod(pods, 0, "later")
    assert InPods(pods).look() == Look("data-apart", "recover", "source-unclear")


def test_a_later_term_does_not_overrule_a_write_that_is_in_the_database(pods: SimulatedStatefulSet) -> None:
    """No further write has marked it as committed in the log. The majority went back, and has had more elections since."""

    def term_of(index: int) -> int:
        return pods.ask(index, lambda client: client.maintenance.status()).raft_term

    with pods.crashed():
        disks = copy_disks(pods.place, pods.data(0), pods.data(1))
    write_in_pod(pods, 2, "only-in-2")
    term, database = term_of(2), pods.data(2) / "member/snap/db"
    assert wait_until(lambda: b"only-in-2" in database.read_bytes(), SystemClock(), timeout=60)
    with pods.crashed():
        put_back(disks)
        keep_waiting(pods, "etcd-2")
    write_in_pod(pods, 0, "later")
    while term_of(0) <= term:
        with pods.crashed():
            keep_waiting(pods, "etcd-2")
        write_in_pod(pods, 0, "later")
    assert InPods(pods).look() == Look("data-apart", "recover", "source-unclear")


def test_one_command_recovers_a_lost_majority_of_pods(pods: SimulatedStatefulSet) -> None:
    with pods.crashed():
        for index in (0, 1):
            (pods.data(index) / "member/snap/db").write_bytes(b"x" * 65536)
    cause, advice, plan = InPods(pods).look()
    assert (cause, advice, plan.split()[0]) == ("database-damaged", "recover", "bootstrap")
    assert InPods(pods).follow() == "healthy"
    for index in range(pods.size):
        pods.ask(index, lambda client: assert_has(client, FIRST))


def test_healthy_pods_are_left_alone_and_their_alarm_is_repaired(pods: SimulatedStatefulSet) -> None:
    assert InPods(pods).look() == HEALTHY
    pods.ask(0, raise_alarm)
    cause, advice, plan = InPods(pods).look()
    assert (cause, advice.split()[:2], plan) == ("quota-exceeded", ["doctor", "--fix"], "cluster-healthy")
    assert InPods(pods).follow() == "healthy"
    write_in_pod(pods, 0, "later")


def keep_waiting(pods: SimulatedStatefulSet, name: str) -> None:
    """The etcd of this pod does not start."""
    waiting = {"containers": [{**pods.container, "image": "cannot-be-pulled"}]}
    pods.pods[name] = {"metadata": {"name": name, "uid": "waiting"}, "spec": waiting}


def write_in_pod(pods: SimulatedStatefulSet, index: int, *keys: str) -> None:
    for key in keys:
        pods.ask(index, lambda client, key=key: client.kv.put(key.encode(), VALUE))


# Both


def falsify(data: Path) -> None:
    """Change the values in the database of a running member, as bad memory does. No checksum covers them."""
    path = data / "member/snap/db"
    # etcd commits its writes in batches.
    assert wait_until(lambda: all(key.encode() in path.read_bytes() for key in FIRST), SystemClock(), timeout=60)
    with path.open("r+b") as database:
        pages = database.read()
        database.seek(0)
        database.write(pages.replace(VALUE, VALUE.upper()))


def copy_disks(place: Path, *directories: Path) -> dict[Path, Path]:
    """The copy of each data directory. Their members must not run."""
    return {data: shutil.copytree(data, place / f"disk-{number}") for number, data in enumerate(directories)}


def put_back(copies: Mapping[Path, Path]) -> None:
    for data, copy in copies.items():
        shutil.rmtree(data)
        copy.rename(data)


def raise_alarm(client: Client) -> None:
    client.maintenance.activate_alarm(client.maintenance.status().header.member_id, AlarmType.NOSPACE)


def choice(question: Answer, host: str) -> str:
    """The command with which an error offers the data of `host`."""
    assert (question.code, len(question.commands)) == ("source-unclear", 2)
    (command,) = (command for command in question.commands if f"--from {host}:" in command)
    return command


def assert_has(client: Client, keys: set[str]) -> None:
    found = client.kv.range(b"a", range_end=b"z").items
    assert {item.key.decode(): item.value for item in found} == dict.fromkeys(keys, VALUE)
