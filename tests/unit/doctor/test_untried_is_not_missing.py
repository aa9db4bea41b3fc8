"""`doctor` names a stopped kubelet or an unresolvable name instead of guessing."""

from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.doctor import checks
from backstay.doctor.diagnosis import diagnose_with
from backstay.doctor.facts import Facts, StoredFacts
from backstay.doctor.live_facts import Answer, Peer
from backstay.doctor.subjects.data import DIRECTORY_NO_MEMBER
from backstay.host import Process
from tests.support.incidents.doctor_triggers import OTHER_URL, down, no_answer
from tests.unit.doctor.healthy import INSTALLATION, facts, live, member


def joining(*, listed_name: str = "", state: str = "existing", processes: tuple[Process, ...] = ()) -> Facts:
    """A host without data, whose peer lists it under `listed_name`."""
    listed = (member(2, name=listed_name), member(3, name="cp2", peer="https://10.0.0.2:2380"))
    answer = Answer("cp2", OTHER_URL, False, 1, 900, 9000, listed)
    no_member = DIRECTORY_NO_MEMBER.at("/var/lib/etcd", "`member` does not exist")
    stored = StoredFacts(Path("db"), None, (), (no_member,), problem=errors.SourceNotFound("no database"))
    of = down(
        flags={**INSTALLATION.flags, "initial-cluster-state": state},
        stored=stored,
        peers=(Peer("cp2", "10.0.0.2", OTHER_URL, True, answer),),
    )
    return replace(of, processes=processes)


def test_a_stopped_kubelet_is_the_cause_on_a_joining_host() -> None:
    diagnosis = diagnose_with(checks.ALL, joining())
    assert "because the kubelet is stopped" in diagnosis.summary
    assert diagnosis.next_command.endswith("systemctl start kubelet")


def test_the_kubelet_is_not_started_for_a_member_that_has_lost_its_data_or_would_create_a_cluster() -> None:
    kubelet = Process(7, "kubelet", ("kubelet",), 0)
    for of in (joining(listed_name="control-plane"), joining(state="new"), joining(processes=(kubelet,))):
        assert diagnose_with(checks.ALL, of).cause != "etcd-not-running"


def test_an_unresolvable_advertised_name_is_the_cause() -> None:
    serving = diagnose_with(checks.ALL, facts(unresolved_names=("etcd1.example.internal",)))
    assert serving.summary.startswith("etcd is accepting requests, but its advertised hostname etcd1.example.internal")
    assert serving.next_command.endswith("getent hosts etcd1.example.internal")


def test_the_error_of_a_failed_request_is_quoted_without_a_guess() -> None:
    diagnosis = diagnose_with(checks.ALL, facts(live=live([no_answer()])))
    assert "connection refused" in diagnosis.summary
    assert "firewall" not in diagnosis.summary
