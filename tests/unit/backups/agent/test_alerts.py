"""Somebody is told when backups fail and when they work again: once each, by mail, by a web hook or by a program."""

import http.server
import json
import smtplib
import socket
import socketserver
import threading
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.backups.agent import alert_delivery
from backstay.backups.agent.alert_delivery import send
from backstay.backups.agent.alert_formats import Message, chat_body, hook_request
from backstay.backups.agent.alert_receivers import Receiver, Service, meant_receiver, read_receiver
from backstay.backups.agent.alerts import (
    BREAKS,
    CHECKS,
    REMIND_AFTER,
    STALLED_ARCHIVE,
    Alarm,
    LastAlert,
    Topic,
    due_message,
    read_alert,
)
from backstay.backups.agent.problems import Problem, ProblemSet
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.history.holds import suspicion_finding
from backstay.testing import Etcd
from tests.support.backups.timer_hosts import timer_hosts
from tests.support.services.alert_servers import web_hook

NOW = datetime(2026, 12, 24, 18, 30, tzinfo=UTC)
FAILS = ProblemSet.of([Problem(copy="far", code="storage-unreachable", evidence="it is down")])
MESSAGE = Message("shop", "failing", "Backups of shop fail", "far: it is down\n")


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("ops@example.org", Receiver(mail="ops@example.org")),
        (" mailto:ops@example.org?smtp=mail:587 ", Receiver(mail="ops@example.org", server="mail:587")),
        ("ops@example.org, boss@example.org", Receiver(mail="ops@example.org, boss@example.org")),
        ("o@example.org?from=etcd+a@example.org", Receiver(mail="o@example.org", sender="etcd+a@example.org")),
        ("ntfy+https://push.example.org/t", Receiver(hook="https://push.example.org/t", service=Service.NTFY)),
        ("https://hooks.example.org/a?b=c", Receiver(hook="https://hooks.example.org/a?b=c")),
        ("/usr/bin/page 'on call'", Receiver(command=("/usr/bin/page", "on call"))),
    ],
)
def test_the_setting_selects_the_alert_receiver(text: str, meant: Receiver) -> None:
    assert read_receiver(text) == meant


@pytest.mark.parametrize("text", ["ops", "page-somebody", "https://", "https://u:p@h/", "a@b?x=1", "/bin/x 'a"])
def test_an_invalid_alert_receiver_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"webhook URL|must be an email address|smtp|quotation"):
        read_receiver(text)


@pytest.mark.parametrize(
    "text",
    [
        "https://kuma.example/api/push/Qx?status=up&msg=OK&ping=",
        "https://cronitor.link/p/a/b",
    ],
)
def test_an_address_that_expects_good_news_is_refused(text: str) -> None:
    """A service such as Uptime Kuma takes every request as a sign of success."""
    with pytest.raises(ValueError, match="after each successful backup"):
        read_receiver(text)
    assert "whenever `backstay status` exits with status 0" in meant_receiver(text)


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        ("smtp://u:p@mail:587", "?smtp="),
        ("ops@example.org?smtp=smtp://mail:587", "?smtp="),
        ("slack://T0/B1/X", "the https:// webhook URL"),
        ("hooks.slack.com/services/T0/B1", "prefix the address with https://"),
        ("curl https://hooks.example.org", "the absolute path"),
        ("~/bin/page", "the absolute path"),
        ("${SLACK_URL}", "BACKSTAY_ALERT"),
        ("Ops <ops@example.org>", '"ops@example.org"'),
    ],
)
def test_a_refused_receiver_gets_a_suggestion(text: str, hint: str) -> None:
    with pytest.raises(ValueError, match=r"must be an email address|smtp"):
        read_receiver(text)
    assert hint in meant_receiver(text)


@pytest.mark.parametrize(
    ("trouble", "told", "state"),
    [
        (ProblemSet(), LastAlert(), None),
        (FAILS, LastAlert(), "failing"),
        (FAILS, LastAlert(FAILS.codes, NOW - timedelta(hours=1)), None),
        (FAILS, LastAlert(FAILS.codes, NOW - REMIND_AFTER), "failing"),
        (FAILS, LastAlert(("near storage-full",), NOW), "failing"),
        (FAILS, LastAlert(FAILS.codes, NOW + timedelta(days=300)), "failing"),
        (ProblemSet(), LastAlert(FAILS.codes, NOW), "ok"),
    ],
)
def test_a_message_is_due_when_something_changes_and_once_a_day(
    trouble: ProblemSet, told: LastAlert, state: str | None
) -> None:
    message = due_message("shop", trouble, told, NOW)
    assert (message.state if message is not None else None) == state


class Hook(http.server.BaseHTTPRequestHandler):
    """Keeps what it gets; answers 500 below /broken."""

    got: list[Any]
    agent: str

    def do_POST(self) -> None:
        self.got.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        Hook.agent = self.headers["User-Agent"]
        self.send_response(500 if self.path == "/broken" else 200)
        self.end_headers()

    def log_message(self, format: str, *args: object) -> None:
        """Says nothing."""


class Mailbox(socketserver.StreamRequestHandler):
    """As much of SMTP as a client needs to deliver one mail."""

    got: list[str]

    def handle(self) -> None:
        self.wfile.write(b"220 test\r\n")
        for line in self.rfile:
            if line.upper().startswith(b"RCPT") and b"unknown@" in line:
                self.wfile.write(b"550 no such user\r\n")
                continue
            if line.upper().startswith(b"DATA"):
                self.wfile.write(b"354 go on\r\n")
                self.got.append(b"".join(iter(self.rfile.readline, b".\r\n")).decode())
            self.wfile.write(b"221 bye\r\n" if line.upper().startswith(b"QUIT") else b"250 ok\r\n")


@pytest.fixture
def hook() -> Iterator[str]:
    Hook.got = []
    with http.server.HTTPServer(("127.0.0.1", 0), Hook) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture
def mail_server() -> Iterator[str]:
    Mailbox.got = []
    with socketserver.TCPServer(("127.0.0.1", 0), Mailbox) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"127.0.0.1:{server.server_address[1]}"
        server.shutdown()


def test_a_web_hook_gets_text_that_chats_show(hook: str) -> None:
    send(read_receiver(f"{hook}/chat"), MESSAGE, {})
    (said,) = Hook.got
    assert said["text"] == said["content"] == "Backups of shop fail\nfar: it is down\n"
    assert (said["cluster"], said["state"]) == ("shop", "failing")
    assert Hook.agent.startswith("backstay/")
    with pytest.raises(BackstayError, match="500") as raised:
        send(read_receiver(f"{hook}/broken"), MESSAGE, {})
    assert isinstance(raised.value, errors.AlertUnsent)
    assert "/broken" not in str(raised.value)


@pytest.mark.slow
@pytest.mark.parametrize("addresses", ["ops@example.org, unknown@example.org", "unknown@example.org,ops@example.org"])
def test_a_rejected_address_is_reported_and_retried_alone(
    addresses: str, mail_server: str, etcd: Etcd, tmp_path: Path
) -> None:
    with timer_hosts(tmp_path / "hosts") as hosts:
        hosts.hook = f"{addresses}?smtp={mail_server}"
        hosts.set_up(["--endpoints", etcd.environment["ETCDCTL_ENDPOINTS"]])
        tested = hosts.type("config", "check", "--test-alert")
        assert tested.status == 3
        assert "sent to ops@example.org\n" in tested.err
        assert "rejected the address: 550 no such user" in tested.err
        assert "was not delivered to unknown@example.org:" in hosts.type("status").out

        Mailbox.got.clear()
        hosts.config.write_text(hosts.config.read_text() + "a mistake")
        retries = [hosts.type("run", "--once").err.count("rejected the address") for _ in range(2)]
        assert (retries, len(Mailbox.got)) == ([1, 1], 1)


def test_a_mail_goes_through_the_server_that_is_named(mail_server: str) -> None:
    send(read_receiver(f"ops@example.org?smtp={mail_server}"), MESSAGE, {})
    (mail,) = Mailbox.got
    assert "To: ops@example.org" in mail
    assert "Subject: Backups of shop fail" in mail
    assert "far: it is down" in mail


def test_each_chat_gets_the_json_that_it_shows() -> None:
    assert chat_body("chat.googleapis.com", MESSAGE) == {"text": "Backups of shop fail\nfar: it is down\n"}
    for host in ("prod-12.westeurope.logic.azure.com", "default0a.1.environment.api.powerplatform.com"):
        (card,) = json.loads(json.dumps(chat_body(host, MESSAGE)))["attachments"]
        assert card["contentType"] == "application/vnd.microsoft.card.adaptive"
        assert [each["text"] for each in card["content"]["body"]] == ["Backups of shop fail", "far: it is down"]


def test_port_465_begins_with_tls(monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[object] = []

    def refuse(host: str, port: int, **_: object) -> None:
        asked.append((host, port))
        raise OSError("stopped by the test")

    monkeypatch.setattr(smtplib, "SMTP_SSL", refuse)
    with pytest.raises(BackstayError, match="stopped by the test"):
        send(read_receiver("ops@example.org?smtp=mail.invalid:465"), MESSAGE, {})
    assert asked == [("mail.invalid", 465)]


def program(path: Path, text: str) -> Path:
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return path


def test_without_a_server_sendmail_of_this_host_takes_the_mail(tmp_path: Path) -> None:
    program(tmp_path / "sendmail", f'cat >"{tmp_path}/mail"')
    send(read_receiver("ops@example.org"), MESSAGE, {"PATH": f"{tmp_path}:/usr/bin:/bin"})
    assert "To: ops@example.org" in (tmp_path / "mail").read_text()


def test_a_program_gets_the_text_and_its_failure_is_reported(tmp_path: Path) -> None:
    page = program(
        tmp_path / "page",
        f'echo "$1 $BACKSTAY_CLUSTER $BACKSTAY_ALERT_STATE" >"{tmp_path}/got"; cat >>"{tmp_path}/got"',
    )
    send(read_receiver(f"{page} --urgent"), MESSAGE, {"PATH": "/usr/bin:/bin", "SECRET": "x"})
    assert (tmp_path / "got").read_text() == "--urgent shop failing\nfar: it is down\n"
    for text in (str(program(tmp_path / "fails", "echo no line >&2; exit 1")), str(tmp_path / "absent")):
        with pytest.raises(BackstayError, match=r"no line|No such file"):
            send(read_receiver(text), MESSAGE, {})


def test_sent_alerts_are_remembered_and_failed_alerts_are_retried(tmp_path: Path) -> None:
    page = program(tmp_path / "page", f'cat >>"{tmp_path}/got"; test ! -e "{tmp_path}/down"')
    alarm = Alarm(read_receiver(str(page)), tmp_path / "state" / "alert", "shop", LocalDisk())
    (tmp_path / "down").touch()
    with pytest.raises(BackstayError):
        alarm.send(FAILS, NOW, {"PATH": "/usr/bin:/bin"})
    (tmp_path / "down").unlink()
    for trouble in (FAILS, FAILS, None, ProblemSet(), ProblemSet()):
        alarm.send(trouble, NOW, {"PATH": "/usr/bin:/bin"})
    said = (tmp_path / "got").read_text()
    assert (said.count("far: it is down"), said.count("in the last run succeeded and were verified")) == (2, 1)


class Pager:
    """A program that receives alerts, and the alarms of one cluster."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._receiver = read_receiver(
            str(program(directory / "page", f'echo $BACKSTAY_ALERT_STATE >>"{directory}/got"'))
        )

    def tell(self, trouble: ProblemSet | None, minutes: float = 0, topic: Topic = CHECKS) -> list[str]:
        """The states of the messages that this news causes."""
        got = self._directory / "got"
        got.write_text("")
        alarm = Alarm(self._receiver, self._directory / "alert-x", "shop", LocalDisk(), topic)
        alarm.send(trouble, NOW + timedelta(minutes=minutes), {"PATH": "/usr/bin:/bin"})
        return got.read_text().split()


def test_a_trouble_of_a_copy_lasts_until_that_copy_was_checked_again(tmp_path: Path) -> None:
    pager = Pager(tmp_path)
    assert pager.tell(FAILS) == ["failing"]
    assert pager.tell(ProblemSet(unchecked=("far",)), 60) == pager.tell(None, 120) == []
    assert pager.tell(None, 24 * 60) == ["failing"]
    assert pager.tell(ProblemSet(unchecked=("near",)), 25 * 60) == ["ok"]


def test_a_trouble_that_an_earlier_release_has_told_is_not_told_twice_and_ends(tmp_path: Path) -> None:
    pager = Pager(tmp_path)
    (tmp_path / "alert-x").write_text(json.dumps({"codes": FAILS.codes, "time": NOW.isoformat()}))
    assert [pager.tell(None, 1), pager.tell(FAILS, 2), pager.tell(ProblemSet(), 3)] == [[], [], ["ok"]]


def test_a_problem_whose_details_are_in_a_second_list_is_read_whole(tmp_path: Path) -> None:
    stored = {
        "codes": ["history-break noon"],
        "problems": [{"code": "history-break", "evidence": "keys are gone", "remedy": "look", "copy": "near"}],
        "details": [{"remedy": ["look"], "suspected": "near@1", "event": "noon"}],
    }
    (tmp_path / "alert").write_text(json.dumps(stored))
    (problem,) = read_alert(tmp_path / "alert").present.problems
    assert (problem.key, problem.suspected, problem.remedy) == ("history-break noon", "near@1", "look")


def test_an_archive_that_is_starting_causes_no_alert(tmp_path: Path) -> None:
    pager = Pager(tmp_path)
    news = ((FAILS, 0), (None, 11), (ProblemSet(), 12), (FAILS, 30), (FAILS, 40), (ProblemSet(), 50))
    assert [pager.tell(*each, STALLED_ARCHIVE) for each in news] == [[], [], [], [], ["failing"], ["ok"]]


@pytest.mark.parametrize(
    "address",
    [
        "https://hc-ping.com/5f1c",
        "https://checks.example.org/ping/d1665499-e827-441f-bf13-8f15e8f4c0b9",
        "https://checks.example.org/ping/fqOOd6-F4MMNuCEnzTU01w/etcd",
    ],
)
def test_healthchecks_gets_a_success_only_if_no_trouble_is_left(address: str) -> None:
    receiver = read_receiver(f"{address}?create=1")
    ends = {("failing", True): "/fail", ("test", True): "/log", ("ok", False): "/log", ("ok", True): ""}
    for (state, is_last), end in ends.items():
        request = hook_request(receiver.service, receiver.hook, Message("shop", state, "s", "t", is_last=is_last), NOW)
        assert request.address == f"{address}{end}?create=1"


def test_ntfy_gets_plain_text_with_a_title_and_slack_gets_no_markup() -> None:
    receiver, long = (
        read_receiver("https://ntfy.sh/topic"),
        Message("shop", "failing", "It fails", "<a> & " + "é" * 3000),
    )
    request = hook_request(receiver.service, receiver.hook, long, NOW)
    assert (request.headers["Title"], request.headers["Priority"]) == ("It fails", "high")
    assert request.body.decode().startswith("<a> & é")
    assert len(request.body) <= 4096
    assert str(chat_body("hooks.slack.com", long)["text"]).startswith("It fails\n&lt;a&gt; &amp; é")


def test_a_slow_receiver_is_given_up_and_its_token_is_not_shown(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(alert_delivery, "WAIT_SECONDS", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        slow = program(tmp_path / "slow", "exec sleep 60")
        for text in (f"http://127.0.0.1:{port}/TOKEN", f"{slow} --token TOKEN"):
            with pytest.raises(errors.AlertUnsent, match=r"timed out after 0\.1 seconds") as raised:
                send(read_receiver(text), MESSAGE, {"PATH": "/usr/bin:/bin"})
            assert "TOKEN" not in f"{raised.value} {raised.value.__cause__}"


def test_a_suspicion_is_told_once_and_the_next_one_again(tmp_path: Path) -> None:
    def suspicions(*backups: str) -> ProblemSet:
        findings = (suspicion_finding("near", "many keys are gone", backup, "remove the hold") for backup in backups)
        return ProblemSet.of(Problem.of_finding(finding, "near") for finding in findings)

    alerts: list[object] = []
    with web_hook(alerts) as hook:
        alarm = Alarm(read_receiver(hook), tmp_path / "alert-breaks", "prod", LocalDisk(), BREAKS)
        days = (suspicions("near@a-1"), suspicions("near@a-1"), None, suspicions("near@a-1", "near@a-9"))
        begin = datetime(2030, 1, 1, tzinfo=UTC)
        told = [alarm.send(trouble, begin + timedelta(days=2 * day), {}) for day, trouble in enumerate(days)]
    assert told == [True, False, False, True]
    assert "data loss" not in str(alerts).lower()
