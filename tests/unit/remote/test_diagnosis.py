"""The answer of `doctor --hosts`, and the row of one host in it."""

from dataclasses import replace
from typing import Any

import pytest

from backstay.doctor.chain import Fault, Link, Role
from backstay.doctor.link_states import LinkState, State
from backstay.errors.findings import Severity
from backstay.errors.suggest import Command
from backstay.errors.unknown import Unknown
from backstay.remote import diagnosis
from backstay.verdict.state import BlockedLink
from tests.support.incidents.cluster_model import Backup, Condition, Store, World, seen_by_hosts
from tests.support.incidents.doctor_triggers import TRIGGERS, facts
from tests.support.incidents.doctor_units import said
from tests.unit.doctor.healthy import peer


def test_a_host_whose_checks_did_not_finish_is_not_called_down() -> None:
    blocked = facts(blocked=Unknown("etcd's files", "no answer in time"))
    assert diagnosis._state_of(blocked) == diagnosis.UNKNOWN


@pytest.mark.parametrize("examined", [1, 2, 3, 4])
def test_the_command_for_all_hosts_is_advised_only_while_a_host_is_left_out(examined: int) -> None:
    peers = (peer("cp2", "https://10.0.0.2:2379"), peer("cp3", "https://10.0.0.3:2379"))
    answer = said(replace(TRIGGERS["member-unreachable"](), peers=peers, examined_hosts=examined))
    assert ("doctor --hosts" in answer.decision) == (examined < 3)


@pytest.mark.parametrize(
    "blocked",
    [{"cp1": ["cp3"], "cp2": ["cp3"]}, {"cp3": ["cp1", "cp2"]}, {"cp1": ["cp3"]}],
    ids=["nobody reaches it", "it reaches nobody", "one link"],
)
def test_the_firewall_is_shown_on_the_host_that_the_failed_connections_share(blocked: dict[str, list[str]]) -> None:
    world = World.of((Condition.SERVING,) * 3, Store.FILLED, Backup.NONE)
    rows = []
    for member in seen_by_hosts(world, reads_sources=False).members:
        links = tuple(BlockedLink(host, f"http://{host}:2380", "No route") for host in blocked.get(member.host, ()))
        seen = replace(member, blocked_links=links)
        rows.append(
            diagnosis.HostDiagnosis(host=seen.host, cause="none", sentence="", severity=Severity.NOTE, seen=seen)
        )
    assert diagnosis.conclude(rows, Command("--hosts cp1,cp2,cp3"), None).next_command.startswith("ssh cp3 ")


def row(host: str, state: str, cause: str = "none", fault: Fault | None = None, **more: Any) -> diagnosis.HostDiagnosis:
    """The row of a host of three, whose own step is to type the name of its cause."""
    severity = Severity.NOTE if cause == "none" else Severity.ERROR
    return diagnosis.HostDiagnosis(
        **{"host": host, "member": host, "state": state, "cause": cause, "sentence": cause, "severity": severity},
        **{"fault": fault, "next_command_by_ssh": f"{host} {cause}", **more},
    )


STOPPED = row("cp3", diagnosis.DOWN, "etcd-not-running", Fault(link=Link.PROCESS, role=Role.SYMPTOM))


@pytest.mark.parametrize(
    "other",
    [
        row("cp1", diagnosis.RUNS, "quorum-lost", Fault(link=Link.QUORUM, role=Role.CAUSE)),
        row(
            "cp1", diagnosis.DOWN, "database-damaged", Fault(link=Link.MEMBER, role=Role.CAUSE), needs_other_hosts=True
        ),
        row("cp1", diagnosis.UNKNOWN, "host-unreachable"),
        row("cp1", diagnosis.UNKNOWN, "checks-unfinished", is_unfinished=True),
        row("cp1", diagnosis.SERVES, "disk-full", Fault(link=Link.HOST, role=Role.CAUSE)),
        row("cp1", diagnosis.SERVES, "api-server-not-ready", Fault(link=Link.API_SERVER, role=Role.SYMPTOM)),
    ],
    ids=lambda other: other.cause,
)
def test_a_stopped_member_is_started_before_any_larger_step(other: diagnosis.HostDiagnosis) -> None:
    assert diagnosis._row_with_cause([other, STOPPED], ()) is STOPPED
    assert diagnosis._row_with_cause([STOPPED, other], ()) is STOPPED


def test_a_member_outside_the_list_of_hosts_can_be_called_gone_on_the_first_screen() -> None:
    world = World.of((Condition.SERVING,) * 3, Store.FILLED, Backup.NONE)
    silent = Fault(link=Link.MEMBER, role=Role.RISK)
    rows = [
        row(seen.host, diagnosis.SERVES, "member-unreachable", silent, seen=seen, members=("cp1", "cp2", "cp3"))
        for seen in seen_by_hosts(world, reads_sources=False).members[:2]
    ]
    answer = diagnosis.conclude(rows, Command("--hosts cp1,cp2"), None)
    assert "`backstay recover --hosts cp1,cp2 --gone cp3`" in answer.decision


def test_a_member_that_is_down_is_shown_on_its_own_host_only() -> None:
    silent = LinkState(link=Link.MEMBER, state=State.BROKEN, fact="member cp3: refused")
    down = LinkState(link=Link.PROCESS, state=State.BROKEN, fact="down")
    rows = (row("cp1", diagnosis.SERVES, "member-unreachable", links=(silent,)), replace(STOPPED, links=(down,)))
    links = diagnosis.ClusterDiagnosis(cause="", sentence="", severity=Severity.ERROR, hosts=rows).links
    assert [(one.hosts, one.fact) for one in links if one.state is State.BROKEN] == [(("cp3",), "down")]


def test_the_next_step_belongs_to_the_cause_although_another_member_must_join() -> None:
    world = World.of((Condition.SERVING, Condition.SERVING, Condition.DAMAGED), Store.FILLED, Backup.NONE)
    first, second, third = seen_by_hosts(world, reads_sources=False).members
    flag, damage = Fault(link=Link.API_SERVER, role=Role.CAUSE), Fault(link=Link.MEMBER, role=Role.CAUSE)
    others = [
        row("cp2", diagnosis.SERVES, seen=second),
        row("cp3", diagnosis.DOWN, "database-damaged", damage, seen=third, needs_other_hosts=True),
    ]

    def next_step(own: diagnosis.HostDiagnosis) -> str:
        return diagnosis.conclude([own, *others], Command("--hosts cp1,cp2,cp3"), None).next_command

    assert next_step(row("cp1", diagnosis.SERVES, seen=first)) == "backstay recover --hosts cp1,cp2,cp3"
    wrong_flag = row("cp1", diagnosis.SERVES, "api-server-not-ready", flag, seen=first, repair="correct it")
    assert next_step(wrong_flag).endswith("--fix --cause api-server-not-ready")
