"""A loss is one event with one message in all repositories, and it has an end."""

import json
import os
import re
import shlex
import shutil
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from backstay.runtime.clock import SystemClock
from backstay.testing import Etcd
from tests.support.backups.kept_keys import acknowledge_keys
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.services.alert_servers import web_hook

pytestmark = pytest.mark.slow

NAMESPACE = "/registry/namespaces/webshop"
SHOP = [NAMESPACE, *(f"/registry/configmaps/webshop/{number}" for number in range(19))]
PAY = [f"/registry/secrets/pay/{number}" for number in range(6)]


class Host(RepositoryCli):
    """Nightly backups to the repositories `near` and `far`, and to the plain `files`."""

    etcd: Etcd
    alerts: list[Any]
    shift = timedelta(0)

    def night(self, *, put: list[str] | None = None, delete: list[str] | None = None, days: int = 1) -> int:
        with self.etcd.client() as client:
            for key in put or ():
                client.kv.put(key.encode(), b"{}")
            for key in delete or ():
                client.kv.delete_range(key.encode())
        self.shift += timedelta(days=days)
        return self.run("run", "--now")

    def holds(self) -> list[Any]:
        return [hold for name in ("near", "far") for hold in self.json("hold", "list", name)]

    def held_files(self) -> list[Path]:
        return list(self.directory.glob("files/*.hold"))

    def accept(self, *options: str) -> int:
        """Paste the first command that `status` prints for an intended loss."""
        self.run("status")
        return self.run(*shlex.split(re.findall(r"If intended: .*?backstay (.*)", self.out)[0]), *options)

    def told(self) -> list[str]:
        texts = [alert["text"] for alert in self.alerts]
        self.alerts.clear()
        return texts


@pytest.fixture
def host(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, etcd: Etcd
) -> Iterator[Host]:
    host = Host(tmp_path, capsys)
    host.etcd, host.alerts = etcd, []
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(SystemClock, "now", lambda _: datetime.now(UTC) + host.shift)
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    (tmp_path / "files").mkdir()
    with web_hook(host.alerts) as hook:
        host.json(
            "config", "init", "--to", "near", "--to", "far", "--schedule", "02:00", "--alert", hook, **etcd.environment
        )
        file = tmp_path / "backstay.toml"
        acknowledge_keys(file)
        recipient = re.findall(r"age1\w+", host.key.read_text())[0]
        plain = f'\n[repositories.files]\nlocation = "{tmp_path}/files"\nform = "plain"\nrecipients = ["{recipient}"]\n'
        file.write_text(file.read_text().replace('"near", "far"]', '"near", "far", "files"]') + plain)
        assert host.night(put=[*SHOP, *PAY, "/registry/secrets/default/last"]) == 0, host.out + host.err
        host.told()
        yield host


@pytest.mark.extended
def test_a_deletion_is_told_once_and_ends_when_everything_is_back(host: Host) -> None:
    assert host.night(delete=SHOP) == 3
    assert host.out.count("namespace webshop (20 objects) was deleted") == 1
    assert host.run("status", "--html", "page.html") == 3
    assert (
        host.out.count("WARNING") == 1 and "near, far and files" in host.out and "kube restore -n webshop" in host.out
    )
    assert not re.search("[0-9a-f]{16}", host.out)
    assert Path("page.html").read_text().count("(20 objects) was deleted") == 1
    host.run("status", "-o", "json")
    assert [one["subject"] for one in json.loads(host.out)[0]["findings"] if one["code"] == "history-break"] == [
        "near",
        "far",
        "files",
    ]
    host.run("doctor", **host.etcd.environment)
    assert "WARN:  namespace webshop (20 objects)" in host.out and host.out.endswith("restore -n webshop\n")
    (alert,) = host.told()
    assert alert.count("20 objects") == 1
    stored = (file.read_bytes() for name in ("near", "files") for file in Path(name).rglob("*") if file.is_file())
    assert "webshop" not in alert and not any(b"webshop" in content for content in stored)

    assert (host.night(put=SHOP), host.run("status"), len(host.told())) == (0, 0, 1)
    host.night(days=29)
    assert (len(host.holds()), len(host.held_files())) == (2, 1)
    host.night(days=2)
    assert not host.holds() and not host.held_files()
    host.night()
    assert not list(host.state.rglob("deletion-*"))


@pytest.mark.extended
def test_the_warning_ends_at_nine_of_ten_keys_and_the_hold_stays(host: Host) -> None:
    host.night(delete=SHOP)
    assert host.night(put=[*SHOP[:17], *(f"{key}-new" for key in SHOP[1:])]) == 3
    assert host.night(put=SHOP[:18]) == 0
    assert "still missing: 2 of the configmaps in webshop" in host.out and "18 of 20" in host.told()[-1]
    assert host.run("hold", "remove", "--reason", "pasted from the old warning") == 2
    assert (host.night(days=2), "still missing" in host.out) == (0, False)
    assert [hold["until"] for hold in host.holds()] == [None, None] and host.held_files()


@pytest.mark.extended
def test_one_command_accepts_one_event_everywhere_and_leaves_the_holds_of_people(host: Host) -> None:
    host.json("hold", "add", "near", "--reason", "audit")
    host.night(delete=SHOP)
    host.night(delete=PAY)
    assert host.run("hold", "remove", "--reason", "which one?") == 2
    assert (host.accept("--dry-run"), len(host.holds())) == (0, 5)
    assert (host.accept(), host.run("status")) == (0, 3)
    assert host.out.count("WARNING") == 1 and "WARNING: 6 objects in namespace pay" in host.out
    away = Path("far").rename("away")
    assert host.accept() == 3
    away.rename("far")
    assert (host.accept(), host.run("status")) == (0, 0)
    assert [hold["reason"] for hold in host.holds()] == ["audit"] and not host.held_files()


@pytest.mark.extended
@pytest.mark.parametrize(("deleted", "status"), [(SHOP[:3], 0), (SHOP, 3)])
def test_a_replaced_node_is_a_warning_only_with_a_sign_of_loss(host: Host, deleted: list[str], status: int) -> None:
    host.night()
    shutil.rmtree(host.state / "history")
    for memory in host.state.glob("*/point-*"):
        memory.unlink()
    assert (host.night(delete=deleted), host.night(), host.run("status")) == (status,) * 3
    assert host.out.count("from 27 to 7") == bool(status)
    assert any(backup["stays_because"] for backup in host.json("list", "near"))
    assert not status or (host.accept(), host.run("status")) == (0, 0)


@pytest.mark.extended
def test_the_first_page_shows_how_things_are_and_its_chart_needs_no_key(host: Host) -> None:
    def tones() -> list[str]:
        Path("page.html").unlink(missing_ok=True)
        host.run("status", "--html", "page.html")
        return re.findall(r'class="verdict (?:\w+ )?(\w+)"', Path("page.html").read_text())

    host.key.unlink()
    host.night()
    assert tones() == ["good", "good"]
    host.night(delete=SHOP)
    assert tones() == ["bad", "good", "good"]
    assert re.findall(r'class="keys-line" d="(.*?)"', Path("page.html").read_text())[0].count("V") == 2
    host.shift += timedelta(days=5)
    assert tones() == ["bad", "bad", "good"]


@pytest.mark.extended
def test_the_hold_stays_while_roles_of_the_accident_are_missing(host: Host) -> None:
    own = ["/registry/clusterroles/webshop", "/registry/clusterrolebindings/webshop"]
    host.night(put=own)
    host.night(delete=[*SHOP, *own])
    host.night(put=SHOP)
    assert [hold["until"] for hold in host.holds()] == [None, None]


@pytest.mark.extended
def test_the_hold_stays_for_the_rest_of_a_deletion_that_a_backup_has_interrupted(host: Host) -> None:
    host.night(delete=SHOP[1:16])
    host.night(delete=SHOP)
    host.night(put=SHOP[:16])
    assert [hold["until"] for hold in host.holds()] == [None, None]


@pytest.mark.extended
@pytest.mark.parametrize("place", ["near", "far", "files"])
@pytest.mark.parametrize("is_other_host", [False, True])
def test_a_place_that_was_away_does_not_raise_an_accepted_loss_again(
    host: Host, place: str, is_other_host: bool
) -> None:
    away = Path(place).rename("away")
    host.night(delete=SHOP)
    away.rename(place)
    assert host.accept() == 0
    if is_other_host:
        (host.state / "clusters/etcd/accepted-losses").unlink()
    host.told()
    assert (host.night(), host.run("status")) == (0, 0), host.out
    assert not host.holds() and not host.held_files()
    assert not any("deleted" in alert for alert in host.told())


@pytest.mark.extended
def test_an_acceptance_reaches_a_hold_in_a_place_that_did_not_answer(host: Host) -> None:
    host.night(delete=SHOP)
    away = Path("far").rename("away")
    assert host.accept() == 3
    away.rename("far")
    assert (host.night(), host.run("status"), host.holds()) == (0, 0, [])


@pytest.mark.extended
@pytest.mark.parametrize("accepted", [1, 2])
def test_a_place_that_missed_two_losses_keeps_its_hold_until_both_are_accepted(host: Host, accepted: int) -> None:
    away = Path("far").rename("away")
    host.night(delete=SHOP)
    host.night(delete=PAY)
    away.rename("far")
    assert [host.accept() for _ in range(accepted)] == [0] * accepted
    host.night()
    assert bool(host.json("hold", "list", "far")) == (accepted == 1)


@pytest.mark.extended
def test_an_accepted_loss_does_not_excuse_the_next_one(host: Host) -> None:
    host.night(delete=SHOP)
    host.accept()
    assert (host.night(delete=PAY), len(host.holds()), len(host.held_files())) == (3, 2, 1)


@pytest.mark.extended
def test_a_hold_that_is_removed_by_its_id_stays_in_the_other_places(host: Host) -> None:
    host.night(delete=SHOP)
    (hold,) = host.json("hold", "list", "near")
    host.json("hold", "remove", "near", hold["id"], "--reason", "far keeps it")
    assert (host.night(), len(host.holds()), len(host.held_files())) == (3, 1, 1)


@pytest.mark.extended
def test_pods_and_jobs_without_a_controller_keep_the_hold_but_not_the_warning(host: Host) -> None:
    bare = ["/registry/pods/webshop/debug", *(f"/registry/jobs/webshop/{number}" for number in range(9))]
    managed, elsewhere = "/registry/pods/webshop/web-x7k2p", "/registry/jobs/ci/build"
    with host.etcd.client() as client:
        client.kv.put(managed.encode(), b'{"metadata": {"ownerReferences": [{"controller": true}]}}')
    host.night(put=[*bare, elsewhere])
    host.night(delete=[*SHOP, *bare, managed, elsewhere])
    assert host.night(put=SHOP) == 0
    assert "still missing: 9 of the jobs in webshop and 1 of the pods in webshop" in " ".join(host.out.split())
    assert [hold["until"] for hold in host.holds()] == [None, None]
    host.night(put=bare)
    assert [bool(hold["until"]) for hold in host.holds()] == [True, True]


def test_a_run_removes_the_history_that_a_restore_has_secured_a_week_ago(host: Host) -> None:
    (directory := host.state / "kube-restore").mkdir()
    for name, days in (("etcd-old.db.age", 8), ("etcd-new.db.age", 6)):
        (directory / name).touch()
        os.utime(directory / name, (time.time() - days * 86400,) * 2)
    host.night()
    assert [file.name for file in directory.iterdir()] == ["etcd-new.db.age"]


@pytest.mark.extended
def test_a_run_on_a_terminal_breaks_no_command(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("backstay.cli.output.line_wrap.width", lambda: 40)
    host.night(delete=SHOP)
    assert "  To restore it:  backstay kube restore -n webshop\n" in host.out
    assert "namespace webshop (20 objects) was deleted" not in host.out, "sentences are wrapped"
