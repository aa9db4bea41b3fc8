"""Certificates that need nobody raise no warning: a short one that a program renews, and a replaced CA in a bundle."""

import os
from datetime import timedelta
from pathlib import Path

import pytest

from backstay.cluster.certificates import AUTHORITY, KINDS, generate
from backstay.cluster.certificates.generate import Algorithm, Issuer, Validity
from backstay.cluster.certificates.inspect import paths_from_flags, read
from backstay.doctor.subjects import tls
from backstay.errors.findings import Severity, worst
from tests.support.incidents.doctor_triggers import certificate
from tests.unit.doctor.healthy import NOW, facts

DAY = timedelta(days=1)
SERVER = next(kind for kind in KINDS if kind.for_servers)


@pytest.mark.parametrize(
    ("life", "left", "severity"),
    [
        (30, 30, Severity.NOTE),
        (30, 6, Severity.NOTE),
        (30, 5, Severity.ERROR),
        (90, 15, Severity.WARNING),
        (365, 30, Severity.WARNING),
        (365, 7, Severity.ERROR),
        (1, 0, Severity.ERROR),
    ],
)
def test_the_end_of_a_certificate_counts_in_the_last_sixth_of_its_life(
    life: int, left: int, severity: Severity
) -> None:
    of = certificate(not_before=NOW - (life - left) * DAY, not_after=NOW + left * DAY)
    assert worst(tls.certificates.examine(of)) is severity


def authority(days_left: int, issuer: Issuer | None = None) -> Issuer:
    key = generate.new_key(Algorithm.ECDSA_P256)
    validity = Validity(NOW - 400 * DAY, NOW + days_left * DAY)
    return Issuer(certificate=generate.issue(AUTHORITY, key, (), validity, issuer, os.urandom), key=key)


@pytest.mark.parametrize("is_old_first", [True, False])
@pytest.mark.parametrize(("signer", "codes"), [("new", []), ("old", ["certificate-expired"])])
def test_an_expired_authority_of_a_bundle_counts_only_while_it_is_in_use(
    signer: str, codes: list[str], is_old_first: bool, tmp_path: Path
) -> None:
    issuers = {"old": authority(-35), "new": authority(900)}
    bundle = list(issuers.values())
    assert codes_of(bundle if is_old_first else bundle[::-1], [issuers[signer]], tmp_path) == codes


def test_an_intermediate_authority_that_ends_is_not_hidden_by_its_root(tmp_path: Path) -> None:
    root = authority(900)
    intermediate = authority(3, root)
    assert codes_of([root, intermediate], [intermediate], tmp_path) == ["certificate-expires-now"]


def codes_of(bundle: list[Issuer], chain: list[Issuer], directory: Path) -> list[str]:
    """The findings about a `bundle` of CAs, and a server's certificate whose file also has the `chain` of its issuers."""
    key = generate.new_key(Algorithm.ECDSA_P256)
    server = generate.issue(SERVER, key, ("cp1",), Validity(NOW - DAY, NOW + 300 * DAY), chain[0], os.urandom)
    flags = {"cert-file": directory / "server.crt", "trusted-ca-file": directory / "ca.crt"}
    flags["cert-file"].write_bytes(
        b"".join(map(generate.certificate_pem, (server, *(one.certificate for one in chain))))
    )
    flags["trusted-ca-file"].write_bytes(b"".join(generate.certificate_pem(one.certificate) for one in bundle))
    of = facts(certificates=tuple(map(read, paths_from_flags(flags, frozenset()))))
    return [finding.code for finding in tls.certificates.examine(of)]
