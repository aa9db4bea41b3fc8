"""What people ask of the pages first: how old is this, which cluster is it, is it really good, and why is it not there?"""

import re
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.agent.destination import Verified
from backstay.backups.agent.status import judge
from backstay.backups.agent.status_facts import CopyStatus
from backstay.blobs.local import LocalStore
from backstay.console.backup_summary import verdict
from backstay.console.pages import changes, clusters
from backstay.console.pages.backups import contents
from backstay.console.request_context import Moment
from backstay.console.responses import Options
from backstay.console.site import datasets_of
from backstay.console.text_format import ago, exact
from backstay.jobs.status.repository import unconfigured_copy
from backstay.kube.objects.revision_times import Moments
from backstay.policy.three_two_one import CopyStorage
from backstay.resolve.repositories import Access
from tests.support.backups.copy_states import sample_state
from tests.support.backups.sample_repository import Cluster, SampleRepository
from tests.support.console.console_pages import follow, text_of
from tests.support.console.console_server import ConsoleClient, served, site_of
from tests.support.console.console_sites import NOW, backups, site_with

LEASE = 0x694D81417ACD4754


@pytest.fixture(scope="module")
def console(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConsoleClient]:
    """Two backups, six hours apart. A key was deleted between them."""
    directory = tmp_path_factory.mktemp("questions")
    (directory / "near").mkdir()
    repo, cluster = SampleRepository(LocalStore(directory / "near"), plaintext=True, spill=directory), Cluster()
    cluster.put(b"/limits ", b"1")
    cluster.put(b"/limits", b"1")
    cluster.put(b"/gone/worker", b"10.0.0.7", lease=LEASE)
    repo.back_up(cluster)
    cluster.put(b"/limits", b"2")
    cluster.delete(b"/gone/worker")
    repo.now += timedelta(hours=6)
    repo.back_up(cluster)
    site = site_of(directory / "near", directory / "state")
    with served(site, {"BACKSTAY_STATE_DIR": str(directory / "state")}) as found:
        yield found


def name_of(console: ConsoleClient) -> str:
    return next(iter(console.console._site.datasets))


def test_a_deleted_key_is_found_by_its_name(console: ConsoleClient) -> None:
    said = text_of(console.get(f"/{name_of(console)}/keys?q=worker").body)
    assert "0 keys and 1 deleted key with worker in the name" in said
    assert "keys" in said.partition("Equivalent command")[2]
    assert "--deleted" in said.partition("Equivalent command")[2]


def test_a_search_without_result_leads_to_older_backups(console: ConsoleClient) -> None:
    page = console.get(f"/{name_of(console)}/keys?q=nothing-like-this").body
    assert "Or search the backup from" in text_of(page)


def test_a_key_says_between_which_backups_it_was_written_and_why_it_may_be_gone(console: ConsoleClient) -> None:
    said = text_of(console.get(f"/{name_of(console)}/key?k=/gone/worker").body)
    assert "This key was attached to lease 694d81417acd4754" in said
    assert "when the lease expired" in said
    deleted = said.partition("Version history Deleted")[2].partition("Version 1")[0]
    assert "between" in deleted


def test_two_keys_that_differ_in_a_space_look_different(console: ConsoleClient) -> None:
    assert r">/limits\x20</a>" in console.get(f"/{name_of(console)}/keys").body
    assert exact("a  b c ") == r"a\x20 b c\x20"


def test_an_address_without_a_time_names_the_backup_that_it_shows(console: ConsoleClient) -> None:
    """A link in a ticket must not show another backup tomorrow."""
    newest = console.console._site.datasets[name_of(console)].backups[-1].at
    page = console.get(f"/{name_of(console)}/keys?prefix=/limits").body
    assert f'<link rel="canonical" href="/{name_of(console)}/keys?prefix=/limits&amp;at={newest}">' in page
    assert " UTC</time>" in page


def test_a_wrong_name_of_a_cluster_does_not_look_like_a_missing_backup(console: ConsoleClient) -> None:
    (dataset,) = console.console._site.datasets.values()
    access = Access.from_arguments((), {"BACKSTAY_STATE_DIR": str(Path(dataset.source).parent / "state")})
    with pytest.raises(errors.BackstayError, match="any backups of the cluster `typo`"):
        datasets_of(dataset.source, access, "typo", Options())


def test_a_backup_that_failed_its_last_verification_is_not_called_verified(tmp_path: Path) -> None:
    """It may have passed an earlier one."""
    found = backups(9)
    place = CopyStorage("", "", object_store=False, plain=False)
    state = sample_state(found[-1].id, found[-1].time, None, None, Verified(found[2].id, "none", NOW, ""))
    status = judge("shop", None, [CopyStatus("near", "repository", "near", place, state)], NOW)
    site = site_with(tmp_path, {"shop": found}, status)
    assert contents(site, site.datasets["shop"], "")["failed"] == {found[2].id}
    with served(site) as console:
        page = text_of(console.get("/shop").body)
    assert page.count("! corrupt") == 1


def test_a_proof_has_its_date(tmp_path: Path) -> None:
    found = [replace(each, verified_at=each.time + timedelta(minutes=5)) for each in backups(3)]
    with served(site_with(tmp_path, {"shop": found})) as console:
        assert re.search(r"verified 24 Dec( \d{4})? 08:15", text_of(console.get("/shop").body))


def test_a_missing_backup_is_in_the_table_too(tmp_path: Path) -> None:
    """A phone and a screen reader do not show the picture."""
    found = backups(12)
    del found[6:9]
    with served(site_with(tmp_path, {"shop": found})) as console:
        assert "after 24 h without a backup" in text_of(console.get("/shop").body)


def test_clusters_with_unverified_backups_are_not_called_good(tmp_path: Path) -> None:
    site = site_with(tmp_path, {"a": [], "b": []})
    now = site.clock.now()
    site.datasets["a"].backups = tuple(backups(9, until=now))
    site.datasets["b"].backups = tuple(backups(9, until=now, level=""))
    site.refresh_facts = lambda _: None  # type: ignore[method-assign]
    page = clusters.page(site)
    assert page.values["title"] == "The latest backup has not been verified yet for 1 of 2 clusters"


def test_a_backup_of_the_future_does_not_hide_that_later_ones_are_missing() -> None:
    found = backups(9)
    found[-1] = replace(found[-1], time=NOW + timedelta(days=1))
    state = sample_state(
        point="", newest=found[-2].time, verified=None, rebuilt=None, future=((found[-1].id, found[-1].time),)
    )
    status = judge("prod", None, [unconfigured_copy("near", state)], NOW)
    assert (
        verdict(found, status, NOW).sentence
        == "The latest backup has a timestamp in the future; check the system clocks"
    )


def test_an_age_is_written_in_words() -> None:
    ages = [ago(NOW - each, NOW) for each in (timedelta(minutes=35), timedelta(hours=8.5), -timedelta(hours=1))]
    assert ages == ["35 min ago", "8 h ago", "1 h in the future"]


def test_the_earliest_time_of_a_deletion_is_not_called_its_time() -> None:
    assert changes._when(Moments("2026-12-24T10:00:00Z", ""), Moment(), Moment()).startswith("After Thu 24 Dec")
    assert changes._when(Moments("2026-12-24T10:00:00Z", "2026-12-24T10:00:05Z"), Moment(), Moment()).startswith(
        "On Thu 24 Dec"
    )


def test_a_loss_of_keys_is_found_after_the_keys_were_written_again(tmp_path: Path) -> None:
    (tmp_path / "near").mkdir()
    repo, cluster = SampleRepository(LocalStore(tmp_path / "near"), plaintext=True, spill=tmp_path), Cluster()
    keys = [b"/app/%d" % number for number in range(10)]
    for hours in (3, 2, 1):
        if hours == 2:
            cluster.delete(*keys[1:])
        else:
            for key in keys:
                cluster.put(key, b"1")
        repo.now = datetime.now(UTC) - timedelta(hours=hours)
        repo.back_up(cluster)
        with served(site_of(tmp_path / "near", tmp_path / "state")) as console:
            expected = "Only one point in time is available" if hours == 3 else "9 keys were deleted"
            assert expected in follow(console, f"/{name_of(console)}/changes")
