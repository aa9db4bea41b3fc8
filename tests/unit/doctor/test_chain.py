"""The walk down the chain: on all pairs of faults, and on the facts of hosts."""

from dataclasses import replace
from itertools import permutations, product

import pytest

from backstay.cli.output.diagnosis import as_data, as_text
from backstay.doctor import checks
from backstay.doctor.chain import Fault, Link, Role, find_cause
from backstay.doctor.diagnosis import diagnose_with
from backstay.doctor.facts import Facts
from backstay.doctor.rules import RULES
from backstay.etcd.connection_options import Endpoint
from backstay.host import UnitState
from backstay.host.logs import parse_log
from backstay.recover.host.admin_kubeconfig import KubectlResult
from tests.support.incidents.doctor_failures import DAMAGED, DEAD
from tests.support.incidents.doctor_triggers import OTHER_URL, TRIGGERS, no_answer
from tests.support.incidents.doctor_units import EMPTY, said
from tests.support.incidents.vital_signs import recorded
from tests.unit.doctor.healthy import ETCD, INSTALLATION, api_server, facts, health, live, peer

ALL_FAULTS = [Fault(link=link, role=role) for link, role in product(Link, Role)]
BREAKING = (Role.CAUSE, Role.SYMPTOM, Role.TIMEOUT)
ADDRESS = "https://127.0.0.1:6443"
SILENT = replace(no_answer(), endpoint=Endpoint.parse(OTHER_URL))
SLOW_DISK = "leader syncs in 1.5 s"


def pairs(upper_roles: tuple[Role, ...], lower_roles: tuple[Role, ...]) -> list[tuple[Fault, Fault]]:
    return [
        (upper, lower)
        for upper, lower in permutations(ALL_FAULTS, 2)
        if upper.link < lower.link and upper.role in upper_roles and lower.role in lower_roles
    ]


def test_the_order_in_which_faults_are_found_does_not_matter() -> None:
    for one, other in pairs(tuple(Role), tuple(Role)):
        assert find_cause([one, other]) is find_cause([other, one])


def test_begun_work_and_endangered_data_come_before_all_else() -> None:
    for urgent, other in product(ALL_FAULTS, repeat=2):
        if urgent.role is Role.URGENT and other.role is not Role.URGENT:
            assert find_cause([other, urgent]) is urgent


def test_a_proven_cause_explains_everything_above_it() -> None:
    assert all(find_cause([upper, lower]) is lower for upper, lower in pairs(BREAKING, (Role.CAUSE,)))


def test_a_symptom_never_beats_a_deeper_broken_link() -> None:
    assert all(find_cause([upper, lower]) is lower for upper, lower in pairs((Role.SYMPTOM, Role.TIMEOUT), BREAKING))


def test_within_a_link_a_cause_beats_a_symptom_of_any_rank() -> None:
    cause = Fault(link=Link.MEMBER, role=Role.CAUSE, rank=1, host="etcd-0")
    assert find_cause([Fault(link=Link.MEMBER, role=Role.SYMPTOM, host="etcd-2"), cause]) is cause


def test_a_dead_process_explains_the_api_server_but_neither_damaged_data_nor_a_lost_quorum() -> None:
    dead = Fault(link=Link.PROCESS, role=Role.SYMPTOM)
    explained = [link for link in Link if find_cause([Fault(link=link, role=Role.CAUSE, rank=-1), dead]) is dead]
    assert explained == [Link.KUBECTL, Link.API_SERVER]


def test_a_delay_explains_a_timeout_and_nothing_else() -> None:
    for upper, delay in pairs((*BREAKING, Role.RISK), (Role.DELAY,)):
        assert (find_cause([upper, delay]) is delay) == (upper.role is Role.TIMEOUT)


def test_a_risk_explains_no_broken_link() -> None:
    assert all(find_cause([upper, risk]) is upper for upper, risk in pairs(BREAKING, (Role.RISK,)))


def test_a_member_on_another_host_does_not_explain_a_wrong_flag_of_an_api_server() -> None:
    flag = Fault(link=Link.API_SERVER, role=Role.CAUSE, host="cp1")
    assert find_cause([flag, Fault(link=Link.PROCESS, role=Role.CAUSE, host="cp2")]) is flag


def test_without_faults_there_is_no_cause() -> None:
    assert find_cause([]) is None


def test_the_rules_of_a_link_stand_together() -> None:
    assert [rule.link for rule in RULES] == sorted((rule.link for rule in RULES), reverse=True)


def stalling(**changes: object) -> Facts:
    return facts(api_server=replace(api_server(), **changes), vitals=recorded(SLOW_DISK))  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("of", "cause"),
    [
        pytest.param(stalling(ready=500, failed_checks=("etcd",)), "slow-disk", id="its check of etcd fails"),
        pytest.param(stalling(ready=None), "slow-disk", id="no answer"),
        pytest.param(
            stalling(kubectl=KubectlResult(ADDRESS, "HTTP status 500")), "slow-disk", id="kubectl meets the stall"
        ),
        pytest.param(
            stalling(is_running=False, ready=None, log=parse_log("log", ["Error: context deadline exceeded"])),
            "slow-disk",
            id="it has given up on etcd",
        ),
        pytest.param(stalling(ready=500, failed_checks=("kms-providers",)), "api-server-not-ready", id="other check"),
        pytest.param(
            stalling(kubectl=KubectlResult(ADDRESS, "refused", is_refused=True)),
            "api-server-not-ready",
            id="no balancer",
        ),
        pytest.param(
            stalling(is_running=False, ready=None, log=parse_log("log", ["Error: unknown flag: --x"])),
            "api-server-not-ready",
            id="a wrong flag",
        ),
    ],
)
def test_a_stalling_disk_is_blamed_for_an_api_server_only_if_that_waits_for_etcd(of: Facts, cause: str) -> None:
    assert diagnose_with(checks.ALL, of).cause == cause


def test_a_silent_member_of_a_cluster_that_serves_does_not_hide_a_broken_api_server() -> None:
    both = facts(live=live([health(), SILENT]), api_server=api_server(ready=500))
    assert said(both).cause == "api-server-not-ready"


def test_a_silent_member_comes_first_if_the_api_server_dials_it() -> None:
    both = facts(live=live([health(), SILENT]), api_server=api_server(OTHER_URL, ready=500))
    assert said(both).cause == "member-unreachable"


def test_a_member_that_is_silent_beside_a_serving_cluster_is_examined_from_both_sides() -> None:
    """Behind a firewall, its own host finds nothing."""
    answer = said(facts(live=live([health(), SILENT]), peers=(peer("cp2", OTHER_URL),)))
    assert answer.next_command == "backstay doctor --hosts 10.0.0.1,10.0.0.2"
    assert "`sudo backstay recover --leave cp2`" in answer.decision


def test_nobody_is_sent_to_another_host_for_a_member_that_was_on_this_one() -> None:
    temporary = replace(peer("boot-etcd", ""), host="10.0.0.1")
    answer = said(facts(**DEAD, stored=DAMAGED, peers=(temporary,), addresses=frozenset({"10.0.0.1"})))
    assert answer.next_command == "sudo backstay recover --plan --gone boot-etcd"


def test_an_etcd_in_another_network_namespace_is_not_waited_for() -> None:
    pod = replace(INSTALLATION, manifest=INSTALLATION.found_in)
    answer = said(facts(installation=pod, live=None, listeners=(), processes=(replace(ETCD, has_other_network=True),)))
    assert "network namespace" in answer.sentence
    assert "hostNetwork" in answer.decision


def test_without_an_error_the_last_line_of_a_log_shows_how_its_program_has_ended() -> None:
    log = parse_log("etcd-0", ["==> The cluster cannot be recovered!", "Stopped etcd.service."], restarts=3)
    assert log.ending == "3 restarts; last log line: ==> The cluster cannot be recovered!"


def test_lost_data_comes_before_the_start_of_an_api_server() -> None:
    server = replace(api_server(ready=None), is_running=False, starter=UnitState.INACTIVE)
    assert said(replace(TRIGGERS["history-break"](), api_server=server)).cause == "cluster-emptied"


def test_a_missing_image_comes_before_the_recovery_that_needs_it() -> None:
    assert said(replace(TRIGGERS["image-missing"](), **DEAD, stored=DAMAGED)).cause == "image-missing"


@pytest.mark.parametrize(("unit", "started"), [("", "kubelet"), ("kube-apiserver.service", "kube-apiserver")])
def test_an_api_server_that_nothing_starts_is_started(unit: str, started: str) -> None:
    server = replace(api_server(ready=None), is_running=False, unit=unit, starter=UnitState.INACTIVE)
    assert said(facts(api_server=server)).next_command == f"sudo systemctl start {started}"


def test_the_screen_shows_each_broken_link_and_how_a_process_has_ended() -> None:
    server = replace(api_server(ready=500), failed_checks=("etcd",), kubectl=KubectlResult(ADDRESS, "it times out"))
    log = parse_log("etcd.log", ["panic: something new"], restarts=7)
    of = facts(**DEAD, api_server=server, log=log)
    lines = as_text(of, said(of), None, verbose=False).splitlines()
    names = ("kubectl", "API server", "quorum", "member", "etcd", "host")
    assert [line for line in lines if line.startswith("       ") and line.partition(":")[0].strip() in names] == [
        "       kubectl:     it times out",
        "       API server:  the etcd check in /readyz is failing",
        "       etcd:        down; 7 restarts; panic: something new",
    ]


def test_json_calls_a_link_sound_only_if_it_was_seen_to_work() -> None:
    def states(of: Facts) -> list[str]:
        return [link["state"] for link in as_data(of, checks.ALL, said(of), None, None)["links"]]

    assert states(facts()) == ["unknown", "sound", "sound", "sound", "sound", "sound"]
    assert states(facts(**DEAD, api_server=None)) == ["unknown", "unknown", "unknown", "unknown", "broken", "sound"]


def test_a_wrong_directory_is_corrected_and_not_created_for_etcd() -> None:
    closed = TRIGGERS["closed-to-etcd"]()
    assert said(closed).cause == "owner-wrong"
    elsewhere = replace(closed, stored=EMPTY, other_stores=TRIGGERS["data-elsewhere"]().other_stores)
    assert said(elsewhere).cause == "wrong-directory"


@pytest.mark.parametrize(
    ("starter", "last_words", "cause"),
    [
        pytest.param(UnitState.CHANGING, "unknown flag: --x", "api-server-not-ready", id="it ends at each start"),
        pytest.param(UnitState.INACTIVE, "unknown flag: --x", "recovery-open", id="the recovery has not started it"),
        pytest.param(UnitState.CHANGING, "context deadline exceeded", "recovery-open", id="it has waited for etcd"),
    ],
)
def test_a_recovery_is_not_resumed_while_the_api_server_fails_by_itself(
    starter: UnitState, last_words: str, cause: str
) -> None:
    log = parse_log("log", [f"Error: {last_words}"])
    server = replace(api_server(ready=None), is_running=False, starter=starter, log=log)
    assert said(facts(api_server=server, open_recovery="--resume")).cause == cause
