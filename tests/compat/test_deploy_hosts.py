"""`config init` and `deploy systemd --hosts` set up all hosts of a cluster, and can be repeated."""

import shutil
from pathlib import Path
from typing import Any

import pytest

from backstay.cli.app import run
from backstay.config.parser import load
from backstay.jobs.deploy.unit_variables import VariablesFile
from backstay.remote.hosts import connect
from backstay.remote.recovery.new_backups import start_new_backups
from backstay.remote.ssh import Caller
from backstay.resolve.kits import read_kit_file
from backstay.runtime.clock import SystemClock
from backstay.telemetry import SilentReporter
from backstay.testing import Etcd
from tests.support.hosts.laptop import Laptop
from tests.support.hosts.unit_runner import backstay_with_unit_runner

DEPLOY = ("deploy", "systemd", "--start")


@pytest.fixture
def laptop(tmp_path: Path, etcd: Etcd, monkeypatch: pytest.MonkeyPatch) -> Laptop:
    laptop = Laptop(tmp_path, "cp1,cp2")
    monkeypatch.chdir(laptop.home)
    for name in ("cp1", "cp2"):
        (tmp_path / name).mkdir()
    assert (
        run(["config", "init", "--to", "near"], {**etcd.environment, "BACKSTAY_STATE_DIR": str(tmp_path / "state")})
        == 0
    )
    laptop.install("backstay", backstay_with_unit_runner())
    return laptop


def column(report: Any, key: str) -> list[Any]:
    return [host[key] for host in report["hosts"]]


@pytest.mark.extended
def test_one_command_sets_up_all_hosts_adds_a_replaced_one_and_spreads_a_change(laptop: Laptop, tmp_path: Path) -> None:
    first = laptop.json(*DEPLOY)
    assert column(first, "admitted_to") == [["near"], ["near"]]
    assert all("saved to 1 of 1" in "".join(output) for output in column(first, "output"))
    kit = (laptop.home / "recovery-near.txt").rename(tmp_path / "safe.txt")
    sent = laptop.sent_to("cp1")
    assert read_kit_file(kit).keys.root.as_text() not in sent
    assert "AGE-SECRET" not in sent

    assert not laptop.json(*DEPLOY)["changed"]
    assert len(list(laptop.home.glob("near/manifests/*/*"))) == 2

    shutil.rmtree(tmp_path / "cp2")
    (tmp_path / "cp2").mkdir()
    file = laptop.home / "backstay.toml"
    before = file.read_text()
    file.write_text(before.replace("maintain = true", "maintain = false"))
    assert "--root-key" in laptop.error(*DEPLOY)["next"]
    assert not laptop.json(*DEPLOY, "--root-key", str(kit), "--dry-run")["changed"]
    assert (tmp_path / "cp1/etc/backstay/backstay.toml").read_text() == before
    assert not [path for path in (tmp_path / "cp2").rglob("*") if path.is_file()]

    assert column(laptop.json(*DEPLOY, "--root-key", str(kit)), "admitted_to") == [[], ["near"]]
    assert (tmp_path / "cp1/etc/backstay/backstay.toml").read_text() == file.read_text()
    assert (tmp_path / "cp1/etc/backstay/backstay.toml.previous").read_text() == before
    assert not any(laptop.home.glob("near/holds/*"))

    shutil.rmtree(tmp_path / "cp1/var")
    shutil.rmtree(tmp_path / "cp1/etc")
    laptop.hosts = "cp1"
    assert "etcd may have lost data" in " ".join(laptop.run(*DEPLOY, "--root-key", kit).stdout.split())
    assert len(list(laptop.home.glob("near/holds/*"))) == 1


@pytest.mark.extended
def test_after_a_recovery_a_new_machine_makes_backups_if_the_kit_is_at_hand(laptop: Laptop, tmp_path: Path) -> None:
    (tmp_path / "cp1/etc/backstay").mkdir(parents=True)
    shutil.copy(laptop.home / "backstay.toml", tmp_path / "cp1/etc/backstay")
    clock = SystemClock()
    caller = Caller(environment=laptop.environment, clock=clock, password=lambda *_: None, show_phase=print, warn=print)
    with connect(["cp1", "cp2"], caller) as hosts:
        without_kit, with_kit = (
            start_new_backups(hosts, ["cp2"], [(laptop.home / key).read_text()], {}, clock.now())
            for key in ("operator.key", "recovery-near.txt")
        )
    assert "`backstay deploy systemd --hosts cp1,cp2 --start --root-key KIT`" in without_kit
    assert with_kit.startswith("backups have resumed on cp2. ")
    assert len(list(laptop.home.glob("near/manifests/*/*"))) == 1


@pytest.mark.extended
def test_on_a_terminal_a_host_can_warn_and_gets_the_credentials_that_were_saved_here(
    laptop: Laptop, tmp_path: Path
) -> None:
    """The warning comes from a worker thread."""
    laptop.hosts = "cp1"
    settings = (laptop.home / "backstay.toml").read_text()
    further = f"{settings}[clusters.events]{settings.partition('[clusters.etcd]')[2]}"
    (tmp_path / "cp1/etc/backstay").mkdir(parents=True)
    (tmp_path / "cp1/etc/backstay/backstay.toml").write_text(further)
    VariablesFile(laptop.home, "etcd").extend({"BACKSTAY_SMTP_USER": "ops"}, SilentReporter())
    assert "was left unchanged because this host" in laptop.on_a_terminal(*DEPLOY)
    assert VariablesFile(tmp_path / "cp1", "etcd").read() == {"BACKSTAY_SMTP_USER": "ops"}


@pytest.mark.extended
def test_status_asks_each_host_and_tells_a_new_one_how_to_get_its_timer(laptop: Laptop, tmp_path: Path) -> None:
    laptop.json(*DEPLOY)
    well = laptop.run("status")
    assert (well.returncode, well.stdout[:3]) == (0, "OK:")
    shutil.rmtree(tmp_path / "cp2")
    (tmp_path / "cp2").mkdir()
    hosts = laptop.json("status", status=3)
    assert [(host["host"], len(host["clusters"])) for host in hosts] == [("cp1", 1), ("cp2", 0)]
    assert "backstay deploy systemd --hosts cp1,cp2 --start" in laptop.run("status").stdout
    laptop.json(*DEPLOY)
    assert laptop.run("status").returncode == 0


@pytest.mark.extended
@pytest.mark.parametrize("is_inline", [True, False])
def test_each_host_gets_the_webhook_in_a_private_file(is_inline: bool, laptop: Laptop, tmp_path: Path) -> None:
    hook = "http://127.0.0.1:1/canary"
    local = laptop.home / "hook.secret"
    file = laptop.home / "backstay.toml"
    file.write_text(f'alert = "{hook if is_inline else f"file:{local}"}"\n{file.read_text()}')
    if not is_inline:
        assert str(local) in laptop.error(*DEPLOY)["where"]
        local.write_text(hook)
    assert "canary" not in str(laptop.json(*DEPLOY))
    assert "canary" not in file.read_text()
    for host in ("cp1", "cp2"):
        (reference,) = load(tmp_path / host / "etc/backstay/backstay.toml").receivers
        assert Path(reference.removeprefix("file:")).read_text().strip() == hook
    assert not [
        one for one in tmp_path.glob("cp?/etc/backstay/*") if "canary" in one.read_text() and one.stat().st_mode & 0o77
    ]


def write_cluster(laptop: Laptop, name: str, location: object, etcd: Etcd) -> None:
    (laptop.home / "clusters").mkdir(exist_ok=True)
    (laptop.home / f"clusters/{name}.toml").write_text(
        f'[repositories.far]\nlocation = "{location}"\n[clusters.{name}]\nendpoints = ["{etcd.endpoint}"]\n'
        'tier = "production"\nrepositories = ["far"]\n'
    )


@pytest.mark.extended
def test_a_directory_of_clusters_is_checked_completely_before_the_first_one_changes(
    laptop: Laptop, tmp_path: Path, etcd: Etcd
) -> None:
    deploy = (*DEPLOY, "--config=clusters", "--root-key=recovery-near.txt")
    laptop.hosts = "fra=cp1,ams=cp2"
    write_cluster(laptop, "fra", tmp_path / "shared", etcd)
    write_cluster(laptop, "ams", tmp_path / "missing/ams", etcd)
    assert laptop.error(*deploy)["code"] == "storage-absent"
    assert not (tmp_path / "shared").exists()

    write_cluster(laptop, "ams", tmp_path / "shared", etcd)
    reports = laptop.json(*deploy)
    assert [(one["cluster"], len(one["created"]), one["changed"]) for one in reports] == [
        ("fra", 1, True),
        ("ams", 0, True),
    ]
    assert read_kit_file(laptop.home / "recovery-near.txt").keys.root.as_text() not in laptop.sent_to("cp1")

    file = laptop.home / "clusters/ams.toml"
    file.write_text(file.read_text().replace("production", "staging"))
    screen = laptop.run(*deploy, "--dry-run").stdout
    assert "cp1: is up to date" in screen
    assert '+tier = "staging"' in screen


@pytest.mark.extended
def test_no_repository_is_created_unless_all_hosts_share_its_location(
    laptop: Laptop, tmp_path: Path, etcd: Etcd
) -> None:
    laptop.install("backstay", f'{backstay_with_unit_runner()} 9<"$BACKSTAY_HOST_ROOT"')
    write_cluster(laptop, "fra", "/proc/self/fd/9/backups", etcd)  # a different directory on each host
    refused = laptop.error(*DEPLOY, "--config=clusters", "--root-key=recovery-near.txt")
    assert "cp2 cannot find repository far" in refused["what"]
    assert not [*tmp_path.glob("cp?/backups"), *tmp_path.glob("cp?/etc")]


@pytest.mark.extended
def test_a_stale_checkout_does_not_move_the_hosts_back(laptop: Laptop, tmp_path: Path, etcd: Etcd) -> None:
    """The laptop has no signing key, so only the host can leave the forwarding note."""
    laptop.hosts = "cp1"
    deploy = (*DEPLOY, "--config=clusters/fra.toml")
    old = tmp_path / "old"
    new = tmp_path / "new"

    def switch(target: Path) -> None:
        target.mkdir(exist_ok=True)
        words = ["copy", "far", str(target), "--switch", "--config=clusters/fra.toml"]
        assert run(words, laptop.environment | {"BACKSTAY_STATE_DIR": str(tmp_path / "laptop-state")}) == 0

    write_cluster(laptop, "fra", old, etcd)
    laptop.json(*deploy, "--root-key=recovery-near.txt")
    switch(new)
    laptop.json(*deploy)

    write_cluster(laptop, "fra", old, etcd)
    assert str(new) in laptop.error(*deploy)["why"]
    assert load(tmp_path / "cp1/etc/backstay/backstay.toml").repositories["far"].location == str(new)

    write_cluster(laptop, "fra", new, etcd)
    switch(old)
    assert laptop.json(*deploy)["changed"]
