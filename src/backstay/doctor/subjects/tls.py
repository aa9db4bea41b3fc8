"""Certificate checks: validity dates, names, private keys, issuers, and whether the running components have loaded the
current certificates.
"""

import re
from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

from backstay.cluster.certificates.inspect import AUTHORITY, CertificateFile, CertificatePaths
from backstay.doctor import service
from backstay.doctor.chain import Link, Role
from backstay.doctor.facts import Facts
from backstay.doctor.repairs.certificates import sign_again, sign_authority_again
from backstay.doctor.repairs.steps import RenewKubeletCertificate, Repair, RestartPod, Step
from backstay.doctor.rule import Advice, Decision, check, manual, rule
from backstay.errors import EndpointTls
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import READ_ONLY, ROUTINE, advice, fragment, options, suggest
from backstay.findings.doctor_control_plane import API_SERVER_NOT_READY
from backstay.findings.doctor_host import (
    AUTHORITY_NOT_LOADED,
    CERTIFICATE_EXPIRED,
    CERTIFICATE_EXPIRES_NOW,
    CERTIFICATE_EXPIRES_SOON,
    CERTIFICATE_ISSUER,
    CERTIFICATE_KEY,
    CERTIFICATE_NAMES,
    CERTIFICATE_NOT_LOADED,
    CERTIFICATE_NOT_YET_VALID,
    CERTIFICATE_REFUSED,
    CERTIFICATE_UNREADABLE,
    CERTIFICATE_USAGE,
    CHECK_NOT_RUN,
    CLOCK_UNSYNCHRONIZED,
    PEER_CERTIFICATE_WRONG,
)
from backstay.host.control_plane import ETCD
from backstay.host.discovery import HostFiles, InstallationKind
from backstay.host.discovery.urls import ADVERTISED, host_of, urls_of
from backstay.host.member.kubelet import ClientCertificate
from backstay.host.service_commands import control
from backstay.recover.host.kubelet_certificate import can_renew
from backstay.text.plural import counted

URGENT = timedelta(days=7)
SOON = timedelta(days=30)


_EXPIRING = (CERTIFICATE_EXPIRES_NOW.code, CERTIFICATE_EXPIRES_SOON.code)
_SOME_HOST = "another member"
_OF_KUBEADM = (None, InstallationKind.STATIC_POD, InstallationKind.KUBEADM_FILES, InstallationKind.EXTERNAL)
_RECOVERY_KUBECONFIG = (
    "/etc/kubernetes/static-pod-resources/kube-apiserver-certs/secrets/node-kubeconfigs/localhost-recovery.kubeconfig"
)


@check("certificates", "certificates, private keys and CAs")
def certificates(facts: Facts) -> Iterator[Finding]:
    """Report expired, invalid or not yet loaded certificates."""
    for certificate in facts.certificates:
        for finding in check_certificate(certificate, facts.now):
            is_early = finding.code in _EXPIRING and not _is_overdue(certificate, facts.now)
            yield replace(finding, severity=Severity.NOTE) if is_early else finding
        if _lacks_client_usage(certificate, facts):
            yield CERTIFICATE_USAGE.at(
                f"{certificate.what} {certificate.path}", "its only extended key usage is serverAuth"
            )
    for failed in facts.wrong_certificates if are_valid(facts) else ():
        yield PEER_CERTIFICATE_WRONG.at(host_of(failed.url), f"its peer certificate at {failed.url}: {failed.why}")
    if (of_kubelet := facts.expired_kubelet_certificate) is not None:
        until = f"valid until {of_kubelet.certificate.not_valid_after_utc:%Y-%m-%d %H:%M} UTC"
        yield CERTIFICATE_EXPIRED.at(f"kubelet client certificate {of_kubelet.path}", until)
    if (authority := _unloaded_authority(facts)) is not None:
        yield AUTHORITY_NOT_LOADED.at(
            str(authority),
            "the CA file has changed since etcd started, so etcd is still using the old CA; the certificates "
            "themselves are valid for the new CA",
        )
    if facts.outdated_pods:
        yield CERTIFICATE_NOT_LOADED.at(", ".join(facts.outdated_pods), "started before the certificates were renewed")


def _is_overdue(certificate: CertificateFile, now: datetime) -> bool:
    """Check whether a certificate is in the last sixth of its lifetime.

    Tools such as cert-manager and OpenShift issue short-lived certificates and renew them before that point.
    """
    assert certificate.not_after is not None and certificate.not_before is not None
    return certificate.not_after - now <= (certificate.not_after - certificate.not_before) / 6


def _unloaded_authority(facts: Facts) -> Path | None:
    """Return the CA file that etcd may need to reload, or None.

    A file is returned if it has changed since etcd started and etcd is rejecting a certificate, either from this host's
    client or from another member.
    """
    etcd = facts.installation
    if etcd is None or facts.live is None or facts.options is None or not are_valid(facts):
        return None
    is_refused = facts.own_answer is None and any(isinstance(one.problem, EndpointTls) for one in facts.live.healths)
    refusals = {
        "trusted-ca-file": is_refused and facts.options.credentials.cert == etcd.credentials.cert,
        "peer-trusted-ca-file": not is_refused
        and any("signed by unknown authority" in line for line in facts.lines[-50:]),
    }
    authorities = (etcd.paths.get(flag) for flag, refuses in refusals.items() if refuses)
    return next((path for path in authorities if path in facts.newer_files), None)


@check("clock", "clock synchronisation")
def clock(facts: Facts) -> Iterator[Finding]:
    """Check whether the kernel considers its clock synchronised."""
    if facts.clock is not None and facts.clock.is_synchronized is False:
        yield CLOCK_UNSYNCHRONIZED.at("this host", "the kernel reports that the clock is not synchronised")


def are_valid(facts: Facts) -> bool:
    """Check whether all certificates on this host are readable and valid. If so, a TLS error in the log usually has a
    remote cause.
    """
    found = (finding for certificate in facts.certificates for finding in check_certificate(certificate, facts.now))
    is_unusable = any(_lacks_client_usage(certificate, facts) for certificate in facts.certificates)
    return bool(facts.certificates) and not is_unusable and all(finding.code in _EXPIRING for finding in found)


def charged_to_its_host(finding: Finding, line: str, facts: Facts) -> Finding:
    """Attribute a certificate name or key usage error in etcd's log to the peer that presented the certificate,
    provided that the local certificates are valid. Any other `finding` is returned unchanged.
    """
    is_of_peer = finding.code in (CERTIFICATE_NAMES.code, CERTIFICATE_USAGE.code)
    if not is_of_peer or not facts.peers or not are_valid(facts):
        return finding
    words = set(re.findall(r"[\w.-]+", line))
    host = next((peer.host for peer in facts.peers if peer.host in words), _SOME_HOST)
    return PEER_CERTIFICATE_WRONG.at(host, finding.evidence)


def check_certificate(certificate: CertificateFile, now: datetime) -> Iterator[Finding]:
    """Yield the findings for a single certificate."""
    subject = f"{certificate.what} {certificate.path}"
    if certificate.may_need_sudo:
        yield CHECK_NOT_RUN.at(subject, certificate.problem)
    elif certificate.problem:
        yield CERTIFICATE_UNREADABLE.at(subject, certificate.problem)
    else:
        yield from _dates(certificate, subject, now)
        yield from _fit(certificate, subject)


def _dates(certificate: CertificateFile, subject: str, now: datetime) -> Iterator[Finding]:
    assert certificate.not_after is not None
    assert certificate.not_before is not None
    left = certificate.not_after - now
    until = f"valid until {certificate.not_after:%Y-%m-%d %H:%M} UTC"
    if left <= timedelta(0):
        yield CERTIFICATE_EXPIRED.at(subject, f"{until}, {counted(-left.days - 1, 'day')} ago")
    elif now < certificate.not_before:
        begins, here = f"{certificate.not_before:%Y-%m-%d %H:%M}", f"{now:%Y-%m-%d %H:%M}"
        yield CERTIFICATE_NOT_YET_VALID.at(subject, f"valid from {begins} UTC, but the time on this host is {here} UTC")
    elif left <= URGENT:
        yield CERTIFICATE_EXPIRES_NOW.at(subject, f"{until}, {counted(left.days, 'day')} left")
    elif left <= SOON:
        yield CERTIFICATE_EXPIRES_SOON.at(subject, f"{until}, {counted(left.days, 'day')} left")


def _fit(certificate: CertificateFile, subject: str) -> Iterator[Finding]:
    missing = sorted(certificate.missing_names)
    if missing:
        has = ", ".join(sorted(certificate.names)) or "none"
        yield CERTIFICATE_NAMES.at(subject, f"missing names: {', '.join(missing)}; names in the certificate: {has}")
    if certificate.is_issued_by_authority is False:
        yield CERTIFICATE_ISSUER.at(subject, f"not signed by the CA in {certificate.authority}")
    if certificate.key_fits is False:
        yield CERTIFICATE_KEY.at(subject, "the private key belongs to a different certificate")
    if certificate.key_problem:
        yield CERTIFICATE_UNREADABLE.at(f"private key {certificate.key}", certificate.key_problem)


def _lacks_client_usage(certificate: CertificateFile, facts: Facts) -> bool:
    peer = facts.installation.paths.get("peer-cert-file") if facts.installation is not None else None
    return not facts.serves and certificate.path == peer and certificate.usages == ("server",)


@rule(Link.PROCESS, "certificate-expired", CERTIFICATE_EXPIRED)
def expired(facts: Facts, proof: Finding) -> Advice:
    """Renew expired certificates with the tool that issued them, or otherwise with the CA on this host."""
    if facts.server is not None:
        why = f"{facts.server.program} renews expired certificates on startup"
        return fragment("{}", control(facts.services, "restart", facts.server.unit), note=why)
    if facts.kind is InstallationKind.OPENSHIFT:
        inspect_command = suggest(READ_ONLY, "sudo env KUBECONFIG={} oc get csr", _RECOVERY_KUBECONFIG)
        return Decision("approve the nodes' pending certificate signing requests", inspect_command)
    outdated = [found for found in facts.certificates if found.not_after is not None and found.not_after <= facts.now]
    if not outdated and facts.expired_kubelet_certificate is not None:
        return _renew_for_kubelet(facts, facts.expired_kubelet_certificate)
    authorities = [found for found in outdated if found.what == AUTHORITY]
    if facts.kind in _OF_KUBEADM and "kubeadm" not in facts.missing_programs and not authorities:
        own = facts.installation.paths.get("cert-file") if facts.installation is not None else None
        # kubeadm normally reads the certificate directory from the cluster, which is not possible while the cluster is
        # down.
        elsewhere = (
            [own.parents[1]]
            if own and own.parent.name == "etcd" and own.parents[1] != facts.root / "etc/kubernetes/pki"
            else []
        )
        then = advice(
            "{}run the command below, then run `sudo backstay doctor --fix` to restart the static pods",
            "on each host, " if facts.peers else "",
        )
        return suggest(ROUTINE, "sudo kubeadm certs renew all{}", options("--cert-dir", elsewhere), note=then)
    steps: list[Step] = [step for authority in authorities for step in sign_authority_again(authority.path, facts.now)]
    of_kubelet = facts.expired_kubelet_certificate
    if of_kubelet is not None and can_renew(HostFiles(facts.root), of_kubelet):
        steps.append(RenewKubeletCertificate())
    return _signed_again(facts, proof, [found for found in outdated if found not in authorities], *steps)


@rule(
    Link.PROCESS,
    "certificate-wrong",
    CERTIFICATE_UNREADABLE,
    CERTIFICATE_KEY,
    CERTIFICATE_ISSUER,
    CERTIFICATE_NAMES,
    CERTIFICATE_USAGE,
)
def wrong(facts: Facts, proof: Finding) -> Advice:
    """Return advice to reissue the invalid certificates. If there are none and etcd has a peer CA, advise checking that
    the hosts trust the same CA.
    """
    codes = {kind.code for kind in wrong.proven_by}
    broken = [
        found
        for found in facts.certificates
        if _lacks_client_usage(found, facts)
        or any(finding.code in codes for finding in check_certificate(found, facts.now))
    ]
    authority = facts.installation.paths.get("peer-trusted-ca-file") if facts.installation is not None else None
    if not broken and authority is not None:
        task = (
            "run doctor and the command below on each host; all members must trust the same CA and have valid "
            "certificates signed by it"
        )
        return Decision(task, suggest(READ_ONLY, "sudo openssl x509 -noout -fingerprint -sha256 -in {}", authority))
    return _signed_again(facts, proof, broken)


@rule(Link.MEMBER, "member-unreachable", PEER_CERTIFICATE_WRONG, explains=(CERTIFICATE_REFUSED,))
def of_peer(facts: Facts, proof: Finding) -> Advice:
    """Advise fixing the certificate on the peer's host. No change is needed on this host."""
    known = [proof.subject] if proof.subject != _SOME_HOST else [peer.host for peer in facts.peers if peer.listens]
    task = f"fix the certificate on {proof.subject}; run doctor on that host for instructions"
    return Decision(task, service.doctor_on(next(iter(known), ""), facts))


@rule(Link.MEMBER, "certificate-wrong", CERTIFICATE_REFUSED)
def refused(facts: Facts, proof: Finding) -> Advice:
    """Advise running doctor on the other member, because only its log shows why it rejected the certificate."""
    return Decision(
        proof.remedy, service.doctor_on(next((peer.host for peer in facts.peers if peer.listens), ""), facts)
    )


@rule(Link.PROCESS, "certificate-not-loaded", CERTIFICATE_NOT_LOADED, role=Role.RISK)
def not_loaded(facts: Facts, proof: Finding) -> Advice:
    """Restart the static pods that still use old certificates, starting with etcd."""
    return Repair("restart the control-plane static pods", _restarts_of_outdated_pods(facts))


not_loaded_by_api_server = rule(
    Link.API_SERVER, "certificate-not-loaded", CERTIFICATE_NOT_LOADED, needs=(API_SERVER_NOT_READY,)
)(not_loaded.advise)


@rule(Link.PROCESS, "certificate-not-loaded", AUTHORITY_NOT_LOADED, explains=(CERTIFICATE_ISSUER, CERTIFICATE_REFUSED))
def old_authority(facts: Facts, proof: Finding) -> Advice:
    """Restart etcd so that it loads the current CA. If etcd is a static pod that is known to use old certificates, also
    restart the other static pods that use old certificates.
    """
    assert facts.installation is not None
    if ETCD in facts.outdated_pods:
        return not_loaded.advise(facts, proof)
    steps = service.restart_steps(facts, facts.installation, ())
    return Repair("restart etcd", steps) if steps else Decision(proof.remedy, service.etcd_log(facts))


def _renew_for_kubelet(facts: Facts, expired: ClientCertificate) -> Advice:
    """Renew the kubelet's expired client certificate.

    `kubeadm certs renew` does not cover this certificate, and the kubelet can only renew it before it expires.
    """
    if not can_renew(HostFiles(facts.root), expired):
        task = (
            "give the kubelet a new kubeconfig and restart it. To generate one, run `kubeadm kubeconfig user --org "
            "system:nodes --client-name system:node:NODE` on a host that has the CA private key. Until then, do not "
            "stop any static pods"
        )
        return Decision(task, service.kubelet_log(facts))
    restarts = _restarts_of_outdated_pods(facts)
    title = "renew the kubelet's certificate" + (", then restart the control-plane static pods" if restarts else "")
    return Repair(title, (RenewKubeletCertificate(), *restarts))


def _restarts_of_outdated_pods(facts: Facts) -> tuple[Step, ...]:
    assert facts.discovery is not None
    steps: list[Step] = []
    for program in reversed(facts.outdated_pods):
        if program != ETCD:
            steps.append(RestartPod(program, facts.discovery.pods_running(program)[0].path))
        elif facts.installation is not None:
            steps += service.restart_steps(facts, facts.installation, ())
    return tuple(steps)


not_yet_valid = manual(
    Link.PROCESS,
    "certificate-not-yet-valid",
    CERTIFICATE_NOT_YET_VALID,
    inspect_command=lambda facts: suggest(READ_ONLY, "date"),
)


def _signed_again(facts: Facts, proof: Finding, broken: list[CertificateFile], *first: Step) -> Advice:
    """Reissue the `broken` certificates with the CA on this host, except on k3s, RKE2 and OpenShift, which manage their
    own certificates.
    """
    etcd, steps = facts.installation, list(first)
    if etcd is not None and facts.server is None and etcd.kind is not InstallationKind.OPENSHIFT:
        steps += [step for found in broken for step in sign_again(_paths_of(found, facts), etcd.name, facts.now)]
    if steps:
        return service.repair(facts, proof, "sign new certificates with the CA on this host", *steps)
    authority = next((found.authority for found in broken if found.authority is not None), None)
    if authority is not None and facts.server is None and facts.kind is not InstallationKind.OPENSHIFT:
        task = advice(
            "the CA private key is not in the same directory as {}. Temporarily copy the key to {}, run `sudo "
            "backstay doctor --fix`, then delete the copy. Alternatively, sign new certificates on the host that has "
            "the key",
            authority,
            authority.with_suffix(".key").name,
        )
        proof = replace(proof, remedy=task)
    directory = next((found.path.parent for found in (*broken, *facts.certificates)), None)
    return (
        Decision(proof.remedy, suggest(READ_ONLY, "sudo ls -l {}", directory))
        if directory
        else service.by_hand(facts, proof)
    )


def _paths_of(found: CertificateFile, facts: Facts) -> CertificatePaths:
    """Return the paths and names needed to reissue a certificate. If etcd's certificate is unreadable, they are taken
    from its flags.
    """
    assert facts.installation is not None
    paths = facts.installation.paths
    for side, flags in (("", ("listen-client-urls", "advertise-client-urls")), ("peer-", (ADVERTISED,))):
        if found.problem and found.path == paths.get(f"{side}cert-file"):
            names = frozenset(host_of(url) for name in flags for url in urls_of(facts.flags, name)) - {
                "",
                "0.0.0.0",
                "::",
            }
            return CertificatePaths(
                "", found.path, paths.get(f"{side}key-file"), paths.get(f"{side}trusted-ca-file"), names
            )
    return CertificatePaths("", found.path, found.key, found.authority, found.wanted_names)
