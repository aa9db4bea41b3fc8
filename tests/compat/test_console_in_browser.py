"""The console in a real browser: clicks, keys, windows of all sizes, and what the browser complains about.

A number in the name of a test is that of its check in the console's specification. Check 13, the times and the memory, is
`python -m bench.console`.
"""

import base64
import json
import re
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from backstay.backups.agent.destination import Verified
from backstay.backups.agent.status import judge
from backstay.backups.agent.status_facts import CopyStatus
from backstay.console import server
from backstay.findings.backups import RPO_BREACHED
from backstay.policy.three_two_one import CopyStorage
from tests.support.backups.copy_states import sample_state
from tests.support.backups.past_cluster import past_cluster
from tests.support.backups.sample_repository import Cluster
from tests.support.console.browser import PROGRAM, Browser, Page
from tests.support.console.console_pages import values_of_secrets
from tests.support.console.console_server import ConsoleClient, served, site_of
from tests.support.console.console_sites import backups, site_with
from tests.support.harness.peers import NOT_FOUND, tool
from tests.support.harness.sampling import Sample

PAGES = (
    "/prod", "/prod/objects", "/prod/objects?kind=deployments.apps&ns=staging", "/prod/objects?q=catalog", "/prod/changes",
    "/prod/object/deployments.apps/production/catalog", "/prod/size", "/prod/keys", "/prod/key?k=/registry/namespaces/default",
    "/nobody", "/prod/backup", "/prod/objects?q=nginx&values=1",
)  # fmt: skip
REACHABLE = """[...document.querySelectorAll('a[href], button, input:not([type=hidden]), summary, [tabindex="0"]')].filter(
    each => each.tabIndex >= 0 && each.checkVisibility() && (each.type != 'radio' || each.checked))"""
"""A script: everything that Tab must reach. Of several radio buttons with one name, Tab reaches only one."""
FOCUSED = f"""(() => {{ const each = document.activeElement, style = getComputedStyle(each);
    return [{REACHABLE}.indexOf(each), style.outlineStyle != 'none', each.textContent.trim()]; }})()"""
VIOLATIONS = (
    "axe.run().then(found => found.violations.map(each => [each.id, each.nodes[0].html, each.nodes[0].failureSummary]))"
)
AGE = re.compile(r"\d+ min")
"""The part of an age that may change between two requests."""
WINDOWS = ((1440, False), (1440, True), (390, False), (380, True))


@pytest.fixture(scope="module")
def console(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConsoleClient]:
    if not PROGRAM:
        pytest.skip(f"{NOT_FOUND}chromium: install Debian's package `chromium`")
    directory = tmp_path_factory.mktemp("browser")
    (directory / "near").mkdir()
    past_cluster(directory / "near", backups=7)
    with served(
        site_of(directory / "near", directory / "state"), {"BACKSTAY_STATE_DIR": str(directory / "state")}
    ) as found:
        yield found


@pytest.fixture(scope="module")
def browser(console: ConsoleClient) -> Iterator[Browser]:
    with Browser() as found:
        yield found


@pytest.fixture(scope="module")
def window(browser: Browser) -> Page:
    """All tests share one window, because a new window takes longer than most tests."""
    return browser.open()


@pytest.fixture
def page(console: ConsoleClient, window: Page) -> Iterator[Page]:
    """The window, after it has followed the link from the terminal."""
    window.look(1440)
    enter(window, console, "/")
    yield window
    window.go("about:blank")  # an open page asks its console for news again and again


@pytest.fixture(scope="module")
def pages(console: ConsoleClient) -> list[str]:
    """`PAGES`, and the difference of two versions of an object."""
    found = re.search(r'href="([^"]+)">What changed', console.get(PAGES[5]).body)
    assert found is not None
    return [*PAGES, found[1].replace("&amp;", "&")]


def enter(page: Page, console: ConsoleClient, target: str) -> None:
    """Open `target` with the present token of a console."""
    page.go(f"{console.base}{target}?token={console.links[-1]}")


@pytest.mark.extended
def test_01_the_manifests_of_a_deleted_namespace_are_two_clicks_away(page: Page, tmp_path: Path) -> None:
    page.click("What was deleted?")
    assert page.evaluate("document.querySelector('h1').textContent") == "Namespace production was deleted"
    manifests = page.download("Download lost.yaml", tmp_path)
    assert "kind: Deployment" in manifests
    assert "namespace: production" in manifests


@pytest.mark.parametrize("target", ["/prod/objects?ns=-", "/prod/objects?q=system", "/prod/keys"])
def test_a_long_name_leaves_room_for_the_last_column_on_a_laptop(
    console: ConsoleClient, page: Page, target: str
) -> None:
    page.look(1280, 800)
    page.go(console.base + target)
    assert page.evaluate(
        "[...document.querySelectorAll('.scroll')].every(each => each.scrollWidth <= each.clientWidth)"
    )


def test_the_proof_of_a_backup_takes_one_line_on_a_small_laptop(console: ConsoleClient, page: Page) -> None:
    page.look(1200, 800)
    page.go(console.base + "/prod")
    lines = page.evaluate(
        """[...document.querySelectorAll('[aria-labelledby=list] tbody td:nth-child(6)')].map(cell => {
            const text = document.createRange(); text.selectNodeContents(cell);
            return text.getBoundingClientRect().height / parseFloat(getComputedStyle(cell).lineHeight); })"""
    )
    assert lines and max(lines) < 1.5
    assert page.evaluate(
        "[...document.querySelectorAll('.scroll')].every(each => each.scrollWidth <= each.clientWidth)"
    )


def test_the_change_of_a_deployment_is_found_by_its_name(page: Page) -> None:
    page.click("Browse contents")
    page.evaluate("document.getElementById('q').focus()")
    page.call("Input.insertText", text="catalog")
    page.enter()
    page.click("catalog")
    page.click("What changed")
    assert page.evaluate("document.querySelectorAll('.diff .change').length") > 0


def test_08_11_every_page_fits_its_window_and_the_policy(
    console: ConsoleClient, page: Page, sample: Sample, pages: list[str]
) -> None:
    for target in sample(pages, 4):
        page.go(console.base + target)
        for width, dark in WINDOWS:
            page.look(width, dark=dark)
            assert page.evaluate("document.documentElement.scrollWidth") <= width, (target, width)
        assert not [each for each in page.complaints() if "404" not in each], target
        assert {re.match(r"https?://[^/]+", each)[0] for each in page.requests()} == {console.base}  # type: ignore[index]


def test_05_every_page_works_without_scripts(
    console: ConsoleClient, page: Page, sample: Sample, pages: list[str]
) -> None:
    page.look(1440, scripts=False)
    page.go(f"{console.base}/prod")
    page.click("What was deleted?")
    page.click("View before deletion")
    assert "production" in page.evaluate("document.querySelector('h1').textContent")
    for target in sample(pages, 4):
        page.go(console.base + target)
        assert page.evaluate("document.querySelector('main').innerText.length") > 20, target


def test_06_tab_reaches_everything_on_every_page_and_its_place_is_visible(
    console: ConsoleClient, page: Page, sample: Sample, pages: list[str]
) -> None:
    for target in sample(pages, 4):
        page.go(console.base + target)
        reached = set()
        while True:
            page.press("Tab")
            place, is_visible, text = page.evaluate(FOCUSED)
            if place < 0 or place in reached:
                break
            assert is_visible, (target, text)
            reached.add(place)
        assert len(reached) == page.evaluate(f"{REACHABLE}.length"), target


def test_06_enter_follows_what_tab_has_reached(console: ConsoleClient, page: Page) -> None:
    page.go(f"{console.base}/prod")
    while page.evaluate(FOCUSED)[2] != "What was deleted?":
        page.press("Tab")
    page.enter()
    assert "/prod/changes" in page.evaluate("location.href")


def test_03_every_address_shows_the_same_in_a_fresh_browser(
    console: ConsoleClient, page: Page, browser: Browser, sample: Sample, pages: list[str]
) -> None:
    other = browser.open(f"{console.base}/?token={console.links[-1]}")
    for target in sample(pages, 4):
        page.go(console.base + target)
        other.go(page.evaluate("location.href"))
        assert AGE.sub("", other.text) == AGE.sub("", page.text), target
    other.go("about:blank")


def test_the_flag_on_the_ruler_is_moved_by_mouse_and_by_arrow_keys(
    console: ConsoleClient, page: Page, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "WAIT_SECONDS", 0)  # every page is slow
    page.go(f"{console.base}/prod/objects?ns=staging")
    newest = page.evaluate("document.querySelector('.when b').textContent")
    page.drag(".slide [type=range]", 1, 0.1)
    dragged = page.evaluate("document.querySelector('.when b').textContent")
    assert dragged != newest
    assert "ns=staging" in page.evaluate("location.search")
    assert page.evaluate("document.activeElement.name") == "place"
    page.press("ArrowRight", loads=True)
    assert page.evaluate("document.querySelector('.when b').textContent") not in (dragged, newest)
    page.press("ArrowLeft", loads=True)
    assert page.evaluate("document.querySelector('.when b').textContent") == dragged


def test_02_the_heading_tells_of_a_damaged_a_missing_and_a_late_backup(page: Page, tmp_path: Path) -> None:
    now = datetime.now(UTC)
    good = backups(9, until=now)
    state = sample_state(good[-1].id, good[-1].time, None, None, Verified(good[-1].id, "none", now, ""))
    copy = CopyStatus("near", "repository", "near", CopyStorage("", "", object_store=False, plain=False), state)
    site = site_with(
        tmp_path, {"good": good, "damaged": good, "missing": [], "late": backups(9, until=now - timedelta(days=2))}
    )
    old = replace(copy, state=sample_state("old", now - timedelta(hours=50), None, None, None))
    late = replace(judge("late", None, [old], now), findings=(RPO_BREACHED.at("near", "the last backup is 50 h old"),))
    statuses = {"damaged": judge("damaged", None, [copy], now), "late": late}
    site._status = lambda dataset: statuses.get(dataset.name)
    with served(site) as console:
        enter(page, console, "/")
        for name, said in (
            ("good", "is verified"),
            ("damaged", "is corrupt"),
            ("missing", "No backups exist"),
            ("late", "for 50 h"),
        ):
            page.go(f"{console.base}/{name}")
            assert page.evaluate("document.querySelector('h1').textContent").endswith(said)


def test_04_yesterday_becomes_an_absolute_time(console: ConsoleClient, page: Page) -> None:
    page.go(f"{console.base}/prod/objects?at=yesterday")
    assert re.fullmatch(r"\?at=\d{4}-\d\d-\d\dT[\d:]{8}Z", page.evaluate("location.search"))


def test_07_axe_finds_nothing(console: ConsoleClient, page: Page, sample: Sample, pages: list[str]) -> None:
    script = subprocess.run([tool("axe-core").program], capture_output=True, text=True, check=True).stdout
    for target in sample(pages, len(pages)):
        page.go(console.base + target)
        page.evaluate(script)
        for width, dark in sample([(390, True), (390, False), (1440, True), (1440, False)], 3):
            page.look(width, dark=dark)
            assert not page.evaluate(VIOLATIONS), (target, width, dark)


def test_09_15_text_stays_text_and_a_deleted_key_is_found(page: Page, tmp_path: Path) -> None:
    name, cluster = "<script>alert(1)<", Cluster()
    data = {"link": '<a href="javascript:alert(2)">x</a><img src=x onerror=alert(3)>'}
    item = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "a"}, "data": data}
    cluster.put(f"/registry/configmaps/a/{name}".encode(), json.dumps(item).encode())
    cluster.put(b"/limits\x1b", b"the last\x00value")
    cluster.delete(b"/limits\x1b")
    with served(site_of(cluster.file(tmp_path / "k.db"), tmp_path / "state")) as console:
        enter(page, console, "/k.db/objects")
        page.click(name)  # a dialog would block the page
        assert data["link"] in page.text
        assert page.evaluate("document.querySelectorAll('main script, main img, [href^=javascript]').length") == 0
        page.go(f"{console.base}/k.db/keys?q=limits")
        page.click("/limits\\x1b")
        assert "This key has been deleted" in page.text
        assert "the last\\x00value" in page.text


def test_10_the_value_of_a_secret_is_on_no_page_and_in_no_download(
    console: ConsoleClient, page: Page, tmp_path: Path
) -> None:
    values = values_of_secrets(console)
    values += [base64.b64encode(each.encode()).decode() for each in values]
    page.go(f"{console.base}/prod/object/secrets/staging/opaque")
    seen = [page.text, page.download("Download YAML", tmp_path)]
    for target in (
        "/prod/object/secrets/staging/opaque?from=2184&whole=1",
        "/prod/objects?kind=secrets&q=opaque&values=1",
    ):
        page.go(console.base + target)
        assert "opaque" in page.text
        seen.append(page.evaluate("document.documentElement.outerHTML"))
    assert not [each for each in values if each in "".join(seen)]
    page.go(f"{console.base}/prod/objects?kind=secrets&q={values[-1]}")
    assert "No matches at this point in time" in page.text


def test_12_a_stranger_gets_no_data(console: ConsoleClient, page: Page, browser: Browser) -> None:
    used = console.links[-2]
    stranger = browser.open()
    for target in ("/prod", f"/prod?token={used}"):
        stranger.go(console.base + target)
        assert stranger.evaluate("performance.getEntriesByType('navigation')[0].responseStatus") == 403
        assert "prod" not in stranger.text
    assert (
        console.get("/prod", Host="evil.example").status == 403
    )  # a browser cannot send this header without that name in DNS


def test_14_a_thousand_backups_are_drawn_with_their_hole(page: Page, tmp_path: Path) -> None:
    with served(site_with(tmp_path, {"shop": backups(1008)})) as console:
        enter(page, console, "/shop")
        assert "1,000 backups since" in page.text
        assert page.evaluate("document.querySelector('.timeline .hole').getBoundingClientRect().width") > 5
        assert page.evaluate("performance.getEntriesByType('navigation')[0].decodedBodySize") < 300_000


@pytest.mark.extended
def test_an_open_page_shows_a_new_backup_and_says_when_the_console_has_ended(page: Page, tmp_path: Path) -> None:
    site = site_with(tmp_path, {"shop": backups(3)})
    with served(site) as console:
        enter(page, console, "/shop")
        dataset = site.datasets["shop"]
        dataset.backups += (replace(dataset.backups[-1], id="a-9", at="a-9"),)
        page.evaluate("follow()")
        assert "4 backups since" in page.text
        page.call("Network.setBlockedURLs", urls=["*"])
        page.evaluate("follow()")
        assert page.evaluate("'stale' in document.querySelector('main').dataset")
