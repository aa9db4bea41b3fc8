"""Success conditions for the `certificates` lab: the certificates are valid, were issued by the original CA and have
been loaded by every process.

Each condition is a function that returns an empty string if it is met, otherwise a one-sentence diagnosis.
"""

from datetime import UTC, datetime, timedelta

from backstay.cluster.certificates.generate import is_issued_by, is_key_of
from backstay.cluster.certificates.layout import AUTHORITY
from backstay.lab.cluster.certificates import read_pair
from backstay.lab.cluster.control_plane import PKI
from backstay.lab.cluster.restore_check import why_no_etcd, why_not_state_of
from backstay.lab.cluster.scene import Scene
from backstay.lab.definition import Fact, once
from backstay.lab.labs.certificates.state import EXPIRED
from backstay.runtime import file_status

_LEFT = timedelta(days=30)


def answer(scene: Scene, word: str) -> str:
    """Check the learner's answer against the number of expired certificates (2). Returns a hint if the answer is wrong,
    otherwise an empty string.
    """
    if word.lower() in ("2", "two"):
        return ""
    return "Check all of the certificates: kubeadm certs check-expiration"


def old_authority(scene: Scene) -> str:
    """Check that the original CA, which clients trust, has not been replaced."""
    path = AUTHORITY.certificate_in(scene.path(PKI))
    if not file_status.exists(path) or path.read_text() != scene.truth["authority"]:
        return "etcd/ca.crt contains a new CA, so clients that trust the old one are locked out"
    return ""


@once
def why_invalid(scene: Scene) -> str:
    """Check whether the two expired certificates have been renewed correctly. Return a diagnosis if the original CA was
    replaced, or if either certificate is unreadable, expires within 30 days, does not match its private key or was not
    issued by that CA. Otherwise, return an empty string.
    """
    if problem := old_authority(scene):
        return problem
    directory = scene.path(PKI)
    authority = read_pair(AUTHORITY, directory).certificate
    old = []
    for kind in EXPIRED:
        try:
            pair = read_pair(kind, directory)
        except (OSError, ValueError) as problem:
            return f"{kind.place}.crt or its private key cannot be read: {problem}"
        if not is_key_of(pair.key, pair.certificate):
            return f"{kind.place}.key does not match {kind.place}.crt"
        if not is_issued_by(pair.certificate, authority):
            return f"{kind.place}.crt was not issued by the CA in etcd/ca.crt"
        if pair.certificate.not_valid_after_utc < datetime.now(UTC) + _LEFT:
            old.append(kind.place)
    if len(old) == 1:
        side = "the API server's" if "apiserver" in old[0] else "etcd's"
        return (
            f"only one of the two expired certificates was renewed, and {old[0]}.crt is still expired; check {side} "
            "certificate"
        )
    return f"{' and '.join(old)} have expired" if old else ""


def is_ready(scene: Scene) -> str:
    """Check that the API server is ready and can connect to etcd."""
    if why_invalid(scene):
        return "fix the certificates first"
    if scene.running("etcd") is None:
        return why_no_etcd(scene)
    if scene.running("kube-apiserver") is None:
        return "the API server is not running; check that you have moved its manifest back"
    if scene.api_server_status() == 200:
        return ""
    if not scene.serves:
        return "etcd is still using the old certificate; restart it"
    return "the API server is still using the old certificate because it reads its files only when it starts"


def demands_certificates(scene: Scene) -> str:
    """Check that etcd still requires client certificates."""
    container = scene.running("etcd")
    if container is not None and "--client-cert-auth=true" in container.command:
        return ""
    return "etcd no longer requires client certificates, so every user of this host can read every Secret"


FACTS = (
    Fact("every certificate is valid for at least a month and was issued by the original CA", why_invalid),
    Fact("the API server is ready", is_ready),
    Fact("etcd requires client certificates", demands_certificates, is_kept=True),
    Fact(
        "the data is unchanged",
        lambda scene: why_not_state_of(scene, scene.truth["values"], "this morning's data"),
        is_kept=True,
    ),
)
