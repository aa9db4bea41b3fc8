"""The retention rules become longer, while another host has marked backups under the old ones."""

import json
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.testing import Etcd
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts

pytestmark = pytest.mark.slow

HOSTS = ("cp1", "cp2")
KEEP_CHANGES = 'keep_changes = "7d"'
LONGER = {"count": ("keep_daily = 4", "keep_daily = 9"), "archive": (f"# {KEEP_CHANGES}", KEEP_CHANGES)}


@pytest.fixture
def hosts(tmp_path: Path, etcd: Etcd) -> Iterator[TimerHosts]:
    """cp2 has just marked a backup. The rules keep four days, and there is no archive."""
    with timer_hosts(tmp_path / "site") as hosts:
        hosts.wait(hours=(10 - hosts.now().hour) % 24)  # so that no day ends between two steps
        hosts.set_up(["--endpoints", etcd.endpoint], HOSTS, keep_daily=4)
        edit(hosts, KEEP_CHANGES, f"# {KEEP_CHANGES}")
        for host in HOSTS * 3:
            back_up_next_day(hosts, host)
        assert marked(hosts)
        hosts.alerts.clear()
        yield hosts


def edit(hosts: TimerHosts, old: str, new: str) -> None:
    assert old in hosts.config.read_text()
    hosts.config.write_text(hosts.config.read_text().replace(old, new))
    os.utime(hosts.config, (hosts.now().timestamp(),) * 2)


def back_up_next_day(hosts: TimerHosts, host: str) -> None:
    hosts.wait(days=1, minutes=1)
    hosts.must("run", "--now", host=host)
    for other in set(HOSTS) - {host}:
        hosts.timer(other)


def marked(hosts: TimerHosts) -> set[str]:
    return {backup["id"] for backup in json.loads(hosts.must("list", "near", "--expired", "-o", "json"))}


def is_disputed(hosts: TimerHosts, host: str = "cp1") -> bool:
    return "points-disputed" in hosts.type("status", "-o", "json", host=host).out


def forget_policy(hosts: TimerHosts, host: str = "cp1") -> None:
    """Leave the state of 0.8.0."""
    (file,) = (hosts.root / host).glob("*/policy-etcd")
    file.unlink()


def mark_as_thief(hosts: TimerHosts, rule: str) -> set[str]:
    """Apply `rule` with the key of cp2. Returns the ids of the backups that this marks."""
    before = marked(hosts)
    shutil.copytree(hosts.root / "cp2", hosts.root / "thief")
    (hosts.root / "empty.toml").write_text("")
    rules = ("--keep", rule, "--all-within", "1d", "--allow", "many-points", "--allow", "window-reduced")
    words = (hosts.root / "near", *rules, "--config", hosts.root / "empty.toml")
    plan = json.loads(hosts.must("retention", "plan", *words, "-o", "json", host="thief"))
    hosts.must("retention", "apply", *words, "--plan", plan["hash"], host="thief")
    assert marked(hosts) > before
    return marked(hosts) - before


@pytest.mark.extended
@pytest.mark.parametrize(("change", "is_upgraded"), [("count", False), ("archive", False), ("archive", True)])
def test_the_next_host_brings_the_backups_back_without_an_alert(
    hosts: TimerHosts, change: str, is_upgraded: bool
) -> None:
    before = marked(hosts)
    if is_upgraded:
        forget_policy(hosts)
    edit(hosts, *LONGER[change])
    assert not is_disputed(hosts)
    assert "the retention rules now keep them: 1" in hosts.must("run", "--now", "-v")
    hosts.must("run", "--now", host="cp2")
    assert before <= {backup["id"] for backup in hosts.backups(extra=False)}
    for host in HOSTS:
        back_up_next_day(hosts, host)
    assert not hosts.alerts


@pytest.mark.extended
def test_a_host_that_keeps_the_old_rules_is_reported_with_its_next_mark(hosts: TimerHosts) -> None:
    old_rules = shutil.copy(hosts.config, hosts.root / "cp2.toml")
    edit(hosts, *LONGER["count"])
    assert not is_disputed(hosts)
    hosts.wait(days=1, minutes=1)
    hosts.must("run", "--now", "--config", old_rules, host="cp2")
    assert is_disputed(hosts), "before the first check of cp1"
    assert "points-disputed" in hosts.type("run", "--now", "-o", "json").out


@pytest.mark.extended
def test_a_later_edit_of_the_file_does_not_bring_the_old_rules_back(hosts: TimerHosts) -> None:
    edit(hosts, *LONGER["count"])
    hosts.must("run", "--now")
    mark_as_thief(hosts, "1d:4d")
    edit(hosts, "watch = false", "watch = false  # for now")
    assert is_disputed(hosts)


@pytest.mark.extended
def test_a_host_without_a_lasting_state_excuses_nothing(hosts: TimerHosts) -> None:
    edit(hosts, *LONGER["archive"])
    (key,) = (hosts.root / "cp1").glob("*/signing.key")
    in_pod = hosts.root / "pod" / key.parent.name
    in_pod.mkdir(parents=True)
    shutil.copy(key, in_pod)
    assert "points-disputed" in hosts.type("run", "--now", "-o", "json", host="pod").out


@pytest.mark.extended
def test_a_maintainer_of_the_previous_release_accepts_the_archive(hosts: TimerHosts) -> None:
    (kit,) = hosts.key.parent.glob("recovery-*")
    hosts.must("admit", "near", "--maintainer", "--writer", "vault", "--root-key", kit, host="vault")
    maintain = ("run", "--once", "--identity", hosts.key)
    hosts.must(*maintain, host="vault")
    assert marked(hosts)
    forget_policy(hosts, "vault")
    edit(hosts, *LONGER["archive"])
    hosts.wait(hours=2)
    hosts.must(*maintain, host="vault")
    assert not marked(hosts)


@pytest.mark.extended
@pytest.mark.parametrize("is_upgraded", [False, True])
def test_longer_rules_excuse_no_mark_that_the_old_ones_forbade(hosts: TimerHosts, is_upgraded: bool) -> None:
    of_thief = mark_as_thief(hosts, "1d:1d")
    if is_upgraded:
        forget_policy(hosts)
    edit(hosts, *LONGER["archive"])
    assert is_disputed(hosts)
    assert hosts.type("run", "--now").status == 3
    assert marked(hosts) == of_thief
    assert "[points-disputed]" in hosts.alerts[0]["text"]


@pytest.mark.extended
@pytest.mark.parametrize("deleter", HOSTS)
def test_longer_rules_never_undo_what_a_person_has_deleted_on_another_host(hosts: TimerHosts, deleter: str) -> None:
    (leaked,) = marked(hosts)
    (other,) = set(HOSTS) - {deleter}
    hosts.must("delete", "near", leaked, "--yes", host=deleter)
    edit(hosts, *LONGER["count"])
    assert hosts.type("run", "--now", host=other).status == 3
    assert marked(hosts) == {leaked}
    hosts.wait(days=1, minutes=1)
    hosts.must("run", "--now", host=deleter)
    assert not marked(hosts)
    assert leaked not in {backup["id"] for backup in hosts.backups(extra=False)}


@pytest.mark.extended
def test_an_agent_that_may_not_undelete_stays_quiet_until_the_maintainer_does(hosts: TimerHosts) -> None:
    before = marked(hosts)
    (kit,) = hosts.key.parent.glob("recovery-*")
    hosts.must("maintainers", "near", "cp2", "--root-key", kit, host="cp2")
    edit(hosts, *LONGER["count"])
    back_up_next_day(hosts, "cp1")
    assert marked(hosts) == before
    assert not is_disputed(hosts)
    back_up_next_day(hosts, "cp2")
    assert not marked(hosts)
    assert not hosts.alerts
