"""Webhook URLs and new keys are stored neither in backstay.toml, nor in a ConfigMap, nor in a git working tree."""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.backups.agent.alert_references import resolve_receivers
from backstay.backups.companions.collect import collect
from backstay.host import systemd
from backstay.jobs.deploy.alert_files import plan_alert_files
from backstay.jobs.deploy.unit_variables import VariablesFile
from backstay.telemetry import SilentReporter
from tests.support.backups.fresh_setup import FreshSetup, fresh_setup
from tests.support.hosts.unit_runner import UnitRunner

pytestmark = pytest.mark.slow


@pytest.fixture
def setup(tmp_path: Path) -> Iterator[FreshSetup]:
    with fresh_setup(tmp_path) as setup:
        yield setup


def set_alert(setup: FreshSetup, value: object) -> None:
    config = setup.hosts.config
    config.write_text(re.sub(r"(?m)^alert = .*", f"alert = {json.dumps(value)}", config.read_text()))


def test_config_init_stores_the_webhook_in_a_private_file_and_can_be_repeated(setup: FreshSetup) -> None:
    words = ("config", "init", "--endpoints", setup.etcd.endpoint, "--to", "near", "--alert", setup.hosts.hook)
    assert setup.hosts.hook not in setup.hosts.must(*words, "--dry-run")
    assert not list(setup.root.glob("alert-*"))
    setup.hosts.must(*words)
    file = setup.root / "alert-1.secret"
    assert f'alert = "file:{file}"' in setup.hosts.config.read_text()
    assert file.read_text() == f"{setup.hosts.hook}\n"
    assert file.stat().st_mode & 0o777 == 0o600
    assert setup.hosts.config.stat().st_mode & 0o777 == 0o644
    assert len(setup.hosts.alerts) == 1

    assert "no changes were made" in setup.hosts.must(*words)
    assert setup.hosts.type(*words[:-1], f"{setup.hosts.hook}/other").status == 9
    set_alert(setup, setup.hosts.hook)  # as 0.10.0 wrote it
    assert "no changes were made" in setup.hosts.must(*words)


def test_deploy_moves_the_secret_receivers_of_an_existing_configuration(
    setup: FreshSetup, monkeypatch: pytest.MonkeyPatch
) -> None:
    setup.create()
    (setup.root / "alert-1.secret").write_text("https://another.example/cluster")
    set_alert(setup, ["/bin/true", setup.hosts.hook, "/bin/true --token abc"])
    assert "other users can read" in setup.hosts.type("config", "check").err
    monkeypatch.setattr("sys.argv", ["backstay/__main__.py"])
    runner = UnitRunner(setup.root / "etc/systemd/system")
    monkeypatch.setattr(systemd, "running_systemd", lambda: runner)
    before = setup.hosts.config.read_text()
    setup.hosts.must("deploy", "systemd", "--start", "--dry-run")
    assert setup.hosts.config.read_text() == before

    setup.hosts.must("deploy", "systemd", "--start")
    references = [f"file:{setup.root}/alert-{number}.secret" for number in (2, 3)]
    first, _, rest = setup.hosts.config.read_text().partition("\n")[2].partition("\n")
    assert first == f"alert = {json.dumps(['/bin/true', *references])}"
    assert before.endswith(rest)
    assert (setup.root / "alert-3.secret").read_text() == "/bin/true --token abc\n"
    setup.hosts.alerts.clear()
    assert "other users" not in setup.hosts.type("config", "check", "--test-alert").err
    assert len(setup.hosts.alerts) == 1


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("content", [None, "", "not a receiver", "https://a.example/1\nhttps://b.example/2"])
def test_an_unresolved_reference_fails_the_checks_but_not_the_backup(content: str | None, setup: FreshSetup) -> None:
    setup.create()
    broken = setup.root / "broken.secret"
    if content is not None:
        broken.write_text(content)
    set_alert(setup, [f"file:{broken}", f"file:{setup.root}/alert-1.secret"])
    for words in (["config", "check"], ["deploy", "systemd"], ["deploy", "systemd", "--start"], ["deploy", "cronjob"]):
        said = setup.hosts.type(*words)
        assert said.status == 2, words
        assert str(broken) in said.out + said.err
    setup.hosts.must("run", "--now")
    assert len(json.loads(setup.hosts.must("list", "near", "-o", "json"))) == 2
    assert [finding["subject"] for finding in setup.findings("alert-unresolved")] == [str(broken)]
    assert setup.hosts.type("status").status == 3
    assert any(str(broken) in alert["text"] for alert in setup.hosts.alerts)

    broken.write_bytes(f"{setup.hosts.hook}\r\n".encode("utf-8-sig"))
    setup.hosts.must("config", "check")
    assert setup.hosts.type("status").status == 0


@pytest.mark.parametrize("url", ["https://[hunter2]/x", "https://me:hunter2@example\N{ACCOUNT OF}org/x"])
def test_the_error_for_a_malformed_url_does_not_quote_the_secret_file(url: str, setup: FreshSetup) -> None:
    setup.create()
    broken = setup.root / "broken.secret"
    broken.write_text(url)
    set_alert(setup, f"file:{broken}")
    said = setup.hosts.type("config", "check")
    assert said.status == 2
    assert "a webhook URL must have the form" in said.out + said.err
    assert "hunter2" not in said.out + said.err


def test_deploy_cronjob_refers_to_a_secret_and_prints_its_command_without_the_value(setup: FreshSetup) -> None:
    setup.create()
    file = setup.root / "alert-1.secret"
    set_alert(setup, ["ops@example.org", f"file:{file}", "https://hooks.example/canary"])
    said = setup.hosts.type("deploy", "cronjob")
    assert "canary" not in said.out + said.err
    assert setup.hosts.hook not in said.out + said.err
    command = f"create secret generic backstay-etcd-alerts -n kube-system --from-file=alert-2={file} --from-literal=alert-3=..."
    assert command in said.out
    assert command in said.err
    objects = {one["kind"]: one for one in json.loads(setup.hosts.must("deploy", "cronjob", "-o", "json"))["items"]}
    references = [f"file:/run/secrets/backstay-alerts/alert-{number}" for number in (2, 3)]
    assert json.dumps(["ops@example.org", *references]) in objects["ConfigMap"]["data"]["backstay.toml"]
    pod = objects["CronJob"]["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    secret = {"secretName": "backstay-etcd-alerts", "defaultMode": 0o400, "optional": True}
    assert {"name": "alerts", "secret": secret} in pod["volumes"]


def test_the_referenced_file_is_backed_up_with_the_control_plane_files(tmp_path: Path) -> None:
    files = {
        "etc/kubernetes/pki/ca.crt": "certificate",
        "etc/backstay/backstay.toml": 'alert = ["file:/var/lib/backstay/secrets/a/alert-1.secret", "file:/missing"]',
        "var/lib/backstay/secrets/a/alert-1.secret": "https://hooks.example/canary",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(text)
    companions, _ = collect(tmp_path, ["kubeadm"], ())
    assert {file.listed.path for file in companions.files} == {f"/{name}" for name in files}


def committable(tree: Path) -> set[str]:
    """The files that `git add .` would add."""
    command = ["git", "-C", str(tree), "ls-files", "--others", "--exclude-standard"]
    return set(subprocess.run(command, capture_output=True, text=True, check=True).stdout.split())


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("is_state_in_tree", [False, True])
def test_no_command_writes_a_new_secret_into_a_git_working_tree(is_state_in_tree: bool, setup: FreshSetup) -> None:
    tree = setup.root / "infra"
    subprocess.run(["git", "init", "--quiet", str(tree)], check=True)
    host = "infra/state" if is_state_in_tree else "cp1"
    config = tree / "clusters/shop.toml"
    config.parent.mkdir()
    init = ("config", "init", "--endpoints", setup.etcd.endpoint, "--to", "near", "--alert", setup.hosts.hook, config)
    refused = [
        (*init, "--keys", tree),
        ("init", "other", "--new-identity", tree / "a.key"),
        ("init", "other", "--new-identity", "a.key", "--recovery-kit", tree / "kit.txt"),
        ("encryption", "new-key", tree / "store.keys"),
        ("pki", "init", tree / "pki"),
    ]
    for words in refused:
        said = setup.hosts.type(*words, host=host)
        assert said.status == 2, words
        assert "git working tree" in said.err
    assert not committable(tree)

    key, kit = map(Path, json.loads(setup.hosts.must(*init, "-o", "json", host=host))["keys"])
    setup.hosts.variables["BACKSTAY_CONFIG"] = str(config)
    assert key.is_relative_to(setup.root / host)
    assert key.is_file()
    setup.hosts.must("run", "--now", host=host)
    assert setup.hosts.type("config", "add", "--to", "far", "--keys", tree, host=host).status == 2
    added = json.loads(setup.hosts.must("config", "add", "--to", "far", "-o", "json", host=host))
    assert Path(added["recovery_kit"]).parent == kit.parent
    replace = ("recipient", "replace", "--root-key", kit, "--yes")
    assert setup.hosts.type(*replace, "--keys", tree / "keys", host=host).status == 2
    replaced = json.loads(setup.hosts.must(*replace, "-o", "json", host=host))
    assert {Path(one["file"]).parent for one in replaced["keys"]} == {kit.parent / "new-keys"}

    secrets = re.compile(rb"AGE-SECRET-KEY|BACKSTAY-SIGNING-KEY|/hook")
    assert not [name for name in committable(tree) if secrets.search((tree / name).read_bytes())]
    assert is_state_in_tree or committable(tree) == {"clusters/shop.toml"}


def test_credentials_stay_out_of_a_working_tree_in_etc(tmp_path: Path) -> None:
    subprocess.run(["git", "init", "--quiet", str(tmp_path / "etc")], check=True)
    file = VariablesFile(tmp_path, "shop")
    file.deploy({"BACKSTAY_PASSWORD": "canary"}, SilentReporter())
    file.deploy({**file.read(), "BACKSTAY_SMTP_PASSWORD": "second"}, SilentReporter())
    assert file.read() == {"BACKSTAY_PASSWORD": "canary", "BACKSTAY_SMTP_PASSWORD": "second"}
    assert file.path.resolve().is_relative_to(tmp_path / "var/lib/backstay")
    assert file.path.stat().st_mode & 0o777 == 0o600


def test_a_program_whose_arguments_span_several_lines_still_gets_alerts_after_the_move(tmp_path: Path) -> None:
    program = "/bin/sh -c '\n  logger backup\n  notify --token abc'"
    plan = plan_alert_files([program], tmp_path)
    plan.save(tmp_path / "state", SilentReporter())
    assert resolve_receivers(plan.settings) == resolve_receivers([program])
