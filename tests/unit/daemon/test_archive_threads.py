"""When the problem of an archive causes an alert, and how an archive follows a repository that has moved."""

from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from backstay import errors
from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.daemon.archive_threads import Archives, _problem_set_of, _Reports
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from backstay.telemetry import SilentReporter


@pytest.mark.parametrize(
    ("problem", "alerts_at"),
    [(errors.EndpointUnreachable("down"), [120]), (errors.StorageFull("full"), [45, 120])],
)
def test_only_a_restart_of_etcd_is_waited_for(
    tmp_path: Path, problem: errors.BackstayError, alerts_at: list[int]
) -> None:
    reports = _Reports("eu", "near", tmp_path, SilentReporter(), mock.Mock(monotonic=lambda: 0))
    reports.status(mock.Mock(problem=problem, until=None, waiting_bytes=0, resent=0))
    assert [second for second in (5, 45, 120) if _problem_set_of([reports], second, 1) is not None] == alerts_at


def test_the_archive_of_a_service_restarts_when_its_repository_moves(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = SystemClock()
    events: list[str] = []

    def follow(job: Any, is_stopped: Callable[[], bool], **_: object) -> None:
        events.append(f"start {job.opened}")
        wait_until(is_stopped, clock, timeout=60)
        events.append(f"stop {job.opened}")

    monkeypatch.setattr("backstay.daemon.archive_threads.keep_archive", follow)
    with Archives(SilentReporter(), clock) as archives:
        for location in ("/old", "/old", "/new"):
            copy = mock.Mock(location=location, opened=location, cluster="eu", __class__=RepositoryCopy)
            copy.name = "near"
            archives.keep("eu", [copy], mock.Mock(), tmp_path, mock.Mock())
            assert wait_until(lambda: f"start {location}" in events, clock, timeout=60)  # noqa: B023
    assert events == ["start /old", "stop /old", "start /new", "stop /new"]
