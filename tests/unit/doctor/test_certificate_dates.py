"""Certificates that need nobody raise no warning: a short one that a program renews, and a replaced CA in a bundle."""

from __future__ import annotations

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


def authority(days_left: int) -> Issuer:
    key = generate.new_key(Algorithm.ECDSA_P256)
    validity = Validity(NOW - 400 * DAY, NOW + days_left * DAY)
    return Issuer(certificate=generate.issue(AUTHORITY, key, (), validity, None, os.urandom), key=key)


@pytest.mark.parametrize("is_old_first", [True, False])
@pytest.mark.parametrize(("signer", "codes"), [("new", []), ("old", ["certificate-expired"])])
def test_an_expired_authority_of_a_bundle_counts_only_while_it_is_in_use(
    signer: str, codes: list[str], is_old_first: bool, tmp_path: Path
) -> None:
    issuers = {"old": authority(-35), "new": authority(900)}
    bundle = [generate.certificate_pem(issuer.certificate) for issuer in issuers.values()]
    (tmp_path / "ca.crt").write_bytes(b"".join(bundle if is_old_first else reversed(bundle)))
    key = generate.new_key(Algorithm.ECDSA_P256)
    server = generate.issue(SERVER, key, ("cp1",), Validity(NOW - DAY, NOW + 300 * DAY), issuers[signer], os.urandom)
    (tmp_path / "server.crt").write_bytes(generate.certificate_pem(server))
    flags = {"cert-file": tmp_path / "server.crt", "trusted-ca-file": tmp_path / "ca.crt"}
    of = facts(certificates=tuple(map(read, paths_from_flags(flags, frozenset()))))
    assert [finding.code for finding in tls.certificates.examine(of)] == codes
