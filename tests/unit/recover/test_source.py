"""A recovery restores the snapshot that its plan was made of, or none."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from backstay import errors
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.recover.bootstrap import new_data
from backstay.recover.sources.candidate import LocalSource, MemberFiles
from backstay.snapshot import restore as restoring
from backstay.snapshot.restore import Target
from backstay.telemetry import SilentProgress
from tests.support.faults.changed_files import replace, snapshot_of


def test_a_snapshot_that_was_replaced_since_the_plan_was_made_is_not_restored(tmp_path: Path) -> None:
    snapshot, target = tmp_path / "backup.db", tmp_path / "new"
    snapshot.write_bytes(snapshot_of(b"o", keys=5))
    with restoring.open_source(snapshot, skip_hash_check=False) as store:
        examined = restoring.examine(store, skip_hash_check=False, progress=SilentProgress())
    plan = SimpleNamespace(
        snapshot=snapshot, local=LocalSource(snapshot), rolled_with=None, own=MemberFiles.of(tmp_path / "old"),
        skip_hash_check=False, revision_before=examined.revision,
        data_target=target, log_target=None, targets=(Target("default", target),), fenced=(), is_built=False,
        initial_cluster="default=http://127.0.0.1:2380", cluster_token="token",
    )  # fmt: skip
    work = SimpleNamespace(
        plan=plan, disk=LocalDisk(), progress=SilentProgress(), source=examined, built=None, unpacking=None
    )
    replace(snapshot, snapshot_of(b"n", keys=6))
    with pytest.raises(BackstayError, match="has changed since it was inspected") as raised:
        new_data.restore(cast(Any, work))
    assert isinstance(raised.value, errors.SourceChanged)
    assert not target.exists()
