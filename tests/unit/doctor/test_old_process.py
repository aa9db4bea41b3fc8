"""A hung etcd keeps its port, so every later start fails. doctor took it for an etcd that starts, and advised to wait."""

from dataclasses import replace
from datetime import timedelta

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from backstay import errors
from backstay.doctor import checks
from backstay.doctor.diagnosis import diagnose_with
from backstay.doctor.facts import Facts
from backstay.doctor.live_facts import LiveFacts
from backstay.errors import BackstayError
from backstay.etcd.connection_options import Endpoint
from backstay.etcd.health import EndpointHealth
from backstay.host import Listener
from backstay.host.discovery import InstallationKind
from backstay.host.logs import Log
from tests.support.incidents.doctor_triggers import codes
from tests.unit.doctor.healthy import ETCD, INSTALLATION, LIVE, NOW, facts

PORTS = st.sampled_from([2379, 2380, 2381])


def failed_start(*, port: int = 2380, process_age: int | None = 900, failure_age: int = 5) -> Facts:
    line = f"listen tcp 10.0.0.1:{port}: bind: address already in use"
    return facts(
        live=None,
        processes=(replace(ETCD, started_seconds_ago=process_age),),
        listeners=(Listener("10.0.0.1", port, ETCD.pid),),
        log=Log("etcd.log", (line,), (NOW - timedelta(seconds=failure_age),)),
    )


@pytest.mark.slow
@pytest.mark.parametrize("kind", [InstallationKind.STATIC_POD, InstallationKind.SYSTEMD, InstallationKind.CONTAINER])
@given(port=PORTS, failure_age=st.integers(0, 600), uptime=st.integers(61, 10**7))
def test_a_process_that_blocks_later_starts_is_named(
    kind: InstallationKind, port: int, failure_age: int, uptime: int
) -> None:
    host = failed_start(port=port, process_age=failure_age + uptime, failure_age=failure_age)
    host = replace(host, installation=replace(INSTALLATION, kind=kind))
    found = diagnose_with(checks.ALL, host)
    assert (found.cause, found.repair) == ("port-taken", None)
    assert f"process (PID {ETCD.pid})" in found.sentence
    assert f":{port}" in str(found.next_command)
    assert str(ETCD.pid) not in found.decision, "with --hosts, this PID may be another program on the next host"


@given(port=PORTS, process_age=st.integers(0, 10**7), pause=st.integers(0, 600))
@example(port=2380, process_age=30, pause=-1)
def test_a_process_is_not_blamed_for_its_own_or_an_earlier_failure(port: int, process_age: int, pause: int) -> None:
    assert "port-taken" not in codes(failed_start(port=port, process_age=process_age, failure_age=process_age + pause))


def test_a_process_is_not_blamed_without_proof() -> None:
    assert "port-taken" not in codes(failed_start(process_age=None))
    assert "port-taken" not in codes(replace(failed_start(), listeners=(Listener("10.0.0.1", 2379, ETCD.pid),)))
    assert "port-taken" not in codes(replace(failed_start(), live=LIVE))


def asked_in_vain(problem: BackstayError) -> Facts:
    health = EndpointHealth(Endpoint.parse(INSTALLATION.endpoint), problem=problem)
    return replace(failed_start(), live=LiveFacts((health,)))


def test_only_silence_proves_that_a_process_hangs() -> None:
    assert "port-taken" in codes(asked_in_vain(errors.DeadlineExceeded("no answer")))
    for refusal in (errors.EndpointTls.kind, errors.AuthenticationFailed.kind, errors.CredentialsUnreadable.kind):
        assert "port-taken" not in codes(asked_in_vain(errors.error_class(refusal.code)("refused")))
