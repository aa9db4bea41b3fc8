"""Commands that renew, create or compare certificates.

Pure. Called by `rules`.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from backstay.cluster.certificates.inspect import CertificateFile
from backstay.doctor import supervisor
from backstay.doctor.certificate_renewal import AUTHORITY, sign_again, sign_authority_again
from backstay.doctor.checks.connections import UNKNOWN_AUTHORITY
from backstay.doctor.facts import Facts
from backstay.doctor.setting_commands import sources_of
from backstay.doctor.supervisor import server_of
from backstay.errors.suggest import Command, arguments
from backstay.errors.suggest import fragment as suggest
from backstay.host.discovery import InstallationKind
from backstay.host.service_commands import ServiceManager, control

_LOCALHOST_KUBECONFIG = (
    "/etc/kubernetes/static-pod-resources/kube-apiserver-certs/secrets/node-kubeconfigs/localhost-recovery.kubeconfig"
)

_NOT_OF_KUBEADM = (InstallationKind.SYSTEMD, InstallationKind.CONTAINER, InstallationKind.SETTINGS_FILE)
_NEXT = "this signs the certificates again with the CA on this host; then run doctor here and on the other hosts"


def renew_certificates(facts: Facts) -> str:
    """Renew the certificates with the program that issued them."""
    installation, server = facts.installation, server_of(facts)
    if server is not None:
        why = f"{server.program} renews what has expired when it starts"
        return suggest("{}", control(facts.services, "restart", server.unit), note=why)
    if installation is not None and installation.kind is InstallationKind.OPENSHIFT:
        then = "then: oc adm certificate approve NAME"
        return suggest("sudo oc --kubeconfig {} get csr", _LOCALHOST_KUBECONFIG, note=then)
    expired = [cert for cert in facts.certificates if cert.not_after is not None and cert.not_after <= facts.now]
    authority = next((candidate for candidate in expired if candidate.what == AUTHORITY), None)
    if authority is not None and (renewed := sign_authority_again(authority)):
        why = "its certificates stay valid; copy this file to all members and API servers, then restart them"
        return suggest("{}{}", renewed, supervisor.and_start(facts), note=why)
    is_kubeadm = installation is None or installation.kind not in _NOT_OF_KUBEADM
    if is_kubeadm and "kubeadm" not in facts.missing_programs:
        where = "on each control-plane host; then" if facts.others else "then"
        then = f"{where} restart the control plane's static pods"
        return suggest("sudo kubeadm certs renew all{}", _certificates_elsewhere(facts), note=then)
    if signed := _sign_all(expired):
        return suggest("{}{}", signed, supervisor.and_start(facts), note=_NEXT)
    usual = Path("/etc/kubernetes/pki/etcd/server.crt")
    certificate = next((cert.path for cert in (*expired, *facts.certificates)), usual)
    then = "the CA that this prints as issuer must renew the certificate; then restart etcd"
    return suggest("sudo openssl x509 -noout -issuer -enddate -in {}", certificate, note=then)


def correct_clock(facts: Facts) -> str:
    """Show the time of this host. If a certificate is not valid yet, the clock is probably behind."""
    synchronize = Command("sudo timedatectl set-ntp true")
    wrong = (
        f"if this time is wrong, correct it: {synchronize}"
        if facts.services is ServiceManager.SYSTEMD
        else "correct it"
    )
    return suggest("date -u", note=f"{wrong}; if it is right, create the certificate again")


def correct_certificates(facts: Facts) -> str:
    """Create the missing certificates if kubeadm can do that; otherwise show which certificates and keys belong together."""
    installation = facts.installation
    missing = [
        certificate for certificate in facts.certificates if certificate.problem and not certificate.may_need_sudo
    ]
    without_key = [
        certificate for certificate in facts.certificates if certificate.key_problem and certificate.key is not None
    ]
    is_kubeadm = installation is not None and installation.kind is InstallationKind.STATIC_POD
    if (missing or without_key) and is_kubeadm and "kubeadm" not in facts.missing_programs:
        why = "it creates missing files, and keeps the others"
        useless = arguments(
            path for certificate in without_key for path in (certificate.path, certificate.key) if path is not None
        )
        remove = suggest("sudo rm -f {} && ", useless) if without_key else Command("")
        return suggest("{}sudo kubeadm init phase certs all{}", remove, _certificates_elsewhere(facts), note=why)
    if signed := _sign_all(filter(_is_wrong, facts.certificates)):
        return suggest("{}{}", signed, supervisor.and_start(facts), note=_NEXT)
    is_own_right = bool(facts.certificates) and not any(map(_is_wrong, facts.certificates))
    if is_own_right and any(UNKNOWN_AUTHORITY in line for line in facts.start.lines):
        return compare_authorities(facts)
    own = installation.paths if installation is not None else {}
    usual = own.get("peer-cert-file") or own.get("cert-file") or Path("pki/etcd/server.crt")
    wrong = next((certificate.path for certificate in facts.certificates if _is_wrong(certificate)), usual)
    then = "put a certificate and its key into this directory, signed by the CA that the other members trust"
    then += supervisor.then_start(facts)
    if wrong.parent.name == "etcd" and (wrong.parent / "ca.crt").exists():  # the layout of kubeadm
        return suggest("sudo backstay pki show {}", wrong.parent.parent, note=then)
    return suggest("sudo ls -l {}", wrong.parent, note=then)


def compare_authorities(facts: Facts) -> str:
    """Show the fingerprint of the CA that this member trusts, which must be the same on all hosts."""
    paths = facts.installation.paths if facts.installation is not None else {}
    authority = paths.get("peer-trusted-ca-file")
    if authority is None:
        why = f"set --peer-trusted-ca-file to the CA that has signed the certificates of all members{supervisor.then_start(facts)}"
        return suggest("sudo grep -inE {} {}", "peer.*(cert|ca).file", arguments(sources_of(facts)), note=why)
    why = (
        "run this on each host; where it prints another fingerprint than on most hosts, copy their CA and its key over these "
        "files, and run doctor there, which signs the certificates again"
    )
    return suggest("sudo openssl x509 -noout -fingerprint -sha256 -in {}", authority, note=why)


def _sign_all(certificates: Iterable[CertificateFile]) -> Command:
    return Command(" && ".join(filter(None, map(sign_again, certificates))))


def _is_wrong(certificate: CertificateFile) -> bool:
    does_not_fit = certificate.key_fits is False or certificate.is_issued_by_authority is False
    return bool(certificate.problem or certificate.key_problem or certificate.missing_names) or does_not_fit


def _certificates_elsewhere(facts: Facts) -> Command:
    """The option that names the directory of the certificates, if it is not kubeadm's default.

    Normally, kubeadm asks the cluster for this directory, but it cannot do so while the cluster is down.
    """
    own = facts.installation.paths.get("cert-file") if facts.installation is not None else None
    if own is None or own.parent.name != "etcd" or own.parents[1] == facts.root / "etc/kubernetes/pki":
        return Command("")
    return suggest(" --cert-dir {}", own.parents[1])
