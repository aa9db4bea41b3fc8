"""The revision at a time, from the Leases in a real store."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from backstay.kube.objects import open_objects
from backstay.kube.objects.revision_times import moments_around, revision_at
from backstay.sources import open_direct
from backstay.text.values import Revision
from tests.support.backups.past_cluster import snapshot

pytestmark = pytest.mark.slow

BETWEEN_LEASES = timedelta(seconds=10)


def test_a_time_leads_to_the_revision_that_was_the_newest(tmp_path: Path) -> None:
    with open_objects(open_direct(str(snapshot(tmp_path / "shop.db")))) as objects:
        found = {}
        for seconds in range(0, 180, 15):
            time = datetime(2026, 11, 23, 0, 55, 30, tzinfo=UTC) + timedelta(seconds=seconds)
            found[time] = revision_at(objects, time)
        known = [each for each in found.values() if each is not None]
        assert known == sorted(known)
        assert len(set(known)) > 5
        moments = moments_around(objects, (Revision(each) for each in known))
        for time, revision in found.items():
            if revision is not None:
                assert moments[revision].after <= f"{time + BETWEEN_LEASES:%Y-%m-%dT%H:%M:%SZ}"
        assert revision_at(objects, datetime(2020, 1, 1, tzinfo=UTC)) is None
        assert revision_at(objects, datetime(2030, 1, 1, tzinfo=UTC)) == objects.revision
