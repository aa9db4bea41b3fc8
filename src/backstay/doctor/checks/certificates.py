"""Certificates: dates, names, keys and issuers."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime, timedelta

from backstay.cluster.certificates.inspect import CertificateFile
from backstay.doctor.check import CHECK_NOT_RUN, Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.text.plural import counted

URGENT = timedelta(days=7)
SOON = timedelta(days=30)

CERTIFICATE_EXPIRED = findings.declare(
    "certificate-expired",
    Severity.ERROR,
    "A certificate has expired, so TLS connections that use it fail.",
    "make sure that the clock of this host is right; then renew the certificate (kubeadm: `sudo kubeadm certs renew "
    "all`; k3s and RKE2: restart the server), and restart etcd and the API server",
)
CERTIFICATE_NOT_YET_VALID = findings.declare(
    "certificate-not-yet-valid",
    Severity.ERROR,
    "TLS connections fail, because a certificate is not valid yet. Usually the clock of this host is behind.",
    "compare the output of `date -u` with another clock, and correct the clock of this host; only if the clock is right, "
    "create the certificate again",
)
CERTIFICATE_EXPIRES_NOW = findings.declare(
    "certificate-expires-now",
    Severity.ERROR,
    "A certificate expires within seven days. After that, TLS connections that use it fail.",
    "renew the certificate today (kubeadm: `sudo kubeadm certs renew all`; k3s and RKE2: restart the server), then "
    "restart etcd and the API server",
)
CERTIFICATE_EXPIRES_SOON = findings.declare(
    "certificate-expires-soon",
    Severity.WARNING,
    "A certificate expires within thirty days. After that, TLS connections that use it fail.",
    "renew the certificate in time (kubeadm: `sudo kubeadm certs renew all`; k3s and RKE2: restart the server), then "
    "restart etcd and the API server",
)
CERTIFICATE_NAMES = findings.declare(
    "certificate-names",
    Severity.ERROR,
    "Clients refuse the certificate of a server, because it does not contain the host name or IP address to which "
    "they connect.",
    "create a new certificate that also contains the missing names, or let the clients connect to a name that the "
    "certificate contains",
)
CERTIFICATE_ISSUER = findings.declare(
    "certificate-issuer",
    Severity.ERROR,
    "TLS connections fail, because a certificate was not signed by the CA that the other side trusts.",
    "sign a new certificate with the CA that the other side trusts, or make the other side trust the CA that signed "
    "this certificate; often files from before and after a reinstallation are mixed",
)
CERTIFICATE_KEY = findings.declare(
    "certificate-key",
    Severity.ERROR,
    "A private key does not belong to its certificate, so etcd or the API server cannot use the two files.",
    "put back the private key that was created with this certificate, or create both files again; often files from "
    "before and after a reinstallation are mixed",
)
CERTIFICATE_UNREADABLE = findings.declare(
    "certificate-unreadable",
    Severity.ERROR,
    "etcd or the API server does not start, because a certificate or a private key in its settings is missing or not valid.",
    "put the file back; on kubeadm, `sudo kubeadm init phase certs all` creates missing files and keeps the others",
)
CERTIFICATE_USAGE = findings.declare(
    "certificate-usage",
    Severity.ERROR,
    "The members of etcd refuse each other, because a peer certificate may be used only by servers. A member is a client of the "
    "other members too (`certificate specifies an incompatible key usage`).",
    "create the peer certificate again, with both extended key usages: serverAuth and clientAuth",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Check every certificate that was found."""
    peer = facts.installation.paths.get("peer-cert-file") if facts.installation is not None else None
    for certificate in facts.certificates:
        yield from judge(certificate, facts.now)
        if not facts.serves and certificate.path == peer and certificate.usages == ("server",):
            yield CERTIFICATE_USAGE.at(
                f"{certificate.what} {certificate.path}", "its only extended key usage is serverAuth"
            )


def judge(certificate: CertificateFile, now: datetime) -> Iterator[Finding]:
    """The findings about one certificate."""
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
        yield CERTIFICATE_NOT_YET_VALID.at(
            subject, f"valid from {begins} UTC, but the clock of this host says {here} UTC"
        )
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
        yield CERTIFICATE_KEY.at(subject, "the private key belongs to another certificate")
    if certificate.key_problem:
        yield CERTIFICATE_UNREADABLE.at(f"private key {certificate.key}", certificate.key_problem)


CHECK = Check("certificates", "certificates, keys and authorities", examine)
