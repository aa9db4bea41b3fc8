"""The fact sheet rows for kubectl and the API server."""

from http import HTTPStatus

from backstay.doctor.facts import ApiServerFacts, Facts
from backstay.doctor.sheet.cells import Cell, CellDraft, Row, quoted, seconds_text
from backstay.doctor.sheet.process import start_text
from backstay.host import UnitState
from backstay.host.api_server_readiness import CLOSED, describe_answer
from backstay.host.control_plane import API_SERVER, KUBELET
from backstay.host.discovery import Installation
from backstay.recover.host.admin_kubeconfig import KubectlResult
from backstay.text.plural import counted


def api_server_cells(facts: Facts, own: str) -> list[Cell]:
    """Return the cells for kubectl and the API server in `doctor`'s table of observations. The list is empty if
    `doctor` did not examine a host.
    """
    server = facts.api_server
    if server is not None:
        return _kubectl(server.kubectl).cells(Row.KUBECTL, own) + _state(server, facts).cells(Row.API_SERVER, own)
    draft = CellDraft()
    if facts.moved_api_manifest is not None:
        draft.mark(f"not in the kubelet's manifests; found at {facts.moved_api_manifest}")
    elif facts.has_own_etcd and facts.server is None:
        draft.add("not found")
    return draft.cells(Row.API_SERVER, own)


def _kubectl(result: KubectlResult | None) -> CellDraft:
    draft = CellDraft()
    if result is None:
        return draft
    if result.why or result.denial:
        draft.mark(f"{result.address}: {result.why or quoted(result.denial)}")
    else:
        draft.add(f"responds in {seconds_text(result.seconds)}")
    return draft


def _state(server: ApiServerFacts, facts: Facts) -> CellDraft:
    draft = CellDraft()
    if not server.is_running:
        draft.mark("not running")
    elif server.ready is None:
        draft.mark("/readyz not responding")
    elif server.ready in CLOSED:
        draft.mark(f"rejects doctor with HTTP status {server.ready}")
    elif server.ready >= HTTPStatus.INTERNAL_SERVER_ERROR:
        draft.mark(describe_answer(server.ready, server.failed_checks))
    else:
        draft.add("ready")
    if server.starter not in (None, UnitState.ACTIVE):
        assert server.starter is not None
        draft.mark(f"{server.unit or KUBELET} is {server.starter.value}")
    if server.trusts_etcd is False:
        draft.mark("etcd certificate not signed by --etcd-cafile")
    if server.log is not None:
        draft.mark(quoted(server.log.last_complaint) if server.is_running else server.log.how_ended(quoted))
        draft.add(counted(server.log.restarts, "restart") if server.log.restarts else "")
    if server.ready != HTTPStatus.OK and isinstance(server.settings, Installation):
        draft.add(f"--etcd-servers={', '.join(server.settings.client_urls)}")
    for process in facts.processes_of(API_SERVER)[:1]:
        draft.add(start_text(process.started_seconds_ago))
    return draft
