"""etcdctl of four releases, unchanged, says the same of `backstay serve` as of a real etcd 3.7.3: words and exit codes.

The invocations are data (`etcdctl_script`); ids, times and sizes are taken out there. CI replays the newest
etcdctl, and `make soak` the earlier ones.
"""

import os
from pathlib import Path

import pytest
import trustme

from tests.compat.etcdctl_script import GROWING, MUTUAL, STEPS
from tests.support.etcd.etcd_process import Tls
from tests.support.harness import peers
from tests.support.server.etcdctl_comparison import RELEASES, compare


@pytest.mark.slow
def test_etcdctl_cannot_tell_backstay_from_etcd(tmp_path: Path) -> None:
    compare(peers.peer(RELEASES[-1]), STEPS, tmp_path, None)


def test_unstarted_members_are_added_and_removed_with_the_same_output(tmp_path: Path) -> None:
    compare(peers.peer(RELEASES[-1]), GROWING, tmp_path, None)


@pytest.mark.parametrize("release", peers.each_release(RELEASES))
def test_etcdctl_with_client_certificates_cannot_tell(release: str, tmp_path: Path) -> None:
    compare(peers.peer(release), MUTUAL, tmp_path, certificates(tmp_path))


def certificates(place: Path) -> Tls:
    """A server's certificate and a client's, whose common name is `root`."""
    authority = trustme.CA()
    issued = {
        "server": authority.issue_cert("127.0.0.1", "localhost"),
        "client": authority.issue_cert("client.invalid", common_name="root"),
    }
    authority.cert_pem.write_to_path(str(place / "ca.pem"))
    for name, certificate in issued.items():
        (place / f"{name}.pem").write_bytes(b"".join(pem.bytes() for pem in certificate.cert_chain_pems))
        certificate.private_key_pem.write_to_path(str(place / f"{name}-key.pem"))
        os.chmod(place / f"{name}-key.pem", 0o600)
    files = ("ca.pem", "server.pem", "server-key.pem", "client.pem", "client-key.pem")
    return Tls(*(place / name for name in files))
