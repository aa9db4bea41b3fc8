"""`backstay report` after months of backups, most of which retention has deleted."""

import json
import os
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.runtime.clock import SystemClock
from backstay.testing import Etcd
from tests.support.backups.recorded_year import HOURS, record_year
from tests.support.backups.sample_repository import SampleRepository, small_history
from tests.support.services.s3_stand_in import S3StandIn

NIGHTS, OUTAGE = 94, (40, 41)


@pytest.mark.extended
def test_94_nights_with_one_outage_show_exactly_that_outage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], etcd: Etcd
) -> None:
    first = now = datetime(2026, 9, 1, 2, tzinfo=UTC)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(SystemClock, "now", lambda _: now)
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    shell = {
        "PATH": "",
        "BACKSTAY_HOST_ROOT": str(tmp_path),
        "BACKSTAY_STATE_DIR": str(tmp_path / "state"),
        **etcd.environment,
    }
    set_up = "config init --to near --schedule 02:00 --timezone UTC --keep-daily 7 --keep-weekly 4"
    assert run(set_up.split(), shell) == 0
    dated: set[Path] = set()
    for night in (night for night in range(NIGHTS) if night not in OUTAGE):
        now = first + timedelta(days=night)
        assert run(["run", "--once", "--quiet"], shell) == 0, night
        for path in set((tmp_path / "near").rglob("*")) - dated:  # the storage gets the same clock
            os.utime(path, (now.timestamp(),) * 2)
            dated.add(path)
    now += timedelta(hours=7)
    assert run(["run", "--once", "--quiet"], shell) == 0
    capsys.readouterr()
    assert run(["report", "--since", "90d", "--html", "report.html", "-o", "json"], shell) == 0
    (report,) = json.loads(capsys.readouterr().out)
    assert [(event["kind"], event["begin"][:10], event["end"][:10]) for event in report["events"]] == [
        ("gap", "2026-10-10", "2026-10-13")
    ]
    assert [objective["outcome"] for objective in report["objectives"]] == ["missed", "kept", "kept", "kept"]
    assert sum(entry["kind"] == "deletion" for entry in report["entries"]) > 70
    assert run(["status", "--html", "status.html"], shell) == 0
    assert "no backup for" not in (tmp_path / "status.html").read_text(), "the outage is older than the oldest backup"


@pytest.mark.extended
def test_a_year_of_hourly_backups_costs_a_new_host_at_most_100_requests(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    place, cluster = SampleRepository(spill=tmp_path), small_history()
    for _ in range(110):  # more than the command may fetch
        newest = place.back_up(cluster).manifest.time
    record_year(place, newest, hours_at_once=16)
    monkeypatch.setattr(SystemClock, "now", lambda _: place.now)
    shell = {
        "BACKSTAY_STATE_DIR": str(tmp_path / "state"),
        "AWS_ACCESS_KEY_ID": "key",
        "AWS_SECRET_ACCESS_KEY": "long-secret",
    }
    with S3StandIn() as bucket:
        bucket.objects = {f"pre/{blob.name}": b"".join(place.store.get(blob.name)) for blob in place.store.list()}
        assert run(["report", bucket.location(), "--since", "364d", "-o", "json"], shell) == 0
    (report,) = json.loads(capsys.readouterr().out)
    assert (report["events"], sum(entry["kind"] == "backup" for entry in report["entries"])) == ([], HOURS - 24)
    lowest_levels, further_pages = 2 * 3, 2 * HOURS // 1000  # if every backup were kept, and listed twice
    assert len(bucket.asked) + lowest_levels + further_pages <= 100
