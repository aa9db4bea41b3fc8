"""Members that were added, replaced, reset or restored: the reason in the log leads to the command that mends it."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.doctor import checks, signatures
from backstay.doctor.diagnosis import Diagnosis, diagnose, run_checks
from backstay.doctor.facts import Facts, StoredFacts
from backstay.doctor.recovery import restore_alone
from backstay.etcd.connection_options import Endpoint
from backstay.etcd.health import EndpointHealth
from backstay.findings.backup_contents import HISTORY_BREAK
from backstay.history.holds import KeptBackup, LossFinding
from backstay.host.discovery import InstallationKind
from backstay.host.logs import parse_log
from backstay.text.values import MemberId
from tests.support.incidents.doctor_k3s import server
from tests.support.incidents.doctor_triggers import DAMAGE, down, own_files
from tests.support.incidents.doctor_units import UNIT, host, repaired
from tests.unit.doctor.healthy import INSTALLATION, NOW, facts, health, live, log_of, member, peer, status

OTHERS = (peer("cp2", "https://10.0.0.2:2379", True, True, frozenset({2, 3}), 1, 900),)
UNEQUAL = (
    '{{"level":"fatal","msg":"discovery failed","error":"error validating peerURLs {{ClusterID:8b3e Members:['
    "\\u0026{{ID:5c12 RaftAttributes:{{PeerURLs:[https://10.0.0.2:2380] IsLearner:false}} Attributes:{{Name:control-plane "
    "ClientURLs:[https://10.0.0.2:2379]}}}} \\u0026{{ID:7f7d RaftAttributes:{{PeerURLs:[https://10.0.0.1:2380] IsLearner:false}} "
    'Attributes:{{Name:{name} ClientURLs:[]}}}}] RemovedMemberIDs:[]}}: member count is unequal"}}'
)


def found(of: Facts) -> Diagnosis:
    return diagnose(run_checks(checks.ALL, of), of)


def empty(line: str, source: Path, **changes: object) -> Facts:
    """A host without data whose etcd wrote this line before it ended."""
    source.write_text("    - --initial-cluster=control-plane=https://10.0.0.1:2380\n")
    given = facts(
        processes=(),
        listeners=(),
        live=None,
        installation=replace(INSTALLATION, sources=(source,), manifest=source),
        stored=StoredFacts(Path("db"), None, problem=errors.SourceNotFound("there is none")),
        log=parse_log("etcd.log", [line]),
    )
    return replace(given, **changes)  # type: ignore[arg-type]


def test_a_host_that_was_added_gets_the_list_of_the_cluster_and_names_that_differ(tmp_path: Path) -> None:
    own = "--name=control-plane --initial-advertise-peer-urls=https://10.0.0.1:2380 --initial-cluster=control-plane=https://10.0.0.1:2380"
    of = host(tmp_path, unit=f"[Service]\nExecStart=/usr/bin/etcd {own}\n")
    answer = repaired(replace(of, peers=OTHERS, log=log_of("etcd.log", [UNEQUAL.format(name="")])))
    assert answer.sentence.endswith("(etcd.log: discovery failed: error validating peerURLs: member count is unequal)")
    assert (
        "=control-plane-1=https://10.0.0.2:2380,control-plane=https://10.0.0.1:2380\n" in (tmp_path / UNIT).read_text()
    )


def test_a_host_that_lost_its_data_joins_again_and_does_not_start_under_its_old_id(tmp_path: Path) -> None:
    answer = found(empty(UNEQUAL.format(name="cp1"), tmp_path / "etcd.yaml", peers=OTHERS))
    assert answer.next_command.startswith("sudo backstay recover --join https://10.0.0.2:2379 ")


def test_a_new_cluster_that_waits_for_itself_leads_to_the_setting(tmp_path: Path) -> None:
    line = '{"error":"cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs"}'
    silent = (peer("cp2", "https://10.0.0.2:2379"),)
    new = empty(line, tmp_path / "etcd.conf", peers=silent, backups=())
    assert new.installation is not None
    installation = replace(new.installation, kind=InstallationKind.SYSTEMD, manifest=None)
    answer = found(replace(new, installation=installation))
    assert "--initial-cluster-state=new on each host" in answer.decision


def test_the_first_member_names_the_new_one_that_took_its_quorum() -> None:
    waits = replace(health(), problem=errors.DeadlineExceeded("no answer in time"))
    grown = facts(
        live=live(
            [replace(waits, status=status(leader=MemberId(0)))],
            members=(member(2), member(3, name="", peer="https://10.0.0.9:2380")),
        )
    )
    answer = found(grown)
    assert (answer.cause, "registered for 10.0.0.9 but has never started" in answer.sentence) == ("quorum-lost", True)
    assert answer.next_command.startswith("ssh 10.0.0.9 sudo backstay doctor")
    assert "recover --stand-by && sudo backstay recover --from /var/lib/etcd --gone 3" in answer.decision


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ('{"level":"panic","msg":"failed to update; member unknown","unknown-remote-peer-id":"8e9e"}', "member-list-damaged"),
        ('{"level":"panic","msg":"unexpected removal of unknown remote peer","remote-peer-id":"ec5b"}', "member-list-damaged"),
        ('{"level":"panic","msg":"failed to nodeToMember","error":"raftAttributes key doesn\'t exist"}', "member-list-damaged"),
        ("panic: removed all voters", "member-list-damaged"),
        ("C | membership: error updating attributes of unknown member cf7d617fc919f571", "member-list-damaged"),
        ("C | etcdmain: database file (/d/db index 4) does not match with snapshot (index 5).", "database-behind-snapshot"),
        (
            "recovering backend from snapshot error: database snapshot file path error: snap: snapshot file doesn't exist",
            "database-behind-snapshot",
        ),
        (
            "C | membership: cluster cannot be downgraded (current version: 3.4.3 is lower than determined cluster version: 3.5).",
            "data-newer",
        ),
        ("panic: not implemented", "data-newer"),
        ("panic: 91bc3c398fb3c146 state.commit 1065 is out of range [352, 354]", "member-went-back"),
    ],
)  # fmt: skip
def test_etcds_messages_about_members_and_data_have_a_cause(line: str, code: str) -> None:
    assert signatures.match(signatures.OF_ETCD, line, facts(live=None, peers=OTHERS)).proves.code == code


def test_a_member_list_is_rebuilt_from_the_same_data_and_not_from_an_older_backup() -> None:
    panics = parse_log("etcd.log", ['{"level":"panic","msg":"failed to update; member unknown"}'])
    answer = found(facts(processes=(), listeners=(), live=None, log=panics))
    assert answer.next_command == "sudo backstay recover"


def test_a_member_whose_host_is_gone_can_be_replaced() -> None:
    other = replace(member(0x99, name="cp2", peer="https://10.0.0.2:2380"), client_urls=("https://10.0.0.2:2379",))
    silent = EndpointHealth(Endpoint.parse("https://10.0.0.2:2379"), problem=errors.EndpointUnreachable("no answer"))
    answer = found(facts(live=live([health(), silent], members=(member(2), other))))
    assert answer.cause == "member-unreachable"
    assert "If a host is lost, replace it with `sudo backstay recover --join URL`" in answer.decision


def test_data_that_can_be_read_goes_before_a_backup_also_if_etcd_calls_it_damaged() -> None:
    panics = parse_log("etcd.log", ["panic: freepages: failed to get all reachable pages"])
    whole = own_files("https://10.0.0.1:2380")
    answer = found(facts(processes=(), listeners=(), live=None, log=panics, stored=whole))
    assert (answer.cause, answer.next_command) == ("database-damaged", "sudo backstay recover")


def test_a_backup_that_was_restored_on_one_host_only_is_not_given_up_without_a_word() -> None:
    alone = facts(
        processes=(), listeners=(), live=None, peers=OTHERS, stored=own_files("https://10.0.0.1:2380", cluster=7)
    )
    answer = found(alone)
    assert answer.cause == "data-apart"
    assert answer.next_command.startswith("sudo backstay recover --join https://10.0.0.2:2379 ")
    assert answer.next_command.endswith("to the data on this host, run: sudo backstay recover --from /var/lib/etcd")


FATAL = 'time="2026-11-20T18:29:30Z" level=fatal msg="{}"'


def test_the_settings_that_differ_between_servers_are_named() -> None:
    warning = 'time="2026-11-20T18:29:29Z" level=warning msg="critical configuration mismatched: flannel-backend"'
    assert "flannel-backend" in found(server(warning, FATAL.format("critical configuration value mismatch"))).sentence


@pytest.mark.parametrize(("minutes", "is_over"), [(60, True), (0, False)], ids=["runs", "has just started"])
def test_an_old_failure_is_over_when_the_server_has_run_for_a_while(minutes: int, is_over: bool) -> None:
    """k3s writes that it is up before it has joined etcd."""
    runs = 'time="2026-11-20T18:29:40Z" level=info msg="k3s is up and running"'
    of = server(FATAL.format("duplicate node name found"), runs, now=NOW + timedelta(minutes=minutes))
    assert ("server-refuses" not in {each.code for each in run_checks(checks.ALL, of)}) == is_over


def test_the_last_message_of_k0s_is_an_error_of_its_journal() -> None:
    words = parse_log("journal", ["Error: failed to start controller node components: failed to sync etcd config: 500"])
    k0s = replace(INSTALLATION, kind=InstallationKind.SYSTEMD, manifest=None, unit="k0scontroller.service")
    ended = facts(processes=(), listeners=(), live=None, installation=k0s, log=words)
    assert "failed to sync etcd config: 500" in found(ended).sentence


@pytest.mark.parametrize(
    "changes",
    [
        {"kind": InstallationKind.CONTAINER, "container": "etcd", "stop_problem": "--rm"},
        {"kind": InstallationKind.OPENSHIFT},
        {"kind": InstallationKind.MANUAL, "process": 77},
    ],
    ids=["docker", "OpenShift", "by hand"],
)
def test_no_backup_puts_a_whole_cluster_back_because_of_one_member(changes: dict[str, Any]) -> None:
    answer = found(down(peers=OTHERS, stored=StoredFacts(Path("db"), None, (DAMAGE,)), **changes))
    assert answer.decision.startswith(
        "do not restore a backup, because the other members have all the data. Replace this member instead"
    )
    assert answer.next_command == "sudo backstay ctl member list -w table --endpoints https://10.0.0.2:2379"


def test_a_restore_by_hand_names_the_backup_from_before_the_loss() -> None:
    """The newest backup is that of the emptied etcd."""
    seen = down(kind=InstallationKind.SETTINGS_FILE, manifest=None)
    kept = KeptBackup(name="5d1c-7", source="near@5d1c-7", since=seen.now, until=seen.now)
    loss = LossFinding.of(HISTORY_BREAK.at("near", "emptied"), kept)
    advised = restore_alone(replace(seen, repositories=("near",), breaks=(loss,), backups=(), stored=None))
    assert str(advised).startswith("sudo backstay restore near --at 5d1c-7 --to ")


def test_a_plain_file_of_the_emptied_etcd_is_not_named_for_a_restore_by_hand() -> None:
    seen = replace(down(kind=InstallationKind.SETTINGS_FILE, manifest=None), live=facts().live, stored=None)
    assert seen.newest_backup is not None
    kept = KeptBackup(name="good.db", source="/backup/good.db", since=seen.now, until=seen.now, is_plain=True)
    loss = LossFinding.of(HISTORY_BREAK.at("files", "emptied"), kept)
    assert str(restore_alone(replace(seen, breaks=(loss,)))).startswith("sudo backstay restore /backup/good.db --to ")


@pytest.mark.parametrize(
    ("message", "advice"),
    [
        ("ETCD join failed: duplicate node name found, please use a unique name for this node", "node-name:"),
        (
            "Managed etcd cluster membership was previously reset, please remove the cluster-reset flag",
            "--cluster-reset",
        ),
        (
            "preparing server: bootstrap data already found and encrypted with different token",
            "the cluster token",
        ),
        (
            "/var/lib/rancher/k3s/server/cred/passwd newer than datastore and could cause a cluster outage.",
            "another directory",
        ),
        (
            "failed to validate server configuration: critical configuration value mismatch between servers",
            "same values",
        ),
        ("ETCD join failed: etcdserver: unhealthy cluster", "does not accept new members"),
        ("K3S_TOKEN is required to join a cluster", "sudo backstay recover --join https://10.0.0.2:2379"),
        ("a new reason", "sudo journalctl --no-pager -n 50 -u k3s"),
    ],
)
def test_the_last_log_lines_of_a_server_lead_to_the_cause(message: str, advice: str) -> None:
    answer = found(server(FATAL.format(message), 'time="2026-11-20T18:29:35Z" level=info msg="Starting k3s v1.34.3"'))
    assert (answer.cause, message in answer.sentence) == ("server-not-running", True)
    assert advice in f"{answer.decision} {answer.next_command}"


def test_a_damaged_container_joins_the_others() -> None:
    stored = StoredFacts(Path("db"), None, (DAMAGE,))
    answer = found(down(peers=OTHERS, stored=stored, kind=InstallationKind.CONTAINER, container="etcd"))
    assert answer.next_command.startswith("sudo backstay recover --join https://10.0.0.2:2379")
