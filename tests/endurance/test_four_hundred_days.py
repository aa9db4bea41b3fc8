"""Set up with README's two commands, a host saves, drills, deletes and alerts for more than a year, also after an upgrade."""

from pathlib import Path

import pytest

from tests.support.backups.installation import Installation, documents_read_once
from tests.support.backups.long_life import ARCHIVED, HOURLY, NIGHTLY, Life, Setup, troubles


@pytest.mark.parametrize("setup", [NIGHTLY, ARCHIVED, HOURLY], ids=["nightly", "archived", "hourly"])
def test_four_hundred_days(setup: Setup, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    life = Life(setup, troubles(setup, 45, 100, 130, 160, 250, 280, 300))
    with Installation(tmp_path, life.history).running(monkeypatch) as host:
        life.install(host)
        with documents_read_once():
            while life.day < 400:
                life.go_on(host)
        life.check_restores(host)
        life.check_size(range(185, 245), range(340, 401))


@pytest.mark.parametrize(
    ("setup", "days", "troubled"),
    [
        (Setup(tier="development", days=7), 55, (22, 32, 38, 41, 44, 48)),
        (Setup(tier="development", days=7), 400, (45, 100, 130, 160, 250, 280)),
        (HOURLY, 400, (45, 100, 130, 160, 250, 280)),
    ],
    ids=["short", "daily", "hourly"],
)
def test_the_same_after_an_upgrade(
    setup: Setup, days: int, troubled: tuple[int, ...], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    life = Life(setup, troubles(setup, *troubled))
    with Installation(tmp_path, life.history).running(monkeypatch) as host:
        life.install_release(host, "79c1ae57", setup.days + 5)
        life.upgrade(host)
        with documents_read_once():
            while life.day < days:
                life.go_on(host)
        life.check_restores(host)
        if days == 400:
            life.check_size(range(185, 245), range(340, 401))
