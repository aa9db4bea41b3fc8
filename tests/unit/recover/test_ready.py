"""When recover calls an API server ready: at 200, and at a refusal of everybody only when that lasts."""

import socket
import ssl
from collections.abc import Iterable
from types import SimpleNamespace
from typing import Any

import pytest

from backstay.host import api_server_readiness
from backstay.host.api_server_readiness import CLOSED_SECONDS, LOOPBACK
from backstay.recover.host import control_plane
from backstay.telemetry import SilentProgress
from tests.support.harness.running_clock import RunningClock


def start(monkeypatch: pytest.MonkeyPatch, answers: Iterable[int | None]) -> tuple[Any, float]:
    """The result of the step, and the seconds it waited, while /readyz gives one answer after the other."""
    following, clock = iter(answers), RunningClock()
    last: list[int | None] = []

    def readiness(port: int, address: str, certificate: None) -> int | None:
        last[:] = [next(following, last[0] if last else None)]
        return last[0]

    monkeypatch.setattr(control_plane, "readiness", readiness)
    monkeypatch.setattr(control_plane, "start", lambda work, component: None)
    plan = SimpleNamespace(
        api_server_port=6443, unreadable=(), api_server_address="127.0.0.1", component=lambda name: name
    )
    deadlines = SimpleNamespace(api_server=60.0)
    work: Any = SimpleNamespace(plan=plan, clock=clock, progress=SilentProgress(), deadlines=deadlines)
    work.member = lambda component: SimpleNamespace(admin_certificate=lambda: None)
    return control_plane.start_api_server(work), clock.seconds


def test_a_refusal_while_it_starts_is_not_ready(monkeypatch: pytest.MonkeyPatch) -> None:
    result, seconds = start(monkeypatch, [None, 403, 403, 500, 403, 200])
    assert result["notes"] == []
    assert seconds < CLOSED_SECONDS


def test_a_refusal_that_lasts_is_all_that_can_be_seen(monkeypatch: pytest.MonkeyPatch) -> None:
    result, seconds = start(monkeypatch, [None, 401])
    assert "returned 401" in result["notes"][0]
    assert seconds >= CLOSED_SECONDS


def test_a_poll_does_not_load_the_certificates_of_the_system(monkeypatch: pytest.MonkeyPatch) -> None:
    loads: list[ssl.SSLContext] = []
    monkeypatch.setattr(ssl.SSLContext, "set_default_verify_paths", lambda context: loads.append(context))
    with socket.socket() as not_listening:
        not_listening.bind((LOOPBACK, 0))
        assert control_plane.readiness(not_listening.getsockname()[1]) is None
    assert loads == []


@pytest.mark.parametrize(
    ("answers", "expected", "waits"),
    [([403, 500], 500, False), ([403, 200], 200, False), ([401], 401, False), ([403], 403, True)],
)
def test_doctor_too_believes_a_403_only_if_it_lasts(
    monkeypatch: pytest.MonkeyPatch, answers: list[int], expected: int, waits: bool
) -> None:
    following, clock = iter(answers), RunningClock()
    monkeypatch.setattr(api_server_readiness, "readiness", lambda *_: next(following, answers[-1]))
    assert api_server_readiness.settled_readiness(6443, LOOPBACK, clock) == expected
    assert (clock.seconds >= CLOSED_SECONDS - 1) is waits
