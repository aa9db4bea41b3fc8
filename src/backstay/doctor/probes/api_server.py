"""Check whether this host's API server is ready, both directly and at the address that kubectl uses."""

from dataclasses import replace

from backstay.doctor.facts import ApiServerFacts, Facts
from backstay.doctor.probes.deadline import Probes
from backstay.doctor.probes.log_files import api_server_log
from backstay.errors.unknown import Maybe, Unknown
from backstay.host import Host, UnitState
from backstay.host.api_server_readiness import (
    ANSWER_SECONDS,
    BUSY_SECONDS,
    CLOSED,
    DEFAULT_PORT,
    address_of,
    failed_checks,
    failed_checks_in,
    is_working,
    settled_readiness,
)
from backstay.host.control_plane import API_SERVER, KUBELET
from backstay.host.logs import Log
from backstay.host.probe import Probe
from backstay.kube.api_server.client import Answer
from backstay.recover.host.admin_kubeconfig import KubectlResult, readiness_with_credentials, try_kubectl, with_rights
from backstay.runtime.clock import Clock


def ask(facts: Facts, clock: Clock, seconds: float) -> int | None:
    """Request /readyz without credentials and return the HTTP status, or None if there is no response within `seconds`."""
    address = _address(facts)
    return settled_readiness(*address, clock, seconds) if address is not None else None


def with_answers(
    facts: Facts, ready: Probe[int | None], probes: Probes, host: Host, clock: Clock
) -> ApiServerFacts | None:
    """Return the API server facts, extended with the results of the `ready` probe and of a kubectl request. If the API
    server is not ready, the reasons are added too.
    """
    if (server := facts.api_server) is None:
        return None
    status = ready.result()
    server = replace(server, ready=None if isinstance(status, Unknown) else status)
    if server.ready in CLOSED and (address := _address(facts)) is not None:
        answer = probes.start(
            "the API server", lambda: readiness_with_credentials(host, *address, BUSY_SECONDS)
        ).result()
        if isinstance(answer, Answer):
            server = replace(server, ready=answer.status, failed_checks=failed_checks_in(answer.text))
    is_up = is_working(server.ready)
    kubectl = probes.start("kubectl", lambda: _try_kubectl(host, clock, is_up=is_up))
    if not is_working(server.ready):
        server = _with_reasons(server, facts, probes, host)
    result = kubectl.result()
    if isinstance(result, Unknown):
        result = KubectlResult("the server that kubectl uses", result.why)
    return replace(server, kubectl=result)


def _try_kubectl(host: Host, clock: Clock, *, is_up: bool) -> KubectlResult | None:
    """Send the request that kubectl would send, to see whether it works. An API server rejects all users while it is
    starting, so authorisation errors count only once it is up.
    """
    result = try_kubectl(host, clock, seconds=BUSY_SECONDS if is_up else ANSWER_SECONDS)
    if result is None:
        return None
    return with_rights(result, host, ANSWER_SECONDS) if is_up else result._replace(denial="")


def _with_reasons(server: ApiServerFacts, facts: Facts, probes: Probes, host: Host) -> ApiServerFacts:
    reading = probes.start("the API server log", lambda: api_server_log(host, server.unit), calls_program=True)
    starter = probes.start("the API server unit", lambda: _starter_of(server, host), calls_program=True)
    address = _address(facts)
    checks = server.failed_checks
    if not checks and address is not None and server.ready is not None:
        checks = failed_checks(*address)
    log = reading.result()
    state = starter.result()
    return replace(
        server,
        failed_checks=checks,
        log=log if isinstance(log, Log) else None,
        starter=state if isinstance(state, UnitState) else None,
    )


def _starter_of(server: ApiServerFacts, host: Host) -> Maybe[UnitState] | None:
    return None if server.is_running or host.units is None else host.units.state(server.unit or KUBELET)


def _address(facts: Facts) -> tuple[int, str] | None:
    """Return the API server's port and address, or None if it is not running."""
    if facts.api_server is None or not (processes := facts.processes_of(API_SERVER)):
        return None
    port = int(processes[0].flag("secure-port") or DEFAULT_PORT)
    return port, address_of({"bind-address": processes[0].flag("bind-address") or ""})
