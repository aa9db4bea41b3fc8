"""Each time that `list`, `status` and the console print for a backup selects that backup with --at, given its zone."""

import re
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path
from random import Random

import pytest

from backstay.runtime.clock import SystemClock
from tests.docs.shop_scenes import shop
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.commands.terminal import terminal_here
from tests.support.console.console_server import served, site_of
from tests.support.harness.sampling import few

pytestmark = pytest.mark.slow

NEW_YEAR = datetime(2031, 1, 1, tzinfo=UTC)
PRINTED = re.compile(r"\d\d? [A-Z][a-z]{2}(?: \d{4})? \d\d:\d\d(?::\d\d)?|\d{4}-\d\d-\d\dT[\d:]{8}Z")


@pytest.fixture(params=["UTC0", "PST8", "NPT-5:45", "LINT-14"])
def zone(request: pytest.FixtureRequest) -> Iterator[str]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", request.param)
        time.tzset()
        yield request.param
    time.tzset()


def spellings(printed: str, made: datetime, now: datetime) -> Iterator[str]:
    """What a person may type, apart from the zone, after reading the UTC time `printed`."""
    clock = printed.split()[-1]
    yield from (printed, f"{made:%Y-%m-%d} {clock}")
    days = (now.date() - made.date()).days
    day = {0: "today", 1: "yesterday"}.get(days, f"{made:%A}")
    yield from (f"{day} {clock}", f"{day} at {made:%I}{clock[2:]} {made:%p}")
    if days == 0:
        yield clock


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("seed", few(range(10), 1))
def test_a_printed_time_selects_its_backup(
    seed: int, zone: str, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    random = Random(f"{seed} {zone}")
    now = NEW_YEAR - timedelta(seconds=random.uniform(0, 2 * 86400))
    monkeypatch.setattr(SystemClock, "now", lambda _: now)
    cli = RepositoryCli(tmp_path, capsys)
    assert cli.run("init", cli.place, "--plaintext") == 0
    cluster = shop()
    made = {}
    for longest in (86400, 86400, random.choice((2, 600)), 7200):
        now += timedelta(seconds=random.uniform(1, longest))
        cluster.put(b"/night", now.isoformat().encode())
        made[cli.back_up(cluster)["id"]] = now
    now += timedelta(seconds=random.uniform(1, 40000))

    def screens(command: str) -> list[str]:
        with terminal_here(with_stderr=False) as terminal:
            cli.run(command, cli.place)
        cli.run(command, cli.place)
        return (terminal.getvalue() + cli.out).splitlines()

    listed = [(line.split()[0], text) for line in screens("list") for text in PRINTED.findall(line)]
    newest = [(list(made)[-1], text) for line in screens("status") for text in PRINTED.findall(line)]
    with served(site_of(cli.place, cli.state)) as console:
        page = console.get("/etcd").body
    ids = {f"{when:%Y-%m-%dT%H:%M:%S}Z": backup for backup, when in made.items()}
    shown = [(ids[stamp], text) for stamp, text in re.findall(r'<time datetime="([^"]+)">([^<]+)</time></a>', page)]
    assert (len(listed), len(newest), len(shown)) == (2 * len(made), 2, len(made))

    def selected(typed: str) -> str:
        return cli.json("show", cli.place, "--at", typed)["id"]

    for backup, printed in {*listed, *newest, *shown}:
        if printed.endswith("Z"):
            local = made[backup].astimezone(timezone(timedelta(seconds=-time.timezone)))
            assert selected(printed) == selected(local.isoformat(timespec="seconds")) == backup
            continue
        for typed in spellings(printed, made[backup], now):
            assert selected(f"{typed} UTC") == backup, typed
            if zone == "UTC0":
                assert selected(typed) == backup, typed
            else:
                assert cli.run("show", cli.place, "--at", typed) == 2, typed
                assert "does not specify a time zone" in " ".join(cli.err.split())
