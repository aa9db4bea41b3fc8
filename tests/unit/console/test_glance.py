"""The sign for etcd on the first page."""

from datetime import UTC, datetime
from unittest.mock import Mock

from backstay.backups.agent.etcd_health import EtcdHealth
from backstay.backups.agent.problems import Problem
from backstay.console.glance import Tone, etcd_verdict

NOW = datetime(2027, 1, 1, tzinfo=UTC)


def test_a_problem_that_run_has_seen_is_shown_with_its_remedy() -> None:
    problem = Problem(code="disk-low", evidence="the disk is full in 2 days", remedy="make room")
    found = etcd_verdict(None, Mock(now=NOW, etcd=EtcdHealth(checked=NOW, problems=(problem,))))
    assert (found.tone, found.details) == (Tone.WARNING, ["the disk is full in 2 days: make room"])


def test_an_etcd_that_was_not_asked_is_never_good() -> None:
    assert etcd_verdict(None, Mock(now=NOW, etcd=EtcdHealth(checked=NOW, problems=()))).tone is Tone.UNKNOWN
