"""A record that no repository takes is refused early, and the others are taken."""

from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.create import create
from backstay.errors import BackstayError
from backstay.repository import compression
from backstay.snapshot.opened import open_file
from backstay.telemetry import SilentProgress
from tests.support.backups.sample_repository import Cluster


def test_a_value_that_no_repository_takes_is_refused_before_the_store_is_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = Cluster()
    for number in range(200):
        cluster.put(b"/small/%d" % number, bytes(3000))
    cluster.put(b"/large", bytes(90_000))
    monkeypatch.setattr(compression, "LARGEST_CONTENT", 100_000)
    with open_file(cluster.file(tmp_path / "a.db")) as store:
        inspection, _ = create.examine(store, SilentProgress())
        assert inspection.records.record_count == 201
    cluster.put(b"/huge", bytes(110_000))
    monkeypatch.setattr(create, "inspect", lambda *_, **__: pytest.fail("the whole store was read"))
    with open_file(cluster.file(tmp_path / "b.db")) as store, pytest.raises(BackstayError, match="/huge") as raised:
        create.examine(store, SilentProgress())
    assert isinstance(raised.value, errors.RecordTooLarge)
