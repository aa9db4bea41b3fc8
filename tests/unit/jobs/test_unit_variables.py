"""The file of the units gains the credentials that it lacks, and keeps those that the backups use."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from backstay.jobs.deploy.unit_variables import VariablesFile, additions

OF_HOST = {"AWS_ACCESS_KEY_ID": "host"}
OF_PERSON = {"AWS_ACCESS_KEY_ID": "person", "AWS_SESSION_TOKEN": "token"}
REGION = {"AWS_REGION": "eu"}
PROXY = {"HTTPS_PROXY": "http://proxy"}


@pytest.fixture
def file(tmp_path: Path) -> VariablesFile:
    return VariablesFile(tmp_path, "eu")


@pytest.mark.parametrize(
    ("saved", "given", "added"),
    [
        ({"AZURE_STORAGE_KEY": "a"}, OF_HOST | REGION | PROXY, OF_HOST | REGION | PROXY),
        ({"AWS_ACCESS_KEY_ID": ""}, OF_HOST, OF_HOST),
        (OF_HOST, OF_HOST | REGION | PROXY, REGION),
        (OF_HOST, OF_PERSON | REGION, {}),
        ({"AWS_PROFILE": "host"}, OF_PERSON, {}),
        ({}, REGION | {"BACKSTAY_ALERT": "me@example.org"}, {}),
        (OF_HOST, {"BACKSTAY_PASSWORD": "a"}, {"BACKSTAY_PASSWORD": "a"}),
    ],
)
def test_two_logins_of_one_provider_are_never_mixed(
    saved: dict[str, str], given: dict[str, str], added: dict[str, str]
) -> None:
    assert additions(saved, given) == added


def test_the_file_of_config_init_is_initial_until_the_first_deployment(file: VariablesFile) -> None:
    file.extend(OF_PERSON, Mock())
    states = [file.is_initial]
    file.deploy(OF_HOST, Mock())
    assert [*states, file.is_initial] == [True, False]
    assert file.read() == OF_HOST


def test_an_edited_file_keeps_its_lines_and_is_closed_to_others_before_it_gains_a_key(file: VariablesFile) -> None:
    file.extend(OF_PERSON, Mock())
    file.path.write_text("# mine\nAWS_ACCESS_KEY_ID=host")
    file.path.chmod(0o644)
    file.deploy(OF_HOST | {"AZURE_STORAGE_KEY": "a"}, Mock())
    assert file.path.read_text() == '# mine\nAWS_ACCESS_KEY_ID=host\nAZURE_STORAGE_KEY="a"\n'
    assert file.path.stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("old", ["old", '"old\nold"'])
def test_a_replaced_or_removed_secret_does_not_stay_in_the_file(file: VariablesFile, old: str) -> None:
    file.path.parent.mkdir(parents=True)
    file.path.write_text(f"AWS_ACCESS_KEY_ID={old}\nAZURE_STORAGE_KEY=old\nAWS_REGION=eu\n")
    file.deploy(OF_HOST | REGION, Mock())
    assert file.read() == OF_HOST | REGION
    assert "old" not in file.path.read_text()
