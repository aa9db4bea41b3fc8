"""Plans which certificates in a directory to create, keep or renew.

An existing certificate and key are kept unless the certificate needs to be renewed. A key without a certificate is
assumed to be left over from an interrupted command, and a certificate is issued for it. Planning fails before anything
is written if a certificate's key is missing, if the CA cannot sign, or if the files do not match. The CA's key may be
missing if there is nothing to sign.
"""

import ipaddress
import re
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from enum import Enum
from pathlib import Path

from cryptography import x509

from backstay import errors
from backstay.cluster.certificates import generate
from backstay.cluster.certificates.generate import BACKDATED, Algorithm, PrivateKey
from backstay.cluster.certificates.layout import AUTHORITY, KINDS, LOOPBACK_HOSTS, CertificateKind
from backstay.errors.known_values import known
from backstay.https.certificate_names import hosts_of

SIZE_LIMIT_BYTES = 1 << 20
MOST_DAYS = 36_500
RENEWED_BEFORE = timedelta(days=30)

_DNS_NAME = re.compile(r"(\*\.)?([a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?)(\.[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?)*")
_LONGEST_NAME = 253


class Action(Enum):
    """The planned action for a certificate."""

    CREATE = "create"
    KEEP = "keep"
    RENEW = "renew"


@dataclass(frozen=True, slots=True)
class PkiOptions:
    """The options for creating certificates. `hosts` are the servers' names and addresses, to which `LOOPBACK_HOSTS`
    are added for a new certificate.
    """

    directory: Path
    hosts: tuple[str, ...] = ()
    days: int = 365
    authority_days: int = 3650
    algorithm: Algorithm = Algorithm.ECDSA_P256
    renews: bool = False
    """Whether to reissue certificates that have expired or will expire within `RENEWED_BEFORE`, reusing their keys. The
    CA is never reissued.
    """


@dataclass(frozen=True, slots=True)
class PlannedCertificate:
    """A certificate and the action planned for it. `has_key` indicates whether its private key already exists."""

    name: str
    action: Action
    certificate: Path
    key: Path
    has_key: bool
    subject: str
    usages: tuple[str, ...]
    hosts: tuple[str, ...]
    not_before: datetime
    not_after: datetime


@dataclass(frozen=True, slots=True)
class PkiPlan:
    """The planned actions for all certificates, starting with the CA. `notices` are warnings for the user."""

    directory: Path
    algorithm: Algorithm
    certificates: tuple[PlannedCertificate, ...]
    notices: tuple[str, ...]

    @property
    def changes_something(self) -> bool:
        """Whether the plan writes any files."""
        return any(certificate.action is not Action.KEEP for certificate in self.certificates)


def checked_hosts(hosts: tuple[str, ...]) -> tuple[str, ...]:
    """Return `hosts` normalised and deduplicated, followed by `LOOPBACK_HOSTS`. Raise `Usage` if a host is invalid."""
    return tuple(dict.fromkeys([_checked_host(host) for host in hosts] + list(LOOPBACK_HOSTS)))


def make_plan(wish: PkiOptions, now: datetime) -> PkiPlan:
    """Plan the certificates to create or renew. Raise `Usage` for invalid options, `PkiUnfit` for unusable existing
    files and `CredentialsUnreadable` if a file cannot be read.
    """
    with known(certificates=str(wish.directory)):
        return _make_plan(wish, now)


def _make_plan(wish: PkiOptions, now: datetime) -> PkiPlan:
    for what, days in (("--days", wish.days), ("--ca-days", wish.authority_days)):
        if not 0 < days <= MOST_DAYS:
            raise errors.Usage(
                f"invalid certificate validity period: {days} days",
                where=what,
                why=f"the value must be between 1 and {MOST_DAYS}",
            )
    hosts, now = checked_hosts(wish.hosts), now.replace(microsecond=0)
    present = {kind: _present(kind, wish.directory) for kind in KINDS}
    authority, authority_key = present[AUTHORITY]
    authority_end = now + timedelta(days=wish.authority_days)
    if authority is not None:
        _refuse_unfit_authority(authority, wish.directory, now)
        authority_end = authority.not_valid_after_utc
    end = min(now + timedelta(days=wish.days), authority_end)
    planned, notices = [], []
    for kind in KINDS:
        found, key = present[kind]
        if found is not None and not kind.is_authority:
            _require_issuer(found, authority, kind.certificate_in(wish.directory))
        if (
            found is not None
            and wish.renews
            and found.not_valid_after_utc <= now + RENEWED_BEFORE
            and not kind.is_authority
        ):
            kept = _kept(kind, found, wish.directory, has_key=key is not None)
            names = tuple(dict.fromkeys([*kept.hosts, *map(_checked_host, wish.hosts if kind.for_servers else ())]))
            planned.append(replace(kept, action=Action.RENEW, hosts=names, not_before=now - BACKDATED, not_after=end))
            continue
        if found is not None:
            planned.append(_kept(kind, found, wish.directory, has_key=key is not None))
            notices += _notices(kind, found, hosts, wish.directory, now)
            continue
        wanted = hosts if kind.for_servers else ()
        planned.append(
            PlannedCertificate(
                kind.name,
                Action.CREATE,
                kind.certificate_in(wish.directory),
                kind.key_in(wish.directory),
                key is not None,
                f"CN={kind.common_name or hosts[0]}",
                kind.usages,
                wanted,
                now - BACKDATED,
                authority_end if kind.is_authority else end,
            )
        )
    plan = PkiPlan(wish.directory, wish.algorithm, tuple(planned), tuple(notices))
    if authority is not None and authority_key is None and plan.changes_something:
        raise errors.PkiUnfit(
            "cannot create certificates because the CA's private key is missing",
            where=str(AUTHORITY.key_in(wish.directory)),
            next_step=f"copy the key to {AUTHORITY.key_in(wish.directory)} and rerun the command (you can remove the "
            "key afterwards), or specify an empty directory to create a new certificate authority",
        )
    return plan


def read_pem(path: Path) -> bytes | None:
    """Return the contents of a PEM file, or None if it does not exist. Raise `CredentialsUnreadable` if it cannot be read."""
    try:
        with path.open("rb") as file:
            return file.read(SIZE_LIMIT_BYTES)
    except FileNotFoundError:
        return None
    except OSError as problem:
        raise errors.CredentialsUnreadable(
            f"cannot read `{path}`", where=str(path), why=problem.strerror or str(problem)
        ) from problem


def read_pair(kind: CertificateKind, directory: Path) -> tuple[x509.Certificate | None, PrivateKey | None]:
    """Return the existing certificate and key for `kind`, each of which is None if missing. Raise `PkiUnfit` if either
    file is invalid.
    """
    certificate, key = None, None
    path = kind.certificate_in(directory)
    try:
        if (pem := read_pem(path)) is not None:
            certificate = x509.load_pem_x509_certificate(pem)
        path = kind.key_in(directory)
        if (pem := read_pem(path)) is not None:
            key = generate.read_key(pem)
    except ValueError as problem:
        why = (str(problem).splitlines() or [""])[0][:120]
        raise errors.PkiUnfit(
            f"`{path}` does not contain a valid certificate or key", where=str(path), why=why
        ) from problem
    return certificate, key


def _present(kind: CertificateKind, directory: Path) -> tuple[x509.Certificate | None, PrivateKey | None]:
    certificate, key = read_pair(kind, directory)
    where = str(kind.certificate_in(directory))
    if certificate is not None and key is None and not kind.is_authority:
        raise errors.PkiUnfit(
            f"the private key for certificate `{where}` is missing",
            where=str(kind.key_in(directory)),
            next_step=f"copy the key to {kind.key_in(directory)}, or move the certificate to another directory and "
            "rerun the command to create a new certificate and key",
        )
    if certificate is not None and key is not None and not generate.is_key_of(key, certificate):
        raise errors.PkiUnfit(
            f"private key `{kind.key_in(directory)}` does not match certificate `{where}`",
            where=where,
            next_step="replace the key with the correct one, or move both files to another directory and rerun the "
            "command to create a new certificate and key",
        )
    return certificate, key


def _refuse_unfit_authority(authority: x509.Certificate, directory: Path, now: datetime) -> None:
    where, why = str(AUTHORITY.certificate_in(directory)), ""
    if not generate.is_authority(authority):
        why = "this certificate is not allowed to sign other certificates"
    elif authority.not_valid_after_utc <= now:
        why = f"this certificate expired on {authority.not_valid_after_utc:%Y-%m-%d}"
    if why:
        raise errors.PkiUnfit(f"cannot use `{where}` as the certificate authority", where=where, why=why)


def _kept(kind: CertificateKind, found: x509.Certificate, directory: Path, *, has_key: bool) -> PlannedCertificate:
    return PlannedCertificate(
        kind.name,
        Action.KEEP,
        kind.certificate_in(directory),
        kind.key_in(directory),
        has_key,
        found.subject.rfc4514_string(),
        kind.usages,
        hosts_of(found),
        found.not_valid_before_utc,
        found.not_valid_after_utc,
    )


def _require_issuer(found: x509.Certificate, authority: x509.Certificate | None, path: Path) -> None:
    """Raise `PkiUnfit` unless `authority` issued the certificate `found`, which is stored at `path`."""
    if authority is None or not generate.is_issued_by(found, authority):
        raise errors.PkiUnfit(
            f"`{path}` was not issued by the certificate authority in this directory",
            where=str(path),
            next_step="move this certificate and its key to another directory. Alternatively, replace etcd/ca.crt "
            "and etcd/ca.key with the files of the CA that issued the certificate",
        )


def _notices(
    kind: CertificateKind, found: x509.Certificate, hosts: tuple[str, ...], directory: Path, now: datetime
) -> list[str]:
    """Return warnings about an existing certificate that is being kept."""
    if kind.is_authority:
        return []
    path = kind.certificate_in(directory)
    replace = f"move {path.name} and its key aside and rerun the command"
    notices = []
    if found.not_valid_after_utc <= now:
        notices.append(
            f"{path} expired on {found.not_valid_after_utc:%Y-%m-%d} and was not replaced; to replace it, add "
            f"--renew, or {replace}"
        )
    missing = [host for host in hosts if host not in hosts_of(found)] if kind.for_servers else []
    if missing:
        notices.append(
            f"the existing certificate {path} is not valid for {', '.join(missing)}; to replace it, {replace}"
        )
    return notices


def _checked_host(host: str) -> str:
    bare = host.strip().removeprefix("[").removesuffix("]")
    try:
        return str(ipaddress.ip_address(bare))
    except ValueError:
        name = bare.lower().removesuffix(".")
    if not _DNS_NAME.fullmatch(name) or len(name) > _LONGEST_NAME:
        raise errors.Usage(
            f"{host!r} is not a valid host name or IP address",
            where="--hosts",
            next_step="specify names and addresses without a scheme or port: etcd.example.com,10.0.0.5",
        )
    return name
