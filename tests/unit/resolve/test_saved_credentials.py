"""Which variables a command takes from the files that `deploy systemd` has saved."""

from pathlib import Path

import pytest

from backstay.resolve.repositories import Access
from backstay.resolve.saved_credentials import merge_variables

KEY = {"AWS_ACCESS_KEY_ID": "saved", "AWS_SECRET_ACCESS_KEY": "secret"}
REGION = {"AWS_REGION": "north"}
OWN_KEY = {"AWS_ACCESS_KEY_ID": "own", "AWS_SECRET_ACCESS_KEY": "own-secret"}


@pytest.mark.parametrize(
    ("shell", "saved", "used"),
    [
        ({}, KEY, KEY),
        (REGION, KEY, KEY | REGION),
        ({"AWS_ACCESS_KEY_ID": ""}, KEY, KEY),
        ({"AWS_SESSION_TOKEN": "stray"}, KEY, KEY),
        (OWN_KEY, KEY | REGION | {"AWS_SESSION_TOKEN": "saved"}, OWN_KEY | REGION),
        ({"AWS_PROFILE": "admin"}, KEY, {"AWS_PROFILE": "admin"}),
        ({"VAULT_TOKEN_FILE": "own"}, KEY | {"VAULT_TOKEN": "saved"}, KEY | {"VAULT_TOKEN_FILE": "own"}),
        ({"AZURE_STORAGE_SAS_TOKEN": "own"}, {"AZURE_STORAGE_KEY": "saved"}, {"AZURE_STORAGE_SAS_TOKEN": "own"}),
    ],
)
def test_only_credentials_replace_saved_credentials(shell: dict, saved: dict, used: dict) -> None:
    assert merge_variables(shell, saved) == used


def test_a_storage_gets_the_key_of_its_own_cluster_and_a_strange_one_gets_none(tmp_path: Path) -> None:
    (directory := tmp_path / "etc/backstay").mkdir(parents=True)
    text = ""
    for name in ("a", "longer"):
        (directory / f"backstay-{name}.env").write_text(f"AWS_ACCESS_KEY_ID={name}\n")
        text += f'[repositories.{name}]\nlocation = "s3://shared/{name}"\n[clusters.{name}]\ntier = "production"\n'
        text += f'endpoints = ["http://{name}.invalid:2379"]\nrepositories = ["{name}"]\n'
    (config := directory / "backstay.toml").write_text(text)
    access = Access.from_arguments((), {"BACKSTAY_HOST_ROOT": str(tmp_path)}, config=str(config))
    places = ("s3://shared/a", "s3://shared/longer", "s3://strange/a", "/mnt/strange")
    assert [access.credentials(place).get("AWS_ACCESS_KEY_ID") for place in places] == ["a", "longer", None, None]
    assert access.for_recovery(tmp_path).credentials("s3://strange/a")["AWS_ACCESS_KEY_ID"] == "a"
