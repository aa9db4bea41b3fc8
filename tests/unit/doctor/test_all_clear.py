"""doctor's "No problems found" needs the verdict "healthy": for each voter in the list of members, and each etcd of the host."""

import socket
from dataclasses import replace
from pathlib import Path

import pytest

from backstay.doctor import checks
from backstay.doctor.diagnosis import Diagnosis, diagnose_with
from backstay.doctor.facts import Facts, OtherEtcd
from backstay.doctor.live_facts import Answer, Peer
from backstay.doctor.probes.members import compare_data
from backstay.doctor.subjects import disk
from backstay.errors.findings import Severity, worst
from backstay.etcd.messages.results import Member
from backstay.host.discovery import Discovery, InstallationKind
from backstay.recover.bootstrap.survivors import parse
from backstay.runtime.clock import SystemClock
from backstay.text.values import MemberId
from backstay.verdict import verdicts
from tests.support.incidents.doctor_failures import DEAD
from tests.support.incidents.doctor_triggers import TRIGGERS
from tests.unit.doctor.healthy import INSTALLATION, URL, facts, health, live, member, peer

THIRD_URL = "https://10.0.0.3:2379"
THIRD = Member(MemberId(3), "cp3", ("https://10.0.0.3:2380",), (THIRD_URL,), False)
SECOND_ETCD = replace(
    INSTALLATION,
    kind=InstallationKind.CONTAINER,
    name="cp3",
    container="cp3",
    data_dir=Path("/srv/3"),
    flags={"initial-advertise-peer-urls": THIRD.peer_urls[0]},
)


def said(found: Facts) -> Diagnosis:
    return diagnose_with(checks.ALL, found)


def listing(entry: Member, **changes: object) -> Facts:
    return facts(live=live([health()], members=(member(2), entry)), **changes)


@pytest.mark.parametrize(
    "spoilt",
    [
        listing(replace(THIRD, client_urls=())),
        listing(replace(THIRD, client_urls=()), peers=(peer("cp3", THIRD_URL),)),
        listing(replace(THIRD, client_urls=(URL,))),
        listing(THIRD, peers=(peer("cp3", THIRD_URL),)),
        listing(THIRD, peers=(peer("cp3", THIRD_URL, listens=True),)),
    ],
    ids=["never ran", "never ran, and was looked for", "could not be asked", "silent", "listens, but does not answer"],
)
def test_a_voter_without_an_answer_is_named(spoilt: Facts) -> None:
    answer = said(spoilt)
    assert answer.cause != "none"
    assert "cp3" in answer.sentence
    assert worst(answer.findings) >= Severity.WARNING


@pytest.mark.parametrize(("listens", "cause"), [(True, "none"), (False, "not-healthy")])
def test_the_peer_port_of_a_member_that_serves_must_be_reached(listens: bool, cause: str) -> None:
    """etcd goes on serving behind a firewall that filters one direction, but can no longer send that member a snapshot."""
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        if listens:
            port.listen()
        third = replace(THIRD, peer_urls=(f"https://127.0.0.1:{port.getsockname()[1]}",))
        answer = Answer("cp3", THIRD_URL, True, 1, 5000, 9000, (member(2), third), member_id=third.member_id)
        etcd = replace(INSTALLATION, manifest=INSTALLATION.found_in)
        found = listing(third, peers=(Peer("cp3", "10.0.0.3", THIRD_URL, True, answer),), installation=etcd)
        diagnosis = said(replace(found, compared=compare_data(found, SystemClock())))
    assert (diagnosis.cause, third.peer_urls[0] in diagnosis.sentence) == (cause, not listens)


def test_a_learner_or_a_former_member_is_not_missed() -> None:
    assert said(listing(replace(THIRD, is_learner=True), peers=(peer("cp3", THIRD_URL),))).cause == "none"
    assert said(facts(peers=(peer("cp3", THIRD_URL),))).summary == "No problems found."


def test_selected_checks_do_not_call_a_dead_etcd_all_right() -> None:
    answer = diagnose_with([disk.space], facts(**DEAD))
    assert (answer.cause, answer.findings) == ("none", ())
    assert "No problems found" not in answer.summary


def test_a_second_etcd_of_the_host_must_be_healthy_too() -> None:
    assert said(facts(other_etcds=(OtherEtcd(SECOND_ETCD, verdicts.Healthy()),))).cause == "none"
    answer = said(facts(other_etcds=(OtherEtcd(SECOND_ETCD, verdicts.NoSource()),)))
    assert (answer.cause, answer.next_command) == ("not-healthy", "sudo backstay doctor --data-dir /srv/3")


def test_a_silent_member_on_this_host_is_examined_without_ssh() -> None:
    both = Discovery((INSTALLATION, SECOND_ETCD), INSTALLATION, (), ())
    answer = said(listing(replace(THIRD, client_urls=()), peers=(peer("cp3", THIRD_URL),), discovery=both))
    assert answer.next_command == "sudo backstay doctor --data-dir /srv/3"


def test_advice_about_other_hosts_names_the_command_for_all_hosts_first() -> None:
    answer = said(listing(replace(THIRD, client_urls=()), peers=(peer("cp3", THIRD_URL),)))
    assert answer.decision.startswith("run `backstay doctor --hosts 10.0.0.1,10.0.0.3`")


def test_an_open_client_port_is_no_cause_of_an_outage() -> None:
    answer = said(TRIGGERS["open-client-port"]())
    assert (answer.cause, worst(answer.findings)) == ("none", Severity.WARNING)


EMPTIED = "{} member=0 cluster=0 last=0,0 revision=0 hash=0 compacted=-1 data=damaged state={}"
RUNNING = "{} member=3 cluster=7 last=3,10 revision=0 hash=0 compacted=-1 data=in-use state=running"


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ((EMPTIED.format("cp2", "stopped"), RUNNING.format("cp3")), "ssh cp2 sudo backstay recover --stand-by --for cp3"),
        ((EMPTIED.format("cp2", "bound for=cp3"), RUNNING.format("cp3")), "ssh cp3 sudo backstay recover --stand-by --for cp3"),
        ((*map(RUNNING.format, ("cp3", "cp4")), EMPTIED.format("cp2", "stopped")), "ssh cp2 sudo backstay recover --stand-by"),
    ],
    ids=["an emptied member first", "then the one with data", "no vote while the founder is unknown"],
)  # fmt: skip
def test_members_without_data_are_stopped_before_the_last_one_with_data(lines: tuple[str, ...], expected: str) -> None:
    own = parse(EMPTIED.format("control-plane", "bound for=cp3"))
    answer = said(facts(**DEAD, survivors=(own, *map(parse, lines))))
    assert answer.next_command.with_note("") == expected
