"""The watch looks often enough to compare the members soon after a backup."""

import socket
from dataclasses import replace
from datetime import timedelta

import pytest

from backstay.backups.agent.problems import ProblemSet
from backstay.daemon.etcd_watch import check_interval, with_answer
from backstay.etcd.connection_options import ConnectionOptions
from backstay.jobs.backup.etcd_answer import EtcdAnswer, _ask_endpoint
from backstay.snapshot.hash_history import HashHistory

COMPACTION_SECONDS = 300


def seconds_until_compared(timer: int, first_compaction: int, last_look: int) -> int:
    """The backup is at second 0, and revisions are seconds. Each compaction has the revision of the one before it."""
    history = HashHistory()
    for now in range(timer, 3600, timer):
        interval = check_interval(has_open_problem=False, backup_age=timedelta(seconds=now))
        if timedelta(seconds=now - last_look) < interval:
            continue
        last_look = now
        compact_revision = now - (now - first_compaction) % COMPACTION_SECONDS - COMPACTION_SECONDS
        history = history.with_compaction(compact_revision)
        if history.compaction_before(compact_revision) is not None:
            return now
    raise AssertionError("the members were never compared")


@pytest.mark.parametrize("timer", [60, 120, 300])
def test_the_newest_write_of_a_backup_is_compared_within_twenty_minutes(timer: int) -> None:
    delays = [
        seconds_until_compared(timer, first_compaction, last_look)
        for first_compaction in range(10, COMPACTION_SECONDS + 1, 10)
        for last_look in range(0, -COMPACTION_SECONDS, -timer)
    ]
    assert max(delays) <= 20 * 60


def test_a_timeout_is_reported_as_a_timeout_and_not_as_a_member_that_is_down() -> None:
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        options = ConnectionOptions.of([f"http://127.0.0.1:{frozen.getsockname()[1]}"])
        options = replace(options, dial_timeout_seconds=0.05, command_timeout_seconds=0.05)
        slow = _ask_endpoint(options, options.endpoints[0])
    refused = _ask_endpoint(options, options.endpoints[0])
    evidence = [
        with_answer(ProblemSet(), EtcdAnswer([one]), (), is_outage_alerted=False).pending[0].evidence
        for one in (slow, refused)
    ]
    assert [text.partition(" (")[0] for text in evidence] == [
        "A request to etcd timed out",
        "All etcd members are unavailable",
    ]
