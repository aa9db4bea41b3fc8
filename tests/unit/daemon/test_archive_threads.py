"""When the problem of an archive causes an alert."""

from __future__ import annotations

from pathlib import Path
from unittest import mock

import pytest

from backstay import errors
from backstay.daemon.archive_threads import _Reports, _trouble_of
from backstay.telemetry import SilentReporter


@pytest.mark.parametrize(
    ("problem", "alerts_at"),
    [(errors.ENDPOINT_UNREACHABLE.error("down"), [120]), (errors.STORAGE_FULL.error("full"), [45, 120])],
)
def test_only_a_restart_of_etcd_is_waited_for(
    tmp_path: Path, problem: errors.BackstayError, alerts_at: list[int]
) -> None:
    reports = _Reports("eu", "near", tmp_path, SilentReporter(), mock.Mock(monotonic=lambda: 0))
    reports.status(mock.Mock(problem=problem, until=None, waiting_bytes=0, resent=0))
    assert [second for second in (5, 45, 120) if _trouble_of([reports], second, 1) is not None] == alerts_at
