"""A member whose data is only in its container is replaced only if the cluster keeps its quorum."""

import itertools
from dataclasses import replace

import pytest

from backstay.doctor import checks
from backstay.doctor.diagnosis import diagnose_with
from backstay.doctor.facts import Facts
from backstay.doctor.live_facts import Answer, Peer
from backstay.etcd.messages.results import Member
from backstay.host.discovery import Installation, InstallationKind
from backstay.text.values import MemberId
from tests.unit.doctor.healthy import INSTALLATION, facts, health, live, member, peer

POD = replace(INSTALLATION, unmounted=("data-dir",))
CONTAINER = replace(POD, kind=InstallationKind.CONTAINER, container="etcd")
OTHERS = [
    states
    for count in range(5)
    for states in itertools.combinations_with_replacement(("serves", "silent", "learner"), count)
]


def cluster(etcd: Installation, others: tuple[str, ...]) -> Facts:
    entries = [
        Member(MemberId(n), f"cp{n}", (f"https://10.0.0.{n}:2380",), (f"https://10.0.0.{n}:2379",), state == "learner")
        for n, state in enumerate(others, 3)
    ]
    listed = (member(2), *entries)

    def asked(entry: Member, state: str) -> Peer:
        silent = peer(entry.name, entry.client_urls[0])
        answer = Answer(entry.name, silent.url, True, 1, 5000, 9000, listed, entry.member_id)
        return silent if state == "silent" else replace(silent, listens=True, answer=answer)

    return facts(
        installation=etcd, live=live([health()], listed), peers=tuple(map(asked, entries, others, strict=True))
    )


@pytest.mark.parametrize("etcd", [POD, CONTAINER], ids=["pod", "container"])
@pytest.mark.parametrize("others", OTHERS, ids="-".join)
def test_a_container_that_the_quorum_needs_is_kept(etcd: Installation, others: tuple[str, ...]) -> None:
    voters = 1 + len(others) - others.count("learner")
    is_needed = voters > 1 and others.count("serves") < voters // 2 + 1
    answer = diagnose_with(checks.ALL, cluster(etcd, others))
    assert answer.cause == "wrong-directory"
    assert answer.decision.startswith("do not restart") == is_needed


def test_the_advice_creates_the_directory_for_the_first_snapshot() -> None:
    line = diagnose_with(checks.ALL, facts(installation=POD, backups=())).next_command.with_note("")
    assert line.startswith(f"sudo mkdir -p {line.split()[-1]} && ")
