"""After a repair, doctor gives up only on evidence. Otherwise a slow host would get a right repair undone."""

from dataclasses import replace
from datetime import timedelta
from itertools import chain, repeat
from types import SimpleNamespace
from typing import Any

import pytest

from backstay.doctor.facts import Facts
from backstay.doctor.repairs.etcd_start import has_start_failed, is_up
from backstay.doctor.repairs.executor import Executor
from backstay.doctor.repairs.steps import Repair
from backstay.errors.unknown import Unknown
from backstay.host import Process
from backstay.telemetry import SilentProgress
from tests.support.harness.running_clock import RunningClock
from tests.support.incidents.doctor_triggers import TRIGGERS, down
from tests.support.incidents.doctor_units import said
from tests.unit.doctor.healthy import NOW, api_server, facts, log_of

KUBELET = Process(7, "kubelet", ("kubelet",), 0)


def failed(seconds_after_the_repair: int, error: str) -> Facts:
    line = f'{NOW + timedelta(seconds=seconds_after_the_repair):%FT%TZ} stderr F {{"level":"fatal","msg":"{error}"}}'
    return replace(down(log=log_of("0.log", [line])), processes=(KUBELET,))


@pytest.mark.parametrize(
    ("after", "gives_up"),
    [
        pytest.param(replace(down(), processes=(KUBELET,)), False, id="not started yet"),
        pytest.param(failed(-9, "something new"), False, id="an old error"),
        pytest.param(failed(-9, "invalid value 8G for flag -quota-backend-bytes"), False, id="the old reason"),
        pytest.param(down(units=Unknown("the units", "no answer in time")), False, id="systemd is slow"),
        pytest.param(TRIGGERS["no-quorum"](), False, id="no leader yet"),
        pytest.param(failed(9, "something new"), True, id="a new error"),
        pytest.param(down(), True, id="no kubelet"),
        pytest.param(replace(TRIGGERS["disk-full"](), live=None), True, id="a second cause"),
    ],
)
def test_only_evidence_ends_the_wait(after: Facts, gives_up: bool) -> None:
    assert has_start_failed(after, said(after), NOW, has_served=True) is gives_up


@pytest.mark.parametrize(
    ("answers", "most_seconds"),
    [([200], 6), ([403, 500, 200], 25), ([None, 403, 403, 500, 403, 200], 45), ([401], 25), ([403], 25)],
    ids=str,
)
def test_the_wait_ends_with_the_lasting_answer_of_the_api_server(answers: list[int | None], most_seconds: int) -> None:
    seen = (facts(api_server=api_server(ready=status)) for status in chain(answers, repeat(answers[-1])))
    examinations = ((each, said(each)) for each in seen)
    machine: Any = SimpleNamespace(clock=RunningClock(), options=None)
    journal: Any = SimpleNamespace(served=True, repair=Repair("restart etcd", ()))
    last, _ = Executor(machine, lambda: next(examinations), SilentProgress())._wait_for_etcd(journal)
    assert last.api_server == api_server(ready=answers[-1])
    assert machine.clock.seconds <= most_seconds


def test_an_api_server_that_needs_a_repair_of_its_own_is_not_awaited() -> None:
    unready = facts(api_server=api_server(ready=500))
    assert not is_up(unready, said(unready))
    assert is_up(unready, replace(said(unready), repair=Repair("correct --etcd-servers", ())))
