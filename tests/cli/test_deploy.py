"""`backstay deploy` as people type it: what is printed can be applied as it is, what is written overwrites nothing."""

import json
from pathlib import Path

import pytest
import yaml

from backstay.cli.app import run

CONFIGURATION = """
[repositories.near]
location = "file:///srv/backups"

[repositories.far]
location = "s3://etcd-backups/payments?endpoint=https://s3.ams.example"

[clusters.payments]
endpoints = ["https://127.0.0.1:2379"]
cacert = "/etc/kubernetes/pki/etcd/ca.crt"
cert = "/etc/kubernetes/pki/etcd/healthcheck-client.crt"
key = "/etc/kubernetes/pki/etcd/healthcheck-client.key"
tier = "critical"
repositories = ["near", "far"]
"""


@pytest.fixture
def configuration(tmp_path: Path) -> Path:
    path = tmp_path / "backstay.toml"
    path.write_text(CONFIGURATION)
    return path


def deploy(capsys: pytest.CaptureFixture[str], configuration: Path, *words: str, status: int = 0) -> str:
    """What is printed; what is said where it fails."""
    assert run(["deploy", *words, "--config", str(configuration)], {}) == status
    printed = capsys.readouterr()
    return printed.err if status else printed.out


def test_the_output_is_yaml_that_contains_the_configuration(
    configuration: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    printed = deploy(capsys, configuration, "cronjob", "--image", "registry.example/backstay:1")
    objects = list(yaml.safe_load_all(printed))
    assert [each["kind"] for each in objects] == ["ServiceAccount", "ConfigMap", "CronJob"]
    assert objects[1]["data"]["backstay.toml"] == CONFIGURATION
    assert "kubectl create secret generic backstay-payments -n kube-system --from-literal=AWS_ACCESS_KEY_ID=" in printed
    (container,) = objects[2]["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"]
    assert container["image"] == "registry.example/backstay:1"


def test_a_configuration_is_deployed_without_its_byte_order_mark(
    configuration: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    configuration.write_text(CONFIGURATION, encoding="utf-8-sig")
    _, settings, _ = yaml.safe_load_all(deploy(capsys, configuration, "cronjob"))
    assert settings["data"]["backstay.toml"] == CONFIGURATION


def test_json_is_one_list(configuration: Path, capsys: pytest.CaptureFixture[str]) -> None:
    found = json.loads(deploy(capsys, configuration, "cronjob", "payments", "-o", "json"))
    assert (found["kind"], len(found["items"])) == ("List", 3)


def test_files_are_written_and_never_overwritten(
    configuration: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    target = tmp_path / "manifests"
    deploy(capsys, configuration, "cronjob", "--to", str(target))
    assert sorted(path.name for path in target.iterdir()) == ["configmap.yaml", "cronjob.yaml", "serviceaccount.yaml"]
    before = (target / "cronjob.yaml").read_text()
    deploy(capsys, configuration, "cronjob", "--to", str(target), "--image", "other", status=9)
    assert (target / "cronjob.yaml").read_text() == before


def test_units_name_the_configuration_where_it_will_be(
    configuration: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    target = tmp_path / "units"
    words = ("--to", str(target), "--program", "/usr/bin/backstay", "--installed-config", "/etc/backstay/backstay.toml")
    deploy(capsys, configuration, "systemd", *words)
    service = (target / "backstay-payments.service").read_text()
    assert "ExecStart=/usr/bin/backstay" in service
    assert "/etc/backstay/backstay.toml" in service


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["cronjob", "paymants"], "did you mean `payments`?"),
        (["cronjob", "--state-dir", "state"], "--state-dir must be an absolute path"),
        (["cronjob", "--metrics-dir", "/var/../etc"], "--metrics-dir must be an absolute path"),
        (["systemd", "--program", "backstay"], "--program must be an absolute path"),
    ],
)
def test_mistakes_are_named(
    words: list[str], said: str, configuration: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert said in deploy(capsys, configuration, *words, status=2)


@pytest.mark.parametrize(
    ("text", "schedule"),
    [
        ('"0 3 * * *"', "0 3 * * *"),
        ("hourly", "@hourly"),
        ("@every 10m", "@every 10m"),
        ("*/15 0-6,22 * JAN mon-fri", "*/15 0-6,22 * JAN mon-fri"),
    ],
)
def test_a_schedule_is_one_that_kubernetes_accepts(
    text: str, schedule: str, configuration: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    *_, job = yaml.safe_load_all(deploy(capsys, configuration, "cronjob", "--schedule", text))
    assert job["spec"]["schedule"] == schedule


def test_a_schedule_that_misses_the_rpo_of_the_tier_is_reported(
    configuration: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["deploy", "cronjob", "--schedule", "*/3 1 * * *", "--config", str(configuration)], {}) == 0
    said = capsys.readouterr().err
    assert "apart, which exceeds the RPO" in said and "starts at 01:00, 01:03, 01:06, 01:09, ..." in said


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("0 0 3 * * *", "use `0 3 * * *`"),
        ("0 25 * * *", "`25` is not a valid hour"),
        ("1h", "expected five fields"),
        ("TZ=UTC 0 3 * * *", "spec.timeZone"),
    ],
)
def test_a_schedule_that_kubernetes_refuses_is_refused(
    text: str, said: str, configuration: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert said in deploy(capsys, configuration, "cronjob", "--schedule", text, status=2)
