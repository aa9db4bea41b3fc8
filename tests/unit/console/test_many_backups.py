"""The first page with a thousand backups, and the sentence that it begins with."""

import http.client
import re
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from backstay.backups.agent.destination import Verified
from backstay.backups.agent.status import judge
from backstay.backups.agent.status_facts import CopyStatus
from backstay.blobs.local import LocalStore
from backstay.console import server
from backstay.console.backup_list import Backup
from backstay.console.backup_summary import largest_drop, verdict
from backstay.console.pages.backups import contents
from backstay.console.site import Dataset
from backstay.policy.three_two_one import CopyStorage
from tests.support.backups.copy_states import sample_state
from tests.support.backups.sample_repository import Cluster, SampleRepository
from tests.support.console.console_server import served, site_of
from tests.support.console.console_sites import NOW, backups, record_of, site_with


def test_a_thousand_backups_are_a_small_page_with_their_hole(tmp_path: Path) -> None:
    with served(site_with(tmp_path, {"shop": backups(1000)})) as console:
        page = console.get("/shop").body
    assert len(page) < 300_000
    assert "992 backups since" in page
    assert "no backup for 54 h" in page
    assert page.count("<tr>") < 30


@pytest.mark.parametrize(
    ("found", "now", "said"),
    [
        ([], NOW, "No backups exist"),
        (backups(9), NOW, "Last night’s backup is verified"),
        (backups(9, level=""), NOW, "The latest backup has not been verified yet"),
        (backups(2, every=1), NOW, "The latest backup is verified"),
    ],
)
def test_the_first_sentence_is_the_answer(found: list[Backup], now: datetime, said: str) -> None:
    assert verdict(found, None, now).sentence == said


def test_a_large_loss_of_keys_is_pointed_out(tmp_path: Path) -> None:
    (tmp_path / "settings.db").write_bytes(b"")
    site = site_of(tmp_path / "settings.db", tmp_path)
    found = backups(9, until=site.clock.now())
    found[-1] = replace(found[-1], keys=600)
    dataset = Dataset("shop", "near", is_repository=True, backups=tuple(found), read_at=float("inf"))
    values = contents(site, dataset, "")
    assert values["drop"].keys == 407
    assert values["chosen"] == (found[-2].at, found[-1].at)
    assert re.fullmatch(r"\d+\.\d+%", values["picture"].drop)


@pytest.mark.parametrize(
    ("keys", "lowest"),
    [
        pytest.param((269, 230, 230), 2, id="nothing is back"),
        pytest.param((269, 230, 220), 2, id="the deletion went on"),
        pytest.param((269, 230, 245), 1, id="the objects are back, and their pods are not yet"),
        pytest.param((269, 230, 270), 1, id="everything is back"),
    ],
)
def test_a_drop_is_shown_at_its_lowest_point(keys: tuple[int, ...], lowest: int) -> None:
    found = [replace(backup, keys=count) for backup, count in zip(backups(3), keys, strict=True)]
    drop = largest_drop(found, NOW)
    assert drop is not None and drop.lowest_point(found) == found[lowest]


def test_a_backup_is_late_only_by_the_promise() -> None:
    found, now = backups(9), NOW.replace(hour=23, minute=59)
    place = CopyStorage("", "", object_store=False, plain=False)
    state = sample_state(found[-1].id, found[-1].time, None, None, recent=record_of(found))
    status = judge("shop", None, [CopyStatus("near", "repository", "near", place, state)], now)
    assert verdict(found, status, now).sentence == "No backup for 15 h"
    assert verdict(found, None, now).sentence == "Last night’s backup is verified"


def test_backups_that_retention_has_thinned_out_are_no_holes() -> None:
    """Of the backups of four weeks, every eighth is left. One outage was real."""
    made = backups(112)
    dataset = Dataset("shop", "near", is_repository=True, backups=tuple(made[::8]), entries=record_of(made))
    assert [(span.end - span.begin, span.is_unknown) for span in dataset.find_spans()] == [(timedelta(hours=54), False)]


def test_without_a_record_a_pause_is_unknown() -> None:
    made = backups(112)
    dataset = Dataset("shop", "near", is_repository=True, backups=tuple(made))
    assert dataset.find_spans(timedelta(hours=7)) == [(made[0].time, made[-1].time, True)]


def test_a_new_backup_is_noticed_at_once(tmp_path: Path) -> None:
    (tmp_path / "near").mkdir()
    repo, cluster = SampleRepository(LocalStore(tmp_path / "near"), plaintext=True, spill=tmp_path), Cluster()
    repo.repository()
    with served(site_of(tmp_path / "near", tmp_path / "state")) as console:
        (dataset,) = console.console._site.datasets.values()
        assert "No backups exist" in console.get(f"/{dataset.name}").body
        cluster.put(b"/a", b"1")
        repo.back_up(cluster)
        dataset.read_at -= 2  # as if the page had been opened two seconds ago
        assert "Latest backups" in console.get(f"/{dataset.name}").body


@pytest.mark.parametrize(
    ("level", "damaged", "sentence"),
    [
        ("coherent", "a-2", "Last night’s backup is verified, but the backup from 22 Dec 20:10 is corrupt"),
        # It passed an earlier verification, and another backup of last night is good.
        ("coherent", "a-7", "Last night’s backup is verified, but the backup from 24 Dec 02:10 is corrupt"),
        ("", "a-2", "The latest backup has not been verified yet, but the backup from 22 Dec 20:10 is corrupt"),
        ("coherent", "of-another-storage-1", "Last night’s backup is verified, but another backup is corrupt"),
    ],
)
def test_a_damaged_backup_is_neither_hidden_nor_taken_for_another(level: str, damaged: str, sentence: str) -> None:
    found = backups(9, level=level)
    place = CopyStorage("", "", object_store=False, plain=False)
    state = sample_state(found[-1].id, found[-1].time, None, None, Verified(damaged, "none", NOW, ""))
    status = judge("shop", None, [CopyStatus("near", "repository", "near", place, state)], NOW)
    said = verdict(found, status, NOW)
    assert said.sentence == sentence
    assert said.backup is not None
    assert said.backup.id != damaged


def test_a_slow_page_leads_to_itself(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Without its address, a page with `#...` at the end would never renew itself."""
    monkeypatch.setattr(server, "WAIT_SECONDS", 0.1)
    cluster = Cluster()
    cluster.put(b"/a", b"1")
    with served(site_of(cluster.file(tmp_path / "slow.db"), tmp_path / "state")) as console:
        connection = http.client.HTTPConnection("127.0.0.1", console.port)
        (dataset,) = console.console._site.datasets.values()
        with console.console._cache.state(dataset):  # only one page at a time reads a state
            connection.request("GET", "//slow.db/keys?prefix=/a", headers={"Cookie": console.cookie})
            answer = connection.getresponse()
        assert answer.status == 202
        assert 'content="0; url=/slow.db/keys?prefix=/a"' in answer.read().decode()
        connection.close()
        assert "1 key under /a" in console.get("/slow.db/keys?prefix=/a").body
