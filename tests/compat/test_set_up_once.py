"""Set up with README's two commands, a host saves, drills, deletes and alerts for as long as it lives.

This test lives through 40 days with every trouble, and each backup gets a real drill. `tests/endurance` has 400 days.
"""

from pathlib import Path

import pytest

from tests.support.backups.installation import Installation
from tests.support.backups.long_life import Life, Setup, troubles

SHORT = Setup({"daily": 3, "weekly": 2})
"""A policy that is full within days."""


@pytest.mark.extended
@pytest.mark.timeout(1800)
def test_forty_days(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    life = Life(SHORT, troubles(SHORT, 12, 20, 24, 26, 28, 30))
    with Installation(tmp_path, life.history).running(monkeypatch) as host:
        life.install(host)
        while life.day < 40:
            life.go_on(host)
        assert life.check_restores(host) >= 8
        life.check_size(
            range(9, 13), range(37, 41), more=1.5
        )  # the last backup from before the restore stays for a month
