"""A question about the past goes to all copies, and every command gives the same answer. The keys have left the hosts."""

import itertools
import os
import random
import re
import shlex
import shutil
from pathlib import Path

import pytest

from backstay.crypto.key_slots import identity_of
from tests.support.backups import two_copy_story
from tests.support.backups.two_copy_story import COPIES, Story
from tests.support.commands.keyboard import Keyboard
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness.sampling import few
from tests.support.kubernetes import small_cluster
from tests.support.kubernetes.small_cluster import made
from tests.support.referee.hearing import Referee
from tests.support.referee.timer_stage import TimerStage
from tests.support.referee.truth import Period, Speaker, Truth

etcd = small_cluster.etcd
server = small_cluster.server
story = two_copy_story.story

STORIES = [
    "near-paused-1", "near-away-3", "near-late-1", "far-paused-3", "near-gap-1",
    *("-".join(case) for case in itertools.product(COPIES, ("paused", "away", "late", "gap"), "13")),
]  # fmt: skip


def work_and_delete(story: Story, seed: str) -> None:
    for number in range(random.Random(seed).randint(1, 3)):
        story.write("menu", f"draft-{number}")
        story.tick()
    story.write("menu", "today")
    story.write("offers", "today")
    story.tick()
    for name in ("menu", "offers"):
        story.cluster.remove(f"configmaps/shop/{name}")
    story.tick()


@pytest.mark.extended
@pytest.mark.parametrize("case", few(list(dict.fromkeys(STORIES)), 5))
def test_all_commands_name_the_newest_state_that_any_copy_has(story: Story, etcd: EtcdProcess, case: str) -> None:
    copy, fault, count = case.split("-")
    hosts = story.hosts
    story.set_up(int(count), late=copy if fault == "late" else "")
    if fault == "late":
        work_and_delete(story, case)
        story.use(*COPIES)
    else:
        with story.without(copy):
            work_and_delete(story, case)
    if fault in ("late", "gap"):  # a new backup begins its archive, and its state is as new as the other one
        story.tick()
        story.tick()
    if fault == "away":
        (hosts.root / copy).rename(hosts.root / "away")
    newest = story.cluster.client.maintenance.status().header.revision - 1
    backups = story.backups()

    assert story.json("restore", "--to", "a.db", *story.keys)["revision"] == newest
    lost = story.json("kube", "lost", "-n", "shop", *story.keys)
    state = lost["at"]
    assert lost["counts"]["deleted"] == 2 and lost["gap"] is None
    for name in story.names:
        assert story.json("kube", "restore", "-n", "shop", "--dry-run", *story.keys, host=name)["at"] == state
    history = hosts.type("kube", "history", "cm/menu", "-n", "shop", *story.keys)
    assert "-> today" in history.out and state.partition("@")[0] in history.err
    assert len(story.json("kube", "search", "today", "--history", *story.keys)) == 2
    assert state in story.console_page("/etcd/changes?search=1&ns=shop")
    assert story.backups() == backups

    hosts.must("kube", "restore", "-n", "shop", "--yes", *story.keys * (fault in ("late", "gap")))
    assert (story.value("menu"), story.value("offers"), story.backups()) == ("today", "today", backups)
    newest = story.json("restore", "--to", "b.db", *story.keys)["revision"]
    assert newest == story.cluster.client.maintenance.status().header.revision
    plan = story.recovery_plan(etcd)
    assert re.search(rf"(revision |@){newest}\b", plan.out + plan.err), plan


def test_the_name_of_a_repository_narrows_the_question_and_a_copy_that_is_away_is_named(story: Story) -> None:
    story.set_up()
    with story.without("near"):
        work_and_delete(story, "")
        said = story.hosts.type("restore", "--to", "a.db")
    assert said.status == 3 and "near may have a newer restore point" in said.err and "in far to a.db" in said.out
    assert story.json("restore", "near", "--to", "b.db")["revision"] < story.json("restore", "--to", "c.db")["revision"]
    assert story.json("kube", "restore", "near", "-n", "shop", "--dry-run")["gap"]


@pytest.mark.extended
@pytest.mark.parametrize(("away", "stale"), [("near", "far"), ("far", "near")])
@pytest.mark.parametrize("was_deleted_before", [False, True])
def test_a_script_gets_no_stale_state_while_another_copy_is_away(
    story: Story, away: str, stale: str, *, was_deleted_before: bool
) -> None:
    story.set_up()
    if was_deleted_before:
        story.cluster.remove("configmaps/shop/menu")
        story.tick()
    with story.without(stale):
        work_and_delete(story, "")
    restore = ("-n", "shop", "--yes", *story.keys)
    with story.without(away):
        for source in ((), ("latest",)):
            said = story.hosts.type("kube", "restore", *source, *restore)
            assert said.status == 2 and story.value("menu") is None, said
            assert f"name {stale} as SOURCE" in " ".join(said.err.split())
        assert story.json("kube", "restore", "-n", "shop", "--dry-run", *story.keys)["objects"]
        story.hosts.must("kube", "restore", stale, *restore)
    assert story.value("menu") == "night"


@pytest.mark.extended
@pytest.mark.parametrize("fault", ["away", "late"])
def test_the_backup_before_the_latest_is_not_counted_in_a_copy_that_has_missed_it(story: Story, fault: str) -> None:
    hosts = story.hosts
    story.set_up(late="far" if fault == "late" else "")
    with story.without("far"):
        for value in ("monday", "tuesday"):
            story.write("menu", value)
            hosts.wait(days=1)
            hosts.type("run", "--once")
    story.use(*COPIES)
    story.write("menu", "today")
    story.tick()
    value = ("cm/menu", "-n", "shop", "-o", "jsonpath={.data.v}", *story.keys)
    assert hosts.must("kube", "get", "latest", *value) == "today"
    hosts.must("restore", "--at", "latest~1", "--to", "a.db", *story.keys)
    assert [hosts.must("kube", "get", source, *value) for source in ("a.db", "latest~1")] == ["monday", "monday"]


@pytest.mark.extended
def test_the_advised_recovery_takes_the_changes_that_etcd_has_lost_after_its_last_backup(
    story: Story, etcd: EtcdProcess, tmp_path: Path
) -> None:
    story.set_up()
    etcd.stop()
    shutil.copytree(etcd.data_dir, tmp_path / "older")
    etcd.start()
    story.write("menu", "today")
    newest = story.cluster.client.maintenance.status().header.revision
    story.tick()
    etcd.stop()
    shutil.rmtree(etcd.data_dir)
    shutil.copytree(tmp_path / "older", etcd.data_dir)
    etcd.start()
    story.hosts.wait(minutes=2)
    story.hosts.type("run", "--once")

    (time,) = re.findall(r"recover --at (\S+)", story.hosts.type("status").out)
    plan = story.recovery_plan(etcd, "--at", time)
    assert re.search(rf"(revision |@){newest}\b", plan.out + plan.err), plan


@pytest.mark.extended
def test_a_newer_backup_in_a_plain_copy_is_named(story: Story) -> None:
    hosts = story.hosts
    story.set_up()
    story.use("near", "files")
    recipient = next(word for word in hosts.key.read_text().split() if word.startswith("age1"))
    (hosts.root / "files").mkdir()
    files = f'[repositories.files]\nlocation = "{hosts.root}/files"\nform = "plain"\nrecipients = ["{recipient}"]\n'
    hosts.config.write_text(hosts.config.read_text() + files)
    hosts.must("run", "--now")
    assert hosts.type("restore", "--to", "a.db", *story.keys)[::2] == (0, "")
    with story.without("near"):
        story.write("menu", "today")
        hosts.wait(days=1)
        hosts.type("run", "--once")
    said = hosts.type("restore", "--to", "b.db", *story.keys)
    assert said.status == 3 and "files contains a newer backup" in said.err
    assert "files contains a newer backup" in hosts.type("kube", "restore", "-n", "shop", "--dry-run", *story.keys).err
    hosts.must("restore", said.err.split()[-1], "--to", "c.db", *story.keys)
    assert hosts.must("kube", "get", "c.db", "cm/menu", "-n", "shop", "-o", "jsonpath={.data.v}") == "today"


def test_a_newer_copy_without_its_key_is_not_passed_over(story: Story) -> None:
    story.set_up()
    identity, safe = identity_of(os.urandom(32)), story.hosts.key.parent
    (safe / "only-near.key").write_text(identity.secret)
    story.hosts.must("recipient", "add", "near", "audit", identity.public, "--root-key", safe / "recovery-near.txt")
    with story.without("near"):
        work_and_delete(story, "")
    key = ("-i", safe / "only-near.key")
    said = story.hosts.type("restore", "--to", "a.db", *key)
    assert said.status == 3 and "far has a newer restore point" in said.err
    said = story.hosts.type("kube", "restore", "-n", "shop", "--yes", *key)
    assert said.status == 7 and story.value("menu") is None, said


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("question", ["kube lost", "kube restore -n shop"])
def test_a_question_saves_the_last_minutes_by_catching_up_and_advises_no_backup(story: Story, question: str) -> None:
    story.set_up()
    story.write("menu", "today")
    story.cluster.remove("configmaps/shop/menu")
    backups = story.backups()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("sys.stdin", Keyboard("n\n"))
        said = story.hosts.type(*question.split())
    assert "backstay backup" not in said.err and "snapshot save" not in said.err
    story.cluster.compact()
    story.hosts.must("kube", "restore", "far", "-n", "shop", "--yes")
    assert (story.value("menu"), story.backups()) == ("today", backups)


@pytest.mark.extended
def test_a_host_without_the_key_names_the_right_one_and_leaves_nothing_in_its_way(story: Story) -> None:
    story.set_up(3)
    work_and_delete(story, "")
    said = story.hosts.type("kube", "restore", "-n", "shop", "--yes", host="cp2")
    assert said.status == 7 and "The backup was taken on" in " ".join(said.err.split())
    story.hosts.must("kube", "restore", "-n", "shop", "--yes")
    assert story.value("menu") == "today"


@pytest.mark.extended(after=2)
@pytest.mark.parametrize(
    "line",
    ["kube lost", "kube restore -n shop --yes", "kube search absent", "kube search absent --history",
     "kube get cm/absent -n shop", "kube get secrets -n shop", "kube history cm/absent -n shop"],
)  # fmt: skip
def test_nothing_found_names_what_was_read(story: Story, line: str) -> None:
    story.set_up()
    assert re.search(r"searched (from|only the backup from) \d+ \w+ \d\d:\d\d UTC", story.hosts.type(*line.split()).err)


def test_the_text_is_enough_for_a_search(story: Story) -> None:
    story.set_up()
    assert "menu" in story.hosts.must("kube", "search", "night")


def test_the_history_of_an_object_ends_with_the_way_back(story: Story) -> None:
    story.set_up()
    story.write("menu", "today")
    story.write("menu", "bad")
    story.tick()
    (command,) = re.findall(
        r"`\S* ?backstay ([^`]+)`", story.hosts.type("kube", "history", "cm/menu", "-n", "shop").err
    )
    story.hosts.must(*shlex.split(command), "--yes")
    assert story.value("menu") == "today"


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("options", [(), ("--no-archive",)], ids=["archive", "extra backups"])
def test_a_restore_names_the_deletions_before_its_state_until_they_are_back(
    story: Story, options: tuple[str, ...]
) -> None:
    story.set_up(1, *options)
    story.tick()
    story.cluster.delete("pay")
    story.tick()
    assert "was created after the deletion of namespace pay" in " ".join(
        story.hosts.type("restore", "--to", "a.db").err.split()
    )
    story.cluster.create("pay", 3)
    story.tick()
    said = story.hosts.type("restore", "--to", "b.db")
    assert (said.status, "does not contain" in said.err) == (0, False), said


@pytest.mark.extended
def test_the_referee_is_content_with_a_deleted_namespace_that_only_the_second_copy_knows(story: Story) -> None:
    story.set_up()
    hosts = story.hosts
    referee = Referee(TimerStage(hosts))
    speakers = (Speaker.STATUS, Speaker.LOST, Speaker.CONSOLE)
    story.tick()
    with story.without("near"):
        story.cluster.put(made("Secret", "today", namespace="pay"))
        deleted = hosts.now()
        story.cluster.delete("pay")
        story.tick()
    truth = Truth(hosts=story.names, deleted={"pay": Period(deleted, hosts.now())})
    referee.hear(truth, speakers=speakers, runs_timer=False)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("sys.stdin", Keyboard("y\n"))
        said = hosts.type("kube", "restore", "-n", "pay", "--wait", "0s")
    assert said.status == 0 and story.cluster.has("secrets/pay/today"), said
    referee.check_job("kube restore -n pay", said.out + said.err)
    story.tick()
    referee.hear(Truth(hosts=story.names, deleted={}), speakers=speakers, runs_timer=False)
