"""Public reports in which a guess has named a wrong cause, or has cost data."""

from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.doctor.facts import OtherStore
from backstay.doctor.repairs.steps import RemoveLearner, RestartPod
from backstay.errors.findings import Severity, worst
from tests.support.incidents.doctor_triggers import OTHER_URL, TRIGGERS, down, own_files
from tests.support.incidents.doctor_units import EMPTY, said
from tests.unit.doctor.healthy import INSTALLATION, facts, health, live, log_of, member, peer

PEER_URLS = ("https://10.0.0.1:2380", "https://10.0.0.2:2380", "https://10.0.0.3:2380")


def test_a_trial_restore_beside_a_healthy_cluster_is_not_its_data() -> None:
    assert said(facts(other_stores=(OtherStore(Path("/var/lib/etcd-new"), 10**9, is_restored=True),))).cause == "none"


def test_an_etcd_with_keys_is_never_pointed_to_another_directory() -> None:
    answer = said(facts(other_stores=(OtherStore(Path("/var/lib/etcd-old"), 900_000),)))
    assert (answer.repair, worst(answer.findings)) == (None, Severity.WARNING)


def test_members_that_do_not_answer_are_unknown_and_not_empty() -> None:
    silent = (peer("cp2", OTHER_URL, listens=True), peer("cp3", "https://10.0.0.3:2379", listens=True))
    log = log_of("etcd.log", ["request sent was ignored by remote peer due to cluster ID mismatch"])
    answer = said(down(stored=own_files(*PEER_URLS, revision=1), peers=silent, log=log))
    assert (answer.cause, answer.repair) == ("data-apart", None)
    assert "etcd is running on cp2 and cp3 but is unreachable from this host" in answer.decision


def test_a_member_that_was_restored_alone_joins_also_without_a_log() -> None:
    serving = (peer("cp2", OTHER_URL, True, True, {2, 3, 4}),)
    answer = said(down(stored=own_files(*PEER_URLS, revision=800, last=3), peers=serving))
    assert answer.cause == "data-apart"
    assert answer.next_command.startswith(f"sudo backstay recover --join {OTHER_URL} ")


def test_a_replacement_host_names_the_member_that_it_replaces() -> None:
    serving = peer("cp2", OTHER_URL, True, True, {3, 4, 5})
    new = {**INSTALLATION.flags, "initial-advertise-peer-urls": "https://10.0.0.9:2380"}
    answer = said(down(stored=EMPTY, name="new", flags=new, peers=(serving, peer("cp4", "https://10.0.0.4:2379"))))
    assert answer.next_command.startswith(f"sudo backstay recover --join {OTHER_URL} --replaces cp4 ")


def test_a_learner_that_has_never_started_is_the_cause() -> None:
    answer = said(TRIGGERS["learner-not-started"]())
    assert answer.repair is not None
    assert (answer.cause, answer.repair.steps) == ("learner-waits", (RemoveLearner(3, ("https://b:2380",)),))


def test_a_slow_member_has_not_lost_its_quorum() -> None:
    slow = replace(health(), problem=errors.DeadlineExceeded("no answer in time"))
    assert said(facts(live=live([slow], (member(2),)))).cause != "quorum-lost"


def test_pods_that_still_use_their_old_certificates_are_restarted() -> None:
    answer = said(TRIGGERS["certificate-not-loaded"]())
    assert answer.repair is not None
    assert answer.repair.steps == (RestartPod("kube-scheduler", Path("/m")),)


def test_an_old_release_is_one_warning() -> None:
    old = facts(installation=replace(INSTALLATION, version="3.5.1"), live=live([health(version="3.5.1")]))
    assert [each.severity for each in said(old).findings if each.severity is not Severity.NOTE] == [Severity.WARNING]


def test_silence_does_not_prove_that_the_quorum_is_lost() -> None:
    silent = (peer("cp2", OTHER_URL), peer("cp3", "https://10.0.0.3:2379"))
    answer = said(
        facts(live=live([replace(health(), status=None, problem=errors.DeadlineExceeded("late"))]), peers=silent)
    )
    assert answer.summary.startswith("This member may have lost quorum")
    assert worst(answer.findings) is Severity.WARNING
