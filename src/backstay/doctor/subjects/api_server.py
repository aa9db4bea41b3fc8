"""The API server of this host: whether it is ready, looks for etcd at the right address, and trusts etcd's certificate."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from http import HTTPStatus

from backstay.doctor import service
from backstay.doctor.facts import Facts
from backstay.doctor.repairs.settings import Draft
from backstay.doctor.repairs.steps import Repair, RestartPod, RestartUnit
from backstay.doctor.rule import Advice, Decision, check, rule
from backstay.doctor.subjects.installation import CHECK_NOT_RUN
from backstay.errors.findings import Finding, Severity, declare
from backstay.errors.suggest import READ_ONLY, advice, suggest
from backstay.errors.unknown import Unknown
from backstay.host.api_server_readiness import is_working
from backstay.host.control_plane import API_SERVER
from backstay.host.discovery import HostFiles, Installation, static_pod, systemd
from backstay.host.discovery.urls import host_of, port_of
from backstay.host.service_commands import show_log
from backstay.https.loopback import is_loopback
from backstay.recover.host.admin_kubeconfig import ADMIN_CONF

API_SERVER_NOT_READY = declare(
    "api-server-not-ready",
    Severity.ERROR,
    "The API server of this host does not run, does not answer, or reports that it is not ready.",
    "first repair what doctor reports about etcd, because the API server needs etcd; if the API server is still not "
    "ready, read its log",
)
WRONG_ADDRESS = declare(
    "api-server-etcd-address",
    Severity.ERROR,
    "The API server cannot reach etcd, because its flag --etcd-servers names an address at which etcd does not serve "
    "clients.",
    "write etcd's client URL, such as https://127.0.0.1:2379, into --etcd-servers in the API server's manifest; by default, "
    "port 2380 is only for connections between etcd's members",
)
WRONG_AUTHORITY = declare(
    "api-server-etcd-authority",
    Severity.ERROR,
    "The API server refuses etcd's certificate, because the CA in its flag --etcd-cafile has not signed this certificate.",
    "write the path of etcd's CA into --etcd-cafile in the API server's manifest or unit",
)
_REPAIR_THE_WAY = (
    "repair what serves that address, such as haproxy, kube-vip, a load balancer or a name in the DNS; "
    "if a certificate is refused, renew it. Do not restore a backup"
)


@check("api-server", "whether the API server is ready")
def readiness(facts: Facts) -> Iterator[Finding]:
    """Check whether the API server runs and answers."""
    if (server := facts.api_server) is None:
        return
    if isinstance(server.settings, Unknown):
        remedy = advice("correct this manifest of the API server; if only root can read it, run `sudo backstay doctor`")
        yield CHECK_NOT_RUN.at("API server", server.settings.why, remedy=remedy)
    elif not server.is_running:
        yield API_SERVER_NOT_READY.at(
            "API server", f"the {'unit' if server.unit else 'manifest'} exists, but the API server does not run"
        )
    elif server.ready is None:
        yield API_SERVER_NOT_READY.at("API server", "the API server runs, but does not answer at /readyz")
    elif not is_working(server.ready):
        yield API_SERVER_NOT_READY.at("API server", f"/readyz answers with HTTP status {server.ready}")
    elif server.why_kubectl_fails:
        yield API_SERVER_NOT_READY.at("API server", server.why_kubectl_fails, remedy=_REPAIR_THE_WAY)


@check("api-server-address", "where the API server looks for etcd")
def address(facts: Facts) -> Iterator[Finding]:
    """Check only addresses of this host, because the ports of other hosts are unknown. A server that is ready has found etcd."""
    etcd, server = facts.installation, facts.api_server
    if etcd is None or etcd.data_dir is None or not etcd.flags or server is None or server.ready == HTTPStatus.OK:
        return
    if isinstance(server.settings, Unknown):
        return
    here = [url for url in server.settings.client_urls if _is_here(url, etcd)]
    for url in (url for url in here if _corrected(url, etcd) != url):
        yield WRONG_ADDRESS.at(
            str(server.manifest), f"--etcd-servers has {url}, but etcd serves at {_corrected(url, etcd)}"
        )
    if server.trusts_etcd is False and any(url.startswith("https:") for url in here):
        yield WRONG_AUTHORITY.at(
            str(server.manifest), f"{server.settings.paths['etcd-cafile']} has not signed {etcd.paths['cert-file']}"
        )


def _is_here(url: str, etcd: Installation) -> bool:
    return is_loopback(host_of(url)) or host_of(url) in map(host_of, etcd.client_urls)


def _corrected(url: str, etcd: Installation) -> str:
    """`url` if etcd serves clients with its scheme and port, or if it is on another host; else etcd's address."""
    serves = {(own.partition(":")[0], port_of(own)) for own in etcd.client_urls}
    if not _is_here(url, etcd) or not port_of(url) or (url.partition(":")[0], port_of(url)) in serves:
        return url
    return next((own for own in etcd.client_urls if host_of(own) == host_of(url)), etcd.endpoint)


@rule("api-server-not-ready", WRONG_ADDRESS, needs=(API_SERVER_NOT_READY,))
def wrong_address(facts: Facts, proof: Finding) -> Advice:
    """Write the address of this host's etcd."""
    assert (
        facts.installation is not None
        and facts.api_server is not None
        and isinstance(facts.api_server.settings, Installation)
    )
    urls = (_corrected(url, facts.installation) for url in facts.api_server.settings.client_urls)
    return _changed(facts, proof, "etcd-servers", ",".join(urls))


@rule("api-server-not-ready", WRONG_AUTHORITY)
def wrong_authority(facts: Facts, proof: Finding) -> Advice:
    """Let the API server trust the CA that has signed etcd's certificate."""
    assert facts.installation is not None
    shown = (found for found in facts.certificates if found.path == facts.installation.paths["cert-file"])
    right = next((found.authority for found in shown if found.is_issued_by_authority), None)
    return _changed(facts, proof, "etcd-cafile", HostFiles(facts.root).host_path(right) if right is not None else "")


def _only_kubectl_fails(facts: Facts) -> bool:
    server = facts.api_server
    return server is not None and is_working(server.ready) and bool(server.why_kubectl_fails)


def _summary(facts: Facts) -> str:
    if _only_kubectl_fails(facts):
        return "The API server is ready, but kubectl does not reach it"
    return f"{'etcd serves' if facts.serves else 'doctor has not checked etcd'}, but the API server is not ready"


@rule("api-server-not-ready", API_SERVER_NOT_READY, summary=_summary)
def not_ready(facts: Facts, proof: Finding) -> Advice:
    """Show the API server's log."""
    if _only_kubectl_fails(facts):
        return Decision(proof.remedy, suggest(READ_ONLY, "sudo kubectl get --raw /readyz --kubeconfig {}", ADMIN_CONF))
    unit = facts.api_server.unit if facts.api_server is not None else ""
    look = show_log(facts.services, unit) if unit else service.pod_log(facts, API_SERVER)
    return Decision("wait a minute if etcd has just started; else correct what the API server's log shows", look)


def _changed(facts: Facts, proof: Finding, name: str, value: str) -> Advice:
    server = facts.api_server
    assert server is not None and isinstance(server.settings, Installation)
    reader = systemd.read_api_server_unit if server.unit else static_pod.read_api_server

    def read(files: HostFiles) -> Installation:
        found = reader(files, files.host_path(server.manifest))
        return replace(found, sources=found.sources or (server.manifest,))

    draft = Draft(facts.root, read(HostFiles(facts.root)), read)
    if not value or not draft.change({name: value}):
        return Decision(proof.remedy, suggest(READ_ONLY, "sudo grep -n etcd {}", server.manifest))
    restart = RestartUnit(server.unit) if server.unit else RestartPod(API_SERVER, server.manifest, is_changed=True)
    return Repair(f"correct --{name} of the API server", (*draft.steps, restart))
