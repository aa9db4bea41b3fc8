"""`doctor --hosts` and `recover --hosts` on three real members, while a client on each host notes every acknowledged write."""

import itertools
import shlex
import shutil
from pathlib import Path

import pytest

from backstay.recover.peers import accepts
from tests.game_day.cluster import retried
from tests.support.backups.protected_host import ProtectedHost
from tests.support.harness import peers
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.laptop import Laptop
from tests.support.hosts.three_hosts import Hosts, killed, recover, refused
from tests.support.hosts.writing_hosts import EVERYBODY, hosts, laptop, missing, writing
from tests.support.incidents.recoveries import break_database, fill, save

__all__ = ["hosts", "laptop"]

RAISED = 10**9


def halt(plane: ControlPlane) -> None:
    plane.kubelet.pause()
    plane.kubelet.kill_all()


def test_one_damaged_member_joins_while_the_others_serve(hosts: Hosts, laptop: Laptop) -> None:
    with writing(hosts) as ledger:
        assert laptop.error("recover", "--yes")["code"] == "cluster-healthy"
        halt(hosts["cp2"])
        break_database(hosts["cp2"])
        hosts.power_on("cp2")
        report = laptop.json("recover", "--yes")
    assert [host["action"] for host in report["hosts"]] == ["keep", "join", "keep"]
    assert (hosts.voters(), missing(hosts["cp2"], ledger)) == (EVERYBODY, set())
    assert laptop.error("recover", "--rollback", "--yes")["code"] == "rollback-refused"
    assert laptop.json("recover", "--resume")["joined"] == report["joined"]


def test_silent_hosts_are_gone_only_if_a_person_says_so(hosts: Hosts, laptop: Laptop) -> None:
    with writing(hosts) as ledger:
        pass
    hosts.same_everywhere()
    for name in ("cp2", "cp3"):
        halt(hosts[name])
        (hosts[name].root / "unreachable").touch()
    assert laptop.error("recover", "--yes")["code"] == "host-unreachable"
    laptop.hosts = "cp1"
    assert laptop.error("recover", "--yes")["code"] == "members-unaccounted"
    laptop.hosts = "cp1,cp2,cp3"
    assert "--skip-hash-check" not in str(laptop.json("recover", "--plan", "--gone", "cp2", "--gone", "cp3")["notices"])
    report = laptop.json("recover", "--yes", "--gone", "cp2", "--gone", "cp3")
    assert not report["recovered"]["lost_nothing"], "the lost hosts may have had more"
    assert (hosts.voters(), missing(hosts["cp1"], ledger)) == (["cp1"], set())


@pytest.mark.parametrize("name", ["cp3", "cp3-new"], ids=["never started", "renamed"])
def test_a_listed_host_stands_for_the_member_at_its_address(hosts: Hosts, laptop: Laptop, name: str) -> None:
    """cp3 is rebuilt, and waits in a cluster of its own. The old cluster lists it without its name, and loses cp2 too."""
    rebuilt = hosts["cp3"]
    with writing(hosts) as ledger:
        pass
    hosts.same_everywhere()
    if name == rebuilt.name:
        with hosts["cp1"].client() as client:
            (old,) = (member for member in client.cluster.members().members if member.name == name)
            retried(lambda: client.cluster.remove(old.member_id))
            halt(rebuilt)
            retried(lambda: client.cluster.add((rebuilt.peer_url,)))
    for plane in (rebuilt, hosts["cp2"]):
        halt(plane)
    break_database(hosts["cp2"])
    hosts.wipe("cp3")
    listed = f"cp1={hosts['cp1'].peer_url},cp2={hosts['cp2'].peer_url},{name}={rebuilt.peer_url}"
    command = rebuilt.etcd_command("--initial-cluster-token=other", initial_cluster=listed)
    rebuilt.write_manifest("etcd", [word.replace("--name=cp3", f"--name={name}") for word in command])
    hosts.power_on("cp2", "cp3")
    rebuilt.wait_for(lambda: accepts(rebuilt.peer_url), "the rebuilt host does not start")
    laptop.json("recover", "--yes")
    assert (hosts.voters(), missing(rebuilt, ledger)) == (["cp1", "cp2", name], set())


def test_a_mass_deletion_is_a_choice_and_a_second_administrator_is_refused(hosts: Hosts, laptop: Laptop) -> None:
    with hosts["cp1"].client() as client:
        client.kv.put(b"/stays", b"1")
        client.kv.delete_range(b"/registry/", range_end=b"/registry0")
    question = laptop.error("recover", "--yes")
    (before,) = (shlex.split(part)[4:] for part in question["next"].split("`") if "--at" in part)
    with laptop.start("recover", *before, "--cluster-name", "cp1") as first:
        assert any(line.startswith("Data loss:") for line in first.stderr)
        assert "another command with --hosts" in laptop.error("recover", "--yes")["what"]
        assert "another command with --hosts" in refused(hosts["cp2"], "--stand-by")
        out, err = first.communicate("y\n")
    assert (first.returncode, "deleted (now restored): 20" in out) == (0, True), err + out


def test_the_key_passes_no_sudo_in_the_clear_and_goes_onto_no_disk(
    hosts: Hosts, laptop: Laptop, tmp_path: Path
) -> None:
    safe = ProtectedHost(hosts["cp1"], tmp_path / "safe")
    safe.configure()
    assert safe.run("backup", "near") == 0
    back = ("recover", "--yes", "--from", safe.near, "--at", "latest", "--identity", safe.key)
    assert laptop.error(*back[:-2])["code"] == "key-unavailable"
    assert laptop.error(*back)["code"] == "cluster-healthy"
    assert laptop.json(*back, "--cluster-name", "cp2")["recovered"]["keys"] == 20
    (hosts["cp1"].root / "unreachable").touch()
    assert "etcd is still running on cp1" in laptop.error("recover", "--rollback", "--gone", "cp1", "--yes")["what"]
    secret = next(word for word in safe.key.read_text().split() if word.startswith("AGE-SECRET-KEY"))
    assert not any(secret in laptop.sent_to(name) for name in EVERYBODY)
    files = (
        path for plane in hosts for path in plane.root.rglob("*") if path.is_file() and path.stat().st_size < 1 << 20
    )
    assert [path for path in files if secret.encode() in path.read_bytes()] == []


def test_an_api_server_on_another_host_is_restarted(hosts: Hosts, laptop: Laptop, tmp_path: Path) -> None:
    snapshot = save(hosts["cp1"], tmp_path / "etcd.db")
    api = ControlPlane(tmp_path / "api", peers.newest(), name="api")
    shutil.copytree(hosts["cp1"].path("/etc/kubernetes/pki"), api.path("/etc/kubernetes/pki"), dirs_exist_ok=True)
    (api.manifests / "etcd.yaml").unlink()
    shutil.rmtree(api.data, ignore_errors=True)
    api.path("/etc/kubernetes/pki/etcd").rename(api.path("/etc/kubernetes/pki/external"))
    manifest = api.manifests / "kube-apiserver.yaml"
    manifest.write_text(
        manifest.read_text().replace(api.endpoint, hosts["cp1"].endpoint).replace("pki/etcd", "pki/external")
    )
    laptop.hosts += ",api"
    with api:
        api.wait_ready()
        before = api.kubelet.process("kube-apiserver").pid
        report = laptop.json("recover", "--yes", "--from", snapshot, "--cluster-name", "cp1")
        assert report["hosts"][-1]["action"] == "restart-api-server"
        assert api.kubelet.process("kube-apiserver").pid != before


def test_a_host_of_another_cluster_is_refused(hosts: Hosts, laptop: Laptop, tmp_path: Path) -> None:
    snapshot = save(hosts["cp1"], tmp_path / "etcd.db")
    laptop.hosts += ",other"
    with ControlPlane(tmp_path / "other", peers.newest(), name="other") as other:
        other.wait_ready()
        fill(other, 3)
        assert (
            laptop.error("recover", "--plan", "--from", f"cp1:{snapshot}")["what"]
            == "other belongs to a different cluster"
        )


def test_a_second_accident_during_a_join_takes_a_new_plan(hosts: Hosts, laptop: Laptop) -> None:
    for name in ("cp2", "cp3"):
        halt(hosts[name])
        break_database(hosts[name])
        hosts.power_on(name)
        if name == "cp2":
            killed(hosts[name], "--join", hosts["cp1"].endpoint, after='"step":"add"')
    assert laptop.json("recover", "--yes")["recovered"]["keys"] == 20
    assert hosts.voters() == EVERYBODY


def test_a_removed_member_is_not_called_rolled_back(hosts: Hosts, laptop: Laptop) -> None:
    halt(hosts["cp3"])
    laptop.hosts = "cp1,cp2"
    assert laptop.json("recover", "--yes", "--gone", "cp3")["removed"] == ["cp3"]
    assert laptop.error("recover", "--yes", "--rollback")["code"] == "rollback-refused"


def test_a_recovery_that_was_undone_by_hand_is_not_resumed(laptop: Laptop, tmp_path: Path) -> None:
    laptop.hosts = "cp1"
    with Hosts(tmp_path, peers.newest(), 1) as hosts:
        hosts.wait_ready()
        fill(hosts["cp1"], 20)
        laptop.json("recover", "--yes", "--from", save(hosts["cp1"], tmp_path / "etcd.db"), "--cluster-name", "cp1")
        recover(hosts["cp1"], "--rollback")
        assert laptop.error("recover", "--resume")["code"] == "recovery-absent"


def test_a_resumed_recovery_stops_nothing_behind_a_new_firewall(hosts: Hosts, laptop: Laptop, tmp_path: Path) -> None:
    snapshot, confirmed = save(hosts["cp1"], tmp_path / "etcd.db"), ("recover", "--yes", "--cluster-name", "cp1")
    assert laptop.run(*confirmed, "--from", f"cp1:{snapshot}", KILL="cp2:store_plan").returncode == -9
    processes = [plane.kubelet.process("etcd") for plane in hosts]
    for url in (hosts["cp1"].peer_url, hosts["cp1"].endpoint):
        laptop.block("cp3", url)
        refusal = laptop.error(*confirmed, "--resume")
        assert refusal["code"] == "start-prevented" and url in refusal["why"]
        laptop.install_backstay()
    assert [plane.kubelet.process("etcd") for plane in hosts] == processes
    laptop.json(*confirmed, "--resume")
    assert hosts.voters() == EVERYBODY


def test_gone_members_that_return_during_the_question_leave_no_open_recovery(hosts: Hosts, laptop: Laptop) -> None:
    hosts.same_everywhere()
    for plane in hosts:
        halt(plane)
    laptop.hosts = "cp1"
    with laptop.start("recover", "--gone", "cp2", "--gone", "cp3") as command:
        assert any("new cluster" in line for line in command.stderr)
        hosts.power_on("cp2", "cp3")
        retried(lambda: fill(hosts["cp2"], 1))
        _, said = command.communicate("y\n")
    assert "is running again, so nothing was changed" in " ".join(said.split())
    assert laptop.error("recover", "--resume")["code"] == "recovery-absent"


STEPS = ("cp2:join", "cp1:bootstrap", "cp3:stand_by", "cp2:store_plan", "cp3:join", "cp1:back_up", "cp3:record_event")
STEPS_BACK = ("cp2:restore_old_state", "cp1:stop_new_member", "cp3:record_event")
INTERRUPTIONS = list(itertools.product(("CUT", "KILL"), STEPS, ("--rollback", "--resume")))


@pytest.mark.parametrize("interruption", INTERRUPTIONS, ids=" ".join)
def test_an_interrupted_recovery_ends_with_one_cluster(
    interruption: tuple[str, str, str], hosts: Hosts, laptop: Laptop, tmp_path: Path
) -> None:
    fault, step, way_out = interruption
    snapshot = save(hosts["cp1"], tmp_path / "etcd.db")
    with writing(hosts) as ledger:
        interrupted = laptop.run(
            "recover", "--yes", "--from", f"cp1:{snapshot}", "--cluster-name", "cp1", **{fault: step}
        )
        assert interrupted.returncode == (12 if fault == "CUT" else -9), interrupted.stderr
        if way_out == "--rollback" and "store_plan" not in step:
            again = STEPS_BACK[STEPS.index(step) % len(STEPS_BACK)]
            assert laptop.run("recover", "--yes", way_out, **{fault: again}).returncode == interrupted.returncode
        if way_out == "--resume" and "store_plan" in step:
            assert laptop.error("recover", "--yes", way_out)["code"] == "cluster-healthy", "it has taken writes since"
        laptop.json("recover", "--yes", way_out, "--cluster-name", "cp1")
        hosts.wait_ready()
    old, new = ([write for write in ledger if (write.revision > RAISED) == is_new] for is_new in (False, True))
    if new:
        begin, end = min(write.answered for write in new), max(write.sent for write in new)
        assert [write for write in old if begin < write.sent and write.answered < end] == []
    assert (hosts.same_everywhere().revision > RAISED) == (way_out == "--resume")
    assert (hosts.voters(), missing(hosts["cp3"], new if way_out == "--resume" else old)) == (EVERYBODY, set())


def test_a_directory_that_a_person_has_given_up_is_not_offered_again(hosts: Hosts, laptop: Laptop) -> None:
    stray = hosts["cp3"]
    halt(stray)
    hosts.wipe("cp3")
    stray.write_manifests()
    hosts.power_on("cp3")
    stray.wait_ready()
    with stray.client() as client:
        client.kv.put(b"/stray", b"1")
    laptop.json("recover", "--yes", "--from", f"cp1:{hosts['cp1'].data}", "--cluster-name", "cp3")
    hosts.power_cut()
    break_database(hosts["cp1"])
    break_database(hosts["cp2"])
    assert laptop.json("recover", "--plan")["source"]["row"]["keys"] == 20


def test_after_gone_the_report_says_how_new_machines_join(hosts: Hosts) -> None:
    hosts.power_cut()
    hosts.power_on("cp1")
    recover(hosts["cp1"], "--stand-by", "--for", "cp1")
    report = recover(hosts["cp1"], "--gone", "cp2", "--gone", "cp3")
    assert any(f"`{report['next_command']} --from " in line for line in report["reminders"])
