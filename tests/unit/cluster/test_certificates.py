"""Certificates in kubeadm's layout: what is made, what is kept, what is refused, and what OpenSSL says of it."""

import errno
import ipaddress
import shutil
import ssl
import stat
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509

from backstay.cluster.certificates import AUTHORITY, KINDS, Action, Algorithm, PkiOptions, make_plan, write_certificates
from backstay.cluster.certificates.layout import API_SERVER, PEER, SERVER
from backstay.cluster.certificates.plan import checked_hosts
from backstay.durable import LocalDisk, is_temporary
from backstay.errors import BackstayError
from tests.support.faults.faulty_disk import FailingDisk

NOW = datetime(2026, 11, 24, 18, 30, tzinfo=UTC)


def entropy(count: int) -> bytes:
    return bytes(range(1, count + 1))


def make(directory: Path, *hosts: str, now: datetime = NOW, **wishes: object) -> dict[str, Action]:
    plan = make_plan(PkiOptions(directory, hosts, **wishes), now)  # type: ignore[arg-type]
    write_certificates(plan, LocalDisk(), entropy)
    return {each.name: each.action for each in plan.certificates}


def load(path: Path) -> x509.Certificate:
    return x509.load_pem_x509_certificate(path.read_bytes())


def contents(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


@pytest.mark.slow
@pytest.mark.parametrize("algorithm", list(Algorithm))
def test_certificates_verify_against_their_authority(algorithm: Algorithm, tmp_path: Path) -> None:
    pki = tmp_path / "new" / "pki"
    make(pki, "etcd.example.com", "10.0.0.5", algorithm=algorithm)
    for kind in KINDS:
        certificate, key = kind.certificate_in(pki), kind.key_in(pki)
        assert stat.S_IMODE(key.stat().st_mode) == 0o600
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)  # refuses a key that is another's
        if openssl := shutil.which("openssl"):
            purposes = ["sslserver", "sslclient"] if kind.for_servers else ["sslclient"]
            for purpose in [] if kind.is_authority else purposes:
                command = [openssl, "verify", "-x509_strict", "-attime", str(int(NOW.timestamp()))]
                command += ["-purpose", purpose, "-CAfile", str(AUTHORITY.certificate_in(pki)), str(certificate)]
                done = subprocess.run(command, capture_output=True, text=True, check=False)
                assert done.returncode == 0, done.stdout + done.stderr
    names = load(SERVER.certificate_in(pki)).extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["etcd.example.com", "localhost"]
    addresses = ["10.0.0.5", "127.0.0.1", "::1"]
    assert names.get_values_for_type(x509.IPAddress) == [ipaddress.ip_address(each) for each in addresses]
    assert load(API_SERVER.certificate_in(pki)).subject.rfc4514_string() == "CN=kube-apiserver-etcd-client"


def test_missing_certificates_are_issued_and_existing_ones_are_kept(tmp_path: Path) -> None:
    make(tmp_path, days=30)
    for path in (SERVER.certificate_in(tmp_path), SERVER.key_in(tmp_path)):
        path.rename(path.with_suffix(".old"))
    before = contents(tmp_path)
    actions = make(tmp_path, "10.0.0.5")
    assert [name for name, action in actions.items() if action is Action.CREATE] == ["server"]
    assert {path: data for path, data in contents(tmp_path).items() if path in before} == before
    new = load(SERVER.certificate_in(tmp_path))
    new.verify_directly_issued_by(load(AUTHORITY.certificate_in(tmp_path)))
    assert new.not_valid_after_utc == NOW + timedelta(days=365)
    assert Action.CREATE not in make(tmp_path).values()


def test_no_certificate_outlives_its_authority(tmp_path: Path) -> None:
    make(tmp_path, days=900, authority_days=100)
    assert load(PEER.certificate_in(tmp_path)).not_valid_after_utc == NOW + timedelta(days=100)


@pytest.mark.slow
def test_an_interrupted_run_is_finished_by_the_next(tmp_path: Path) -> None:
    steps = 1
    while True:
        place = tmp_path / str(steps)
        place.mkdir()
        disk = FailingDisk(steps, errno.EIO)
        try:
            write_certificates(make_plan(PkiOptions(place), NOW), disk, entropy)
            break
        except BackstayError:
            keys = {path: path.read_bytes() for path in place.rglob("*.key")}
            make(place)
            assert {path: path.read_bytes() for path in keys} == keys
            assert not [path for path in place.rglob("*") if is_temporary(path)]
            steps += 1
    assert steps > 30


def test_a_certificate_that_is_kept_and_does_not_fit_is_named(tmp_path: Path) -> None:
    make(tmp_path, days=10)
    plan = make_plan(PkiOptions(tmp_path, ("10.9.9.9",)), NOW + timedelta(days=11))
    assert sum("expired on 2026-12-04" in notice for notice in plan.notices) == 4
    assert sum("is not valid for 10.9.9.9" in notice for notice in plan.notices) == 2


def test_mismatched_files_are_refused_and_nothing_is_written(tmp_path: Path) -> None:
    pki, other = tmp_path / "pki", tmp_path / "other"
    make(pki)
    make(other)

    def refused(why: str, now: datetime = NOW) -> None:
        before = contents(pki)
        with pytest.raises(BackstayError, match=why) as problem:
            make(pki, now=now)
        assert problem.value.kind.code == "pki-unfit"
        assert contents(pki) == before

    key = SERVER.key_in(pki)
    saved = key.read_bytes()
    key.write_bytes(SERVER.key_in(other).read_bytes())
    refused("does not match certificate")
    key.unlink()
    refused("private key for certificate `.*server.crt` is missing")
    key.write_bytes(b"junk")
    refused("does not contain a valid certificate or key")
    key.write_bytes(saved)
    PEER.key_in(pki).unlink()
    PEER.certificate_in(pki).unlink()
    AUTHORITY.key_in(pki).unlink()
    refused("the CA's private key is missing")
    AUTHORITY.certificate_in(pki).write_bytes(AUTHORITY.certificate_in(other).read_bytes())
    AUTHORITY.key_in(pki).write_bytes(AUTHORITY.key_in(other).read_bytes())
    refused("was not issued by the certificate authority in this directory")
    refused("this certificate expired on 2036", now=NOW + timedelta(days=3651))
    AUTHORITY.certificate_in(pki).write_bytes(API_SERVER.certificate_in(pki).read_bytes())
    AUTHORITY.key_in(pki).write_bytes(API_SERVER.key_in(pki).read_bytes())
    refused("not allowed to sign")


def test_hosts_are_names_or_addresses() -> None:
    assert checked_hosts((" Etcd.Example.com.", "[fd00::1]", "*.etcd.svc", "localhost"))[:4] == (
        "etcd.example.com",
        "fd00::1",
        "*.etcd.svc",
        "localhost",
    )
    for bad in ("", "a b", "https://a", "a:2380", "-a", "a..b", "x" * 64, "é.de", "a\n"):
        with pytest.raises(BackstayError):
            checked_hosts((bad + " x",) if bad == "a\n" else (bad,))
    for days in (0, 36_501):
        with pytest.raises(BackstayError):
            make_plan(PkiOptions(Path("nowhere"), days=days), NOW)


def test_an_expired_certificate_is_renewed_with_its_key_and_names(tmp_path: Path) -> None:
    make(tmp_path, "cp1", "10.0.0.5", days=20)
    later, place = NOW + timedelta(days=40), SERVER.certificate_in(tmp_path)
    before, old = contents(tmp_path), load(place)
    assert Action.RENEW not in make(tmp_path, now=later).values()
    assert contents(tmp_path) == before
    actions = make(tmp_path, now=later, renews=True)
    assert actions.pop(AUTHORITY.name) is Action.KEEP
    assert set(actions.values()) == {Action.RENEW}
    changed = {path for path, content in contents(tmp_path).items() if before[path] != content}
    assert changed == {kind.certificate_in(tmp_path) for kind in KINDS if kind is not AUTHORITY}
    new = load(place)
    new.verify_directly_issued_by(load(AUTHORITY.certificate_in(tmp_path)))
    assert new.subject == old.subject
    assert new.public_key() == old.public_key()
    assert new.not_valid_after_utc == later + timedelta(days=365)
    of_names = x509.SubjectAlternativeName
    names = [each.extensions.get_extension_for_class(of_names).value for each in (old, new)]
    assert names[0] == names[1]


def test_an_expired_certificate_of_another_authority_is_not_renewed(tmp_path: Path) -> None:
    for name in ("own", "other"):
        make(tmp_path / name, "cp1", days=20)
    for file_in in (SERVER.certificate_in, SERVER.key_in):
        shutil.copy(file_in(tmp_path / "other"), file_in(tmp_path / "own"))
    with pytest.raises(BackstayError, match="was not issued by the certificate authority"):
        make(tmp_path / "own", now=NOW + timedelta(days=40), renews=True)


def test_a_name_that_is_added_during_a_renewal_is_normalised(tmp_path: Path) -> None:
    make(tmp_path, "cp1", days=20)
    make(tmp_path, " CP2", now=NOW + timedelta(days=40), renews=True)
    names = load(SERVER.certificate_in(tmp_path)).extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert "cp2" in names.get_values_for_type(x509.DNSName)
