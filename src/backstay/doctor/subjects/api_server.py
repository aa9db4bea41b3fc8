"""Checks of this host's API server: whether it is ready, connects to the correct etcd address and trusts etcd's certificate."""

import re
from collections.abc import Iterator
from dataclasses import replace
from http import HTTPStatus
from pathlib import Path

from backstay.cluster.api_server import is_at_host_of
from backstay.doctor import service
from backstay.doctor.chain import Link, Role
from backstay.doctor.facts import ApiServerFacts, Facts
from backstay.doctor.repairs.settings import Draft
from backstay.doctor.repairs.steps import Repair, RestartPod, WriteFile, free_name
from backstay.doctor.rule import Advice, Decision, check, rule
from backstay.doctor.subjects import administrators
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import OWN, READ_ONLY, advice, suggest
from backstay.errors.unknown import Unknown
from backstay.findings.doctor_control_plane import (
    API_SERVER_MANIFEST_MISSING,
    API_SERVER_NOT_READY,
    WRONG_ADDRESS,
    WRONG_AUTHORITY,
)
from backstay.findings.doctor_host import CHECK_NOT_RUN
from backstay.host import UnitState
from backstay.host.api_server_readiness import CLOSED, describe_answer, is_working
from backstay.host.control_plane import API_SERVER, CONTROLLERS, KUBELET
from backstay.host.discovery import HostFiles, Installation, static_pod, systemd
from backstay.host.discovery.pod_manifest import read_pod
from backstay.host.discovery.urls import host_of, port_of
from backstay.host.service_commands import control, show_log
from backstay.recover.host.admin_kubeconfig import ADMIN_CONF
from backstay.runtime import file_status
from backstay.verdict.state import FIRST_REVISION

_ETCD_CHECK = "etcd"
_CERTIFICATE = re.compile("-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----\\s*", re.DOTALL)
_LATE = re.compile("context deadline exceeded|timed out")
_REPAIR_THE_WAY = (
    "fix whatever serves that address, such as a load balancer (HAProxy, kube-vip) or a DNS record. If a certificate "
    "is being rejected, renew it. Do not restore a backup"
)
_FIND_THE_SERVER = (
    "run doctor again, because the API server can briefly report that it is not ready when etcd stalls. If the "
    "result is the same, kubectl is using the API server on another host; run doctor on that host. Do not restore a "
    "backup"
)


@check("api-server", "whether the API server is ready")
def readiness(facts: Facts) -> Iterator[Finding]:
    """Check whether the API server is running and responding."""
    if (server := facts.api_server) is None:
        yield from _missing_manifest(facts)
    elif isinstance(server.settings, Unknown):
        remedy = advice("fix the API server manifest; if only root can read it, run `sudo backstay doctor`")
        yield CHECK_NOT_RUN.at("API server", server.settings.why, remedy=remedy)
    elif not is_working(server.ready) or not server.is_running:
        yield API_SERVER_NOT_READY.at("API server", describe(server))
    elif server.kubectl is not None and server.kubectl.denial:
        yield from administrators.refusals(facts)
    elif server.why_kubectl_fails:
        task = _FIND_THE_SERVER if _kubectl_reaches_a_server(facts) else _REPAIR_THE_WAY
        yield API_SERVER_NOT_READY.at("API server", server.why_kubectl_fails, remedy=task)
    elif server.ready in CLOSED and server.kubectl is None:
        why = (
            f"the API server rejected doctor's request with HTTP status {server.ready}, and doctor did not find a "
            "working kubeconfig on this host"
        )
        remedy = advice("query it with your own credentials: `{}`", suggest(READ_ONLY, "kubectl get --raw /readyz"))
        found = CHECK_NOT_RUN.at("whether the API server is ready", why, remedy=remedy)
        yield replace(found, severity=Severity.WARNING)


def _missing_manifest(facts: Facts) -> Iterator[Finding]:
    """Report a missing API server manifest if this host appears to be a control-plane node.

    The manifest is not expected on a host that runs only etcd. It is therefore reported only if it was found in another
    directory or the host has manifests for the controllers.
    """
    if facts.discovery is None or not facts.lacks_api_server:
        return
    if facts.moved_api_manifest is not None:
        evidence = f"found an API server manifest at {facts.moved_api_manifest}"
    elif any(map(facts.discovery.pods_running, CONTROLLERS)):
        evidence = "the controller manifests exist, but there is no valid API server manifest"
    else:
        return
    yield API_SERVER_MANIFEST_MISSING.at(str(facts.discovery.manifests / f"{API_SERVER}.yaml"), evidence)


def describe(server: ApiServerFacts) -> str:
    """Describe why the API server is not working."""
    if not server.is_running:
        absent = f"the {'unit' if server.unit else 'manifest'} exists, but the API server is not running"
        last_words = server.log.last_words if server.log is not None else ""
        return f"{absent}; last exit: {last_words}" if last_words else absent
    if server.ready is None:
        return "the API server is running, but /readyz is not responding"
    if _ETCD_CHECK in server.failed_checks:
        return "the etcd check in /readyz is failing"
    return describe_answer(server.ready, server.failed_checks)


def is_started_in_vain(facts: Facts) -> bool:
    """Check whether the API server is failing although it should be working: etcd is healthy, and the systemd unit or
    kubelet that runs the API server has not been stopped.
    """
    server = facts.api_server
    return facts.serves and server is not None and not is_working(server.ready) and not _is_stopped(facts)


@check("api-server-address", "the etcd endpoints that the API server uses")
def address(facts: Facts) -> Iterator[Finding]:
    """Check that the API server uses the correct etcd address and trusts etcd's certificate.

    Only addresses on this host are checked, because the ports of other hosts are unknown. An API server that is ready
    is skipped because it has already reached etcd.
    """
    etcd, server = facts.installation, facts.api_server
    if etcd is None or etcd.data_dir is None or not etcd.flags or server is None or server.ready == HTTPStatus.OK:
        return
    if isinstance(server.settings, Unknown):
        return
    here = [url for url in server.settings.client_urls if is_at_host_of(url, etcd)]
    for url in (url for url in here if _corrected(url, etcd) != url):
        yield WRONG_ADDRESS.at(
            str(server.manifest), f"--etcd-servers contains {url}, but etcd is serving at {_corrected(url, etcd)}"
        )
    if server.trusts_etcd is False and any(url.startswith("https:") for url in here):
        yield WRONG_AUTHORITY.at(
            str(server.manifest), f"{etcd.paths['cert-file']} was not signed by {server.settings.paths['etcd-cafile']}"
        )


def _corrected(url: str, etcd: Installation) -> str:
    """Return the address that the API server should use in place of `url`.

    `url` is returned unchanged if it points to another host, or if etcd serves clients on its scheme and port.
    """
    serves = {(own.partition(":")[0], port_of(own)) for own in etcd.client_urls}
    if not is_at_host_of(url, etcd) or not port_of(url) or (url.partition(":")[0], port_of(url)) in serves:
        return url
    return next((own for own in etcd.client_urls if host_of(own) == host_of(url)), etcd.endpoint)


@rule(Link.API_SERVER, "api-server-not-ready", API_SERVER_MANIFEST_MISSING)
def manifest_missing(facts: Facts, proof: Finding) -> Advice:
    """Restore the API server manifest by copying it from where it was moved. An existing file is not overwritten,
    because the operator may have edited it.
    """
    target = Path(proof.subject)
    if facts.moved_api_manifest is None or file_status.exists(target):
        return Decision(proof.remedy, suggest(READ_ONLY, "sudo ls -l {}", target.parent))
    moved = facts.moved_api_manifest
    if (choice := service.choose_manifest(API_SERVER, facts)) is not None:
        return choice
    if facts.revision == FIRST_REVISION:
        task = (
            "etcd is empty, so starting the API server would cause the nodes to terminate their pods. Restore etcd "
            f"before moving {moved} back"
        )
        return Decision(task, suggest(OWN, "sudo backstay recover --plan"))
    copy = WriteFile.of(f"write a copy of {moved}", target, moved.read_text(), 0o600)
    return Repair("restore the API server manifest", (copy, RestartPod(API_SERVER, target, is_changed=True)))


def _is_stopped(facts: Facts) -> bool:
    server = facts.api_server
    return server is not None and not server.is_running and server.starter is UnitState.INACTIVE


@rule(
    Link.API_SERVER,
    "api-server-not-ready",
    API_SERVER_NOT_READY,
    when=_is_stopped,
    summary=lambda facts: f"The API server is not running because {_starter(facts)} is stopped",
)
def stopped(facts: Facts, proof: Finding) -> Advice:
    """Suggest starting the API server's systemd unit or the kubelet."""
    return control(facts.services, "start", _starter(facts))


def _starter(facts: Facts) -> str:
    unit = facts.api_server.unit if facts.api_server is not None else ""
    return (unit or KUBELET).removesuffix(".service")


def _correct_flags(facts: Facts, proof: Finding) -> Advice:
    """Fix `--etcd-servers` and `--etcd-cafile` in a single repair, because the API server needs both the correct
    address and the correct CA to become ready.
    """
    server = facts.api_server
    etcd = facts.installation
    assert etcd is not None and server is not None and isinstance(server.settings, Installation)
    draft = _draft(server, facts.root)
    wrong = {finding.code for finding in address.examine(facts)}
    changes = {}
    copies: tuple[WriteFile, ...] = ()
    if WRONG_ADDRESS.code in wrong:
        changes["etcd-servers"] = ",".join(_corrected(url, etcd) for url in server.settings.client_urls)
    if WRONG_AUTHORITY.code in wrong:
        changes["etcd-cafile"], copies = _visible_authority(facts, etcd, server)
    if not all(changes.values()) or not draft.change(changes):
        return Decision(proof.remedy, suggest(READ_ONLY, "sudo grep -n etcd {}", server.manifest))
    restart = service.restart_api_server(server, is_changed=True)
    flags = " and ".join(f"--{name}" for name in changes)
    return Repair(f"fix {flags} in the API server configuration", (*copies, *draft.steps, restart))


wrong_address = rule(Link.API_SERVER, "api-server-not-ready", WRONG_ADDRESS, needs=(API_SERVER_NOT_READY,))(
    _correct_flags
)
wrong_authority = rule(Link.API_SERVER, "api-server-not-ready", WRONG_AUTHORITY)(_correct_flags)


def _draft(server: ApiServerFacts, root: Path) -> Draft:
    reader = systemd.read_api_server_unit if server.unit else static_pod.read_api_server

    def read(files: HostFiles) -> Installation:
        found = reader(files, files.host_path(server.manifest))
        return replace(found, sources=found.sources or (server.manifest,))

    return Draft(root, read(HostFiles(root)), read)


def _visible_authority(facts: Facts, etcd: Installation, server: ApiServerFacts) -> tuple[str, tuple[WriteFile, ...]]:
    """Return the path at which the API server can read etcd's CA certificate, and any step needed to copy it there. The
    path is empty if there is no usable location.

    A pod can only read its mounted volumes. If the CA certificate is outside them, it is copied next to the CA file
    that the API server currently uses.
    """
    shown = (found for found in facts.certificates if found.path == etcd.paths["cert-file"])
    authority = next((found.authority for found in shown if found.is_issued_by_authority), None)
    if authority is None:
        return "", ()
    files = HostFiles(facts.root)
    if server.unit:
        return files.host_path(authority), ()
    container = read_pod(files.read_bytes(files.host_path(server.manifest))).container_of(API_SERVER)
    if inside := container.inside(files.host_path(authority)):
        return inside, ()
    assert isinstance(server.settings, Installation)
    copy = free_name(server.settings.paths["etcd-cafile"].with_name("etcd-ca.crt"))
    certificates = "".join(_CERTIFICATE.findall(authority.read_text()))  # The file may also contain a private key.
    step = WriteFile.of(f"write a copy of {authority}", copy, certificates)
    return container.inside(files.host_path(copy)) or "", (step,)


def _only_kubectl_fails(facts: Facts) -> bool:
    server = facts.api_server
    return server is not None and is_working(server.ready) and bool(server.why_kubectl_fails)


def _kubectl_reaches_a_server(facts: Facts) -> bool:
    result = facts.api_server.kubectl if facts.api_server is not None else None
    return result is not None and bool(result.failed_checks)


def _summary_of_unreached(facts: Facts) -> str:
    if _kubectl_reaches_a_server(facts):
        return "The API server on this host is ready, but the one that kubectl connects to is not"
    return "The API server is ready, but kubectl cannot reach it"


def _role_of_unreached(facts: Facts, proof: Finding) -> Role:
    """Classify the case in which the API server is ready but kubectl cannot reach it.

    Unless kubectl was refused, this is treated as a timeout. While etcd is stalling, `/readyz` fails intermittently, so
    doctor's readiness check may succeed while its kubectl request fails.
    """
    result = facts.api_server.kubectl if facts.api_server is not None else None
    return Role.SYMPTOM if result is not None and result.is_refused else Role.TIMEOUT


@rule(
    Link.KUBECTL,
    "api-server-not-ready",
    API_SERVER_NOT_READY,
    role=_role_of_unreached,
    when=_only_kubectl_fails,
    summary=_summary_of_unreached,
)
def not_reached(facts: Facts, proof: Finding) -> Advice:
    """Suggest repeating the readiness request with kubectl."""
    return Decision(proof.remedy, suggest(READ_ONLY, "sudo kubectl get --raw /readyz --kubeconfig {}", ADMIN_CONF))


def _role_of_unready(facts: Facts, proof: Finding) -> Role:
    """Classify the failure of an API server that is not ready.

    Return `TIMEOUT` if the readiness checks or the log suggest that the API server may be waiting for etcd. Otherwise,
    return `SYMPTOM`, which means that the cause is unknown.
    """
    server = facts.api_server
    assert server is not None
    if server.is_running:
        may_wait = not server.failed_checks or _ETCD_CHECK in server.failed_checks
    else:
        may_wait = server.log is not None and _LATE.search(server.log.last_words) is not None
    return Role.TIMEOUT if may_wait else Role.SYMPTOM


def _summary(facts: Facts) -> str:
    return f"{'etcd is accepting requests' if facts.serves else 'doctor did not check etcd'}, but the API server is not ready"


@rule(
    Link.API_SERVER,
    "api-server-not-ready",
    API_SERVER_NOT_READY,
    role=_role_of_unready,
    when=lambda facts: not _only_kubectl_fails(facts),
    summary=_summary,
)
def not_ready(facts: Facts, proof: Finding) -> Advice:
    """Suggest reading the API server's log."""
    server = facts.api_server
    assert server is not None
    if server.unit:
        inspect_command = show_log(facts.services, server.unit)
    elif server.log is not None:
        inspect_command = suggest(READ_ONLY, "sudo tail -n 30 {}", server.log.place)
    else:
        inspect_command = service.pod_log(facts, API_SERVER)
    return Decision(
        "if etcd has just started, wait a minute; otherwise, fix the problem that the API server reports",
        inspect_command,
    )
