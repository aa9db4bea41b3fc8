"""`deploy` replaces a credential only if it is given for that repository, and reports every other difference."""

from collections.abc import Mapping
from typing import Any

import pytest

from backstay.jobs.deploy.credential_changes import (
    CredentialPlan,
    CredentialRequest,
    Storage,
    changed_storages,
    plan_credentials,
)

FAR = Storage("far", "s3")
NEAR = Storage("near", "s3")
MOVED = Storage("far", "s3", is_locked_out=True)
LOGIN = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")


def key(name: str, repository: str = "") -> dict[str, str]:
    suffix = f"_FOR_{repository}" if repository else ""
    return {f"AWS_ACCESS_KEY_ID{suffix}": name, f"AWS_SECRET_ACCESS_KEY{suffix}": f"{name}-secret"}


def plan(saved: Mapping[str, str], given: Mapping[str, str], *storages: Storage, **more: Any) -> CredentialPlan:
    more.setdefault("configured", [storage.name for storage in storages])
    return plan_credentials(CredentialRequest(saved=saved, given=given, storages=storages, **more))


@pytest.mark.parametrize(
    ("saved", "given", "storages", "variables"),
    [
        (key("old"), {}, [FAR], key("old")),
        (key("old"), key("old"), [FAR], key("old")),
        (key("old"), key("new", "FAR"), [NEAR, FAR], key("old") | key("new", "FAR")),
        (key("old", "FAR"), key("new", "FAR") | key("admin"), [FAR], key("new", "FAR")),
        ({"AWS_PROFILE_FOR_FAR": "old"}, key("new", "FAR"), [FAR], key("new", "FAR")),
        (key("old"), key("new"), [MOVED], key("new")),
        (key("old") | {"AWS_REGION": "eu"}, key("new"), [MOVED], key("new")),
        (key("old", "FAR"), key("new"), [MOVED], key("new", "FAR")),
        (key("old"), key("new"), [NEAR, MOVED], key("old") | key("new", "FAR")),
        (key("old"), key("other", "ELSEWHERE"), [FAR], key("old")),
        (key("old"), {"BACKSTAY_PASSWORD": "a"}, [FAR], key("old") | {"BACKSTAY_PASSWORD": "a"}),
    ],
)
def test_a_deployment_converges_and_its_repetition_changes_nothing(
    saved: dict[str, str], given: dict[str, str], storages: list[Storage], variables: dict[str, str]
) -> None:
    assert plan(saved, given, *storages) == CredentialPlan(variables)
    settled = [storage._replace(is_locked_out=False) for storage in storages]
    assert plan(variables, given, *settled) == CredentialPlan(variables)


@pytest.mark.parametrize(
    ("saved", "given", "conflicts"),
    [
        (key("host"), key("admin"), LOGIN),
        (key("host", "FAR"), key("admin"), LOGIN),
        ({}, key("admin"), LOGIN),  # the host has an instance role
        (key("host"), key("host") | {"AWS_SECRET_ACCESS_KEY": "rotated"}, LOGIN[1:]),
        ({"BACKSTAY_PASSWORD": "old"}, {"BACKSTAY_PASSWORD": "new"}, ("BACKSTAY_PASSWORD",)),
        ({"VAULT_TOKEN": "old"}, {"VAULT_TOKEN": "new"}, ("VAULT_TOKEN",)),
    ],
)
def test_any_other_difference_is_a_conflict(
    saved: dict[str, str], given: dict[str, str], conflicts: tuple[str, ...]
) -> None:
    assert plan(saved, given, FAR, key_services=["vault-transit"]) == CredentialPlan(saved, conflicts)


def test_a_general_variable_counts_at_the_first_deployment() -> None:
    assert plan(key("admin"), key("host"), FAR, is_first=True) == CredentialPlan(key("host"))


def test_the_first_deployment_omits_a_general_key_that_no_repository_needs() -> None:
    assert plan({}, key("admin") | key("host", "FAR"), FAR, is_first=True) == CredentialPlan(key("host", "FAR"))


def test_what_the_laptop_has_saved_is_used_only_where_the_host_has_no_working_key() -> None:
    fallback = key("laptop", "FAR")
    assert plan(key("host"), {}, FAR, fallback=fallback) == CredentialPlan(key("host"))
    assert plan(key("host"), {}, MOVED, fallback=fallback) == CredentialPlan(key("host") | fallback)
    assert plan({}, {}, FAR, fallback=fallback, is_first=True) == CredentialPlan(fallback)


def test_only_the_credentials_of_repositories_that_are_no_longer_named_are_removed() -> None:
    kept = key("general") | key("spare", "SPARE") | {"MINE_FOR_ALERTS": "a"}
    saved = kept | key("gone", "GONE") | {"AZURE_STORAGE_KEY": "gone"}
    assert plan(saved, {}, FAR, configured=["far", "spare"], dropped_schemes=["s3", "az"]).variables == kept
    assert plan(key("kms"), {}, key_services=["aws-kms"], dropped_schemes=["s3"]).variables == key("kms")


def test_only_a_repository_whose_key_changes_is_tested() -> None:
    assert changed_storages([NEAR, FAR], key("old"), key("old") | key("new", "FAR")) == ["far"]
