"""Alerts arrive at a real mail server and at a real Alertmanager."""

import os
import tempfile
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.agent.alert_delivery import send
from backstay.backups.agent.alert_formats import Message
from backstay.backups.agent.alert_receivers import read_receiver
from backstay.backups.agent.alerts import BACKUPS, CHECKS, REMIND_AFTER, Alarm
from backstay.backups.agent.problems import Problem, ProblemSet
from backstay.durable import LocalDisk
from backstay.runtime.clock import SystemClock
from tests.support.harness import peers
from tests.support.services.alert_servers import SENDER, Alertmanager, Postfix

FAILS = ProblemSet.of([Problem(copy="far", code="storage-unreachable", evidence="it is down")])


def test_postfix_takes_a_complete_mail_from_the_sender_that_it_knows_and_a_refusal_is_reported() -> None:
    if os.geteuid():
        pytest.skip(f"{peers.NOT_FOUND}postfix: only root can start it")
    message = Message("shop", "failing", "Backups of shop fail", "far: it is down\n.\nGröße\n")
    with tempfile.TemporaryDirectory() as name:
        Path(name).chmod(0o755)  # its programs run as another user
        with Postfix(peers.tool("postfix"), Path(name)) as postfix:
            address = f"ops@example.org, boss@example.org?smtp=127.0.0.1:{postfix.port}"
            with pytest.raises(errors.AlertUnsent, match="Sender address rejected"):
                send(read_receiver(address), message, {})
            send(read_receiver(f"{address}&from={SENDER}"), message, {})
            (mail,) = postfix.mails()
    assert (mail["From"], mail["To"], mail["Subject"]) == (SENDER, "ops@example.org, boss@example.org", message.subject)
    assert parsedate_to_datetime(mail["Date"]).tzinfo is not None
    assert mail["Message-ID"].strip().endswith("@example.org>")
    assert mail.get_payload(decode=True) == message.text.encode()


def test_alertmanager_fires_each_trouble_until_it_ends(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    now = datetime.now(UTC)
    with Alertmanager(peers.tool("alertmanager"), tmp_path) as server:
        backups, checks = (
            Alarm(read_receiver(server.address), tmp_path / f"alert-{topic.name}", "shop", LocalDisk(), topic)
            for topic in (BACKUPS, CHECKS)
        )
        backups.send(FAILS, now, {})
        checks.send(FAILS, now, {})
        backups.send(None, now + REMIND_AFTER, {})
        firing = server.firing()
        assert sorted(alert["labels"]["alertname"] for alert in firing) == [BACKUPS.name, CHECKS.name]
        assert all("far: it is down" in alert["annotations"]["description"] for alert in firing)
        assert all(
            datetime.fromisoformat(alert["endsAt"]) > now + REMIND_AFTER + timedelta(hours=1) for alert in firing
        )
        backups.send(ProblemSet(), now + REMIND_AFTER, {})
        assert [alert["labels"]["alertname"] for alert in server.firing()] == [CHECKS.name]
    with server:  # it forgets its alerts when it restarts
        checks = Alarm(read_receiver(server.address), tmp_path / f"alert-{CHECKS.name}", "shop", LocalDisk(), CHECKS)
        checks.send(None, now + timedelta(minutes=1), {})
        assert [alert["labels"]["alertname"] for alert in server.firing()] == [CHECKS.name]
        monkeypatch.setattr(SystemClock, "now", lambda _: datetime.now(UTC) + timedelta(minutes=1))
        checks.send(ProblemSet(), now + timedelta(minutes=2), {})
        assert not server.firing(), "although the clock of this host is ahead"
