"""A time between two backups leads to a revision in the history of the next one, on pages and in commands."""

import re
from datetime import UTC, datetime
from pathlib import Path

import pytest

from backstay.cli.app import run
from tests.support.backups.past_cluster import past_cluster
from tests.support.console.console_server import served, site_of

pytestmark = pytest.mark.slow

WRITTEN = datetime(2026, 11, 23, 6, tzinfo=UTC)
"""Some hours after the data was written, so that its own times lie before the last backup."""


def test_a_time_without_a_backup_is_found_in_the_history(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "near").mkdir()
    past_cluster(tmp_path / "near", backups=2, now=WRITTEN)
    with served(site_of(tmp_path / "near", tmp_path / "state")) as console:
        answer = console.get("/prod/objects?at=2026-11-23T00:57:20&ns=production")
        assert re.fullmatch(r"/prod/objects\?at=2026-11-23T04:00:00Z&ns=production&rev=\d+", answer.headers["Location"])
        assert "from the history in the backup from" in console.get(answer.headers["Location"]).body
        assert console.get("/prod/objects?at=2026-11-23T12:00").status == 404
    words = ["kube", "get", str(tmp_path / "near"), "namespaces", "--at", "2026-11-23T00:57:20", "-o", "name"]
    assert run(words, {"BACKSTAY_STATE_DIR": str(tmp_path / "state")}) == 0
    assert "namespace/production" in capsys.readouterr().out
