"""`deploy` never hides a lost repository, never readmits a revoked host, and never adds a reader."""

from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.jobs.deploy.repository_changes import (
    Presence,
    RepositoryFacts,
    common_recipients,
    is_to_be_created,
    needs_admission,
)
from backstay.jobs.deploy.targets import Target, assign_hosts
from backstay.repository.trust.documents import TrustedRecipient

FRA = Target(Path("fra.toml"), "fra")
AMS = Target(Path("ams.toml"), "ams")


def facts(presence: Presence = Presence.EMPTY, **more: Any) -> RepositoryFacts:
    return RepositoryFacts(location="/new", presence=presence, **more)


def test_a_repository_is_created_only_if_no_host_finds_or_remembers_it() -> None:
    assert is_to_be_created("far", {"cp1": facts(), "cp2": facts()})
    assert not is_to_be_created("far", {"cp1": facts(Presence.FOUND), "cp2": facts(Presence.FOUND)})
    assert not is_to_be_created("far", {"cp1": facts(Presence.UNREACHABLE)})


@pytest.mark.parametrize(
    ("second", "advice"),
    [
        (facts(remembered_at="/new"), "backstay init far --root-key KIT"),
        (facts(remembered_at="/new", loss_advice="the advice of the host"), "on cp2, the advice of the host"),
        (facts(remembered_at="/old"), "backstay copy far /new --switch"),
        (facts(Presence.FOUND), "mount the share at the same path"),
    ],
)
def test_one_host_is_enough_to_prevent_the_creation(second: RepositoryFacts, advice: str) -> None:
    with pytest.raises(errors.RepositoryMissing) as caught:
        is_to_be_created("far", {"cp1": facts(), "cp2": second})
    assert advice in caught.value.next_step


@pytest.mark.parametrize(
    "writers", [(), (("cp1", False),), (("cp1", False), ("cp1-2", False)), (("cp10", True),), (("cp1-2", True),)]
)
def test_a_new_or_replaced_host_is_admitted(writers: tuple[tuple[str, bool], ...]) -> None:
    assert needs_admission("far", "cp1", "cp1", facts(Presence.FOUND, writers=writers))
    assert not needs_admission("far", "cp1", "cp1", facts(Presence.FOUND, writers=writers, is_admitted=True))


@pytest.mark.parametrize(
    "more",
    [
        {"has_revoked_key": True},
        {"writers": (("cp1", True),)},
        {"writers": (("cp1", False), ("cp1-2", True))},
        {"writers": (("cp1", True), ("cp1-2", False))},
    ],
)
def test_a_revoked_host_is_not_readmitted_even_without_its_key(more: dict[str, Any]) -> None:
    with pytest.raises(errors.HostRefused, match="revoked"):
        needs_admission("far", "cp1", "cp1", facts(Presence.FOUND, **more))


def test_a_recovery_admits_a_new_machine_under_the_name_of_a_revoked_one() -> None:
    assert needs_admission("far", "cp1", "cp1", facts(Presence.FOUND, writers=(("cp1", True),)), is_recovered=True)


def test_a_new_repository_gets_only_the_readers_of_all_others() -> None:
    operator = TrustedRecipient("a", "operator")
    auditor = TrustedRecipient("b", "auditor")
    kit = TrustedRecipient("c", "recovery", offline=True)
    assert common_recipients([[operator, auditor, kit], [kit, operator]]) == (operator,)
    assert common_recipients([]) == ()


def test_hosts_are_assigned_to_their_clusters() -> None:
    assert assign_hosts(["a", "root@b"], [FRA]) == {FRA: ["a", "root@b"]}
    assert assign_hosts(["fra=a", "ams=b", "fra=c"], [FRA, AMS]) == {FRA: ["a", "c"], AMS: ["b"]}


@pytest.mark.parametrize("entries", [["a"], ["lon=a"], ["fra="], ["fra=a", "ams=a"]])
def test_a_host_without_exactly_one_configuration_is_rejected(entries: list[str]) -> None:
    with pytest.raises(errors.Usage):
        assign_hosts(entries, [FRA, AMS])
