"""Pure functions that compute the file changes needed to restore the CAs from a backup, including etcd's CA, on a host.

The CAs and the service account signing key are taken from the backup, as are certificates and kubeconfigs that are
still valid for this host. Any other certificate is reissued by the backed-up CA. It keeps the host's private key, and
normally gets the backed-up subject and the old and new SANs.
"""

import base64
import binascii
import contextlib
import re
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime, timedelta
from functools import partial
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.x509.oid import NameOID

from backstay.backups.companions.paths import SERVICE_ACCOUNT_KEYS, has_cluster_keys
from backstay.backups.companions.places import keys_of
from backstay.cluster.certificates import generate
from backstay.https.certificate_names import alternative_names
from backstay.recover.host.changed_files import Files
from backstay.recover.host.relocation import Relocation, reissue
from backstay.recover.sources.authority import CERTIFICATE, certificates_in

_KEY = re.compile(rb"-----BEGIN [A-Z ]*KEY-----.+?-----END [A-Z ]*KEY-----", re.DOTALL)
_EMBEDDED = re.compile(rb"""((?:certificate-authority|client-certificate)-data["']?:\s*["']?)([A-Za-z0-9+/=]+)""")
_SERVER = re.compile(rb"""\bserver["']?:\s*["']?([^\s"',]+)""")
_LEAST_VALIDITY = timedelta(days=30)
"""The minimum remaining validity for reusing a backed-up certificate. A certificate that expires sooner is used only if
a new one cannot be signed.
"""


class PkiChange(NamedTuple):
    """A planned change to the PKI files. `files` contains the new content of each file that changes.

    `left` lists the CAs that are not restored, either because the backed-up CA has expired or because some of the
    host's files could not be migrated to it.
    """

    files: Files
    left: tuple[str, ...] = ()


class _Authority(NamedTuple):
    """A CA file that differs between the host and the backup. `present` contains the certificates in the host's file.
    `saved` and `key` are the CA certificate and private key from the backup.
    """

    path: str
    present: Sequence[x509.Certificate]
    saved: x509.Certificate
    content: bytes
    key: bytes


class _CannotFollow(Exception):
    """Raised if the host cannot switch to the backed-up CA because a file that depends on its current CA cannot be migrated."""

    def __init__(self, authority: _Authority) -> None:
        self.authority = authority


def change_to_saved(saved: Files, present: Files, now: datetime, relocation: Relocation | None = None) -> PkiChange:
    """Compute the file changes that switch the host to the backed-up CAs and signing key. A CA is replaced only if all
    of the certificates that it issued can be replaced too.
    """
    authorities = list(_replaced_authorities(saved, present))
    left = [one.path for one in authorities if one.saved.not_valid_after_utc <= now]
    while True:
        try:
            changing = [one for one in authorities if one.path not in left]
            files = {**_Signer(changing, saved, present, now, relocation).files(), **_token_keys(saved, present)}
        except _CannotFollow as problem:
            left += [one.path for one in authorities if one.present == problem.authority.present]
            continue
        return PkiChange({path: new for path, new in files.items() if new != present.get(path)}, tuple(left))


def is_internal(path: str, saved: Iterable[str]) -> bool:
    """Check whether `path` is one of etcd's own files in a backup of a Kubernetes cluster. `saved` lists the paths in
    the backup.
    """
    return "etcd" in path and has_cluster_keys(saved)


def has_other_keys(saved: bytes, present: bytes) -> bool:
    """Check whether the host's PEM file (`present`) has entirely different public keys from the backed-up file
    (`saved`). Returns False if the host's file is empty or the backed-up file contains no keys.

    A renewed certificate is not treated as different, because it keeps its key. Neither is a bundle that contains both
    the old and the new key during a rotation.
    """
    if not present or saved in present:
        return False
    old = _public_keys(saved)
    return bool(old) and not any(key in old for key in _public_keys(present))


def public_key_path(token_key: str) -> str:
    """Return the path of the public key that the API server uses to verify service account tokens, given the path of
    the signing key.
    """
    return token_key.removesuffix(".key") + ".pub"


class _Signer:
    """Migrates the host's certificates and kubeconfigs to the given backed-up CAs."""

    def __init__(
        self,
        authorities: Sequence[_Authority],
        saved: Files,
        present: Files,
        now: datetime,
        relocation: Relocation | None,
    ) -> None:
        self._relocation = relocation
        self._authorities = authorities
        self._saved = saved
        self._present = present
        self._now = now

    def files(self) -> dict[str, bytes]:
        """Return the new file contents, keyed by path. Raises `_CannotFollow` if a file cannot be migrated."""
        files: dict[str, bytes] = {}
        for authority in self._authorities:
            files |= self._of_authority(authority)
        for path in self._present.keys() - files.keys():
            files |= self._following(path)
        return files

    def _of_authority(self, authority: _Authority) -> Files:
        files = {authority.path: authority.content}
        for path in keys_of(authority.path):
            if path in self._present:
                if not authority.key:
                    raise _CannotFollow(authority)
                files[path] = authority.key
        return files

    def _following(self, path: str) -> Files:
        """Migrate the file at `path` to the backed-up CAs. Returns its new content, plus its private key if the key
        changes too. The result is empty if the file does not depend on a replaced CA.
        """
        content = self._present[path]
        try:
            signed = self._signed(content, _leaf_of(self._saved.get(path, b"")))
        except _CannotFollow:
            if saved := self._saved_instead(path, valid_until=self._now):
                return saved
            raise
        if signed == content:
            return {}
        return self._saved_instead(path, valid_until=self._now + _LEAST_VALIDITY) or {path: signed}

    def _signed(self, content: bytes, saved: x509.Certificate | None) -> bytes:
        """Rewrite a file's `content` to use the backed-up CAs: replace its CA certificates and reissue its other
        certificates. `saved` is the certificate that the backup has at the same path.
        """
        signed_block = partial(self._signed_block, saved)

        def embedded(found: re.Match[bytes]) -> bytes:
            pem = _decoded(found[2])
            signed = CERTIFICATE.sub(signed_block, pem)
            return found[0] if signed == pem else found[1] + base64.b64encode(signed)

        return _EMBEDDED.sub(embedded, CERTIFICATE.sub(signed_block, content))

    def _signed_block(self, saved: x509.Certificate | None, found: re.Match[bytes]) -> bytes:
        for certificate in certificates_in(found[0]):
            for authority in self._authorities:
                if any(certificate.public_key() == one.public_key() for one in authority.present):
                    return authority.content.strip()
                if any(generate.is_issued_by(certificate, one) for one in authority.present):
                    return generate.certificate_pem(self._reissue(certificate, saved, authority)).strip()
        return found[0]

    def _reissue(
        self, present: x509.Certificate, saved: x509.Certificate | None, authority: _Authority
    ) -> x509.Certificate:
        if not authority.key:
            raise _CannotFollow(authority)
        subject = present.subject
        names = alternative_names(present)
        # Use the backed-up subject because the restored role bindings refer to its user and groups. Kubelet
        # certificates keep their subject so that the node's identity does not change.
        if saved is not None and not generate.is_authority(present) and not _is_of_node(present):
            subject = self._relocation.subject(saved.subject) if self._relocation else saved.subject
            names = [*alternative_names(saved), *names]
        return reissue(
            present,
            generate.Issuer(authority.saved, generate.read_key(authority.key)),
            subject=subject,
            names=names,
            key=present.public_key(),
            validity=generate.Validity(present.not_valid_before_utc, present.not_valid_after_utc),
        )

    def _saved_instead(self, path: str, *, valid_until: datetime) -> Files:
        """Return the backed-up certificate file for `path` and its private key, if they can replace the current ones.
        The backed-up certificate must have the same purpose as the current certificate and cover all of its names.
        Otherwise, return an empty mapping.
        """
        saved = self._saved.get(path, b"")
        present = self._present[path]
        old = _leaf_of(saved)
        new = _leaf_of(present)
        if old is None or new is None or old.not_valid_after_utc <= valid_until:
            return {}
        if not any(generate.is_issued_by(old, authority.saved) for authority in self._authorities):
            return {}
        if _common_names(old) != _common_names(new) or not set(alternative_names(new)) <= set(alternative_names(old)):
            return {}
        if _SERVER.findall(saved) != _SERVER.findall(present):
            return {}
        beside = [key for key in keys_of(path) if key in self._present and _is_key_of(self._present[key], new)]
        if not all(_is_key_of(self._saved.get(key, b""), old) for key in beside):
            return {}
        has_own_key = _EMBEDDED.search(saved) is not None or _is_key_of(saved, old)
        return {one: self._saved[one] for one in (path, *beside)} if beside or has_own_key else {}


def _replaced_authorities(saved: Files, present: Files) -> Iterator[_Authority]:
    for path in sorted(saved.keys() & present.keys()):
        old = list(certificates_in(saved[path]))
        new = list(certificates_in(present[path]))
        if old and new and all(map(generate.is_authority, (*old, *new))) and has_other_keys(saved[path], present[path]):
            key = next((content for content in saved.values() if _is_key_of(content, old[0])), b"")
            yield _Authority(path=path, present=new, saved=old[0], content=saved[path], key=key)


def _token_keys(saved: Files, present: Files) -> Files:
    files = {}
    for path in (path for path in saved.keys() & present.keys() if path.endswith(SERVICE_ACCOUNT_KEYS)):
        public = public_key_path(path)
        if not has_other_keys(saved[path], present[path] + present.get(public, b"")):
            continue
        if public not in present:
            files[path] = saved[path]
        elif public in saved:
            files |= {path: saved[path], public: saved[public]}
    return files


def _leaf_of(content: bytes) -> x509.Certificate | None:
    """Return the first non-CA certificate in a PEM file or kubeconfig."""
    pems = b"\n".join((content, *(_decoded(data) for _, data in _EMBEDDED.findall(content))))
    return next((one for one in certificates_in(pems) if not generate.is_authority(one)), None)


def _decoded(data: bytes) -> bytes:
    try:
        return base64.b64decode(data)
    except binascii.Error:
        return b""


def _common_names(certificate: x509.Certificate) -> list[x509.NameAttribute[str | bytes]]:
    """Return the common names in a certificate's subject.

    When deciding whether a backed-up certificate can replace the current one, the subjects' groups are deliberately not
    compared, because the restored RBAC roles are bound to the groups in the backed-up certificate.
    """
    return certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)


def _is_of_node(certificate: x509.Certificate) -> bool:
    return any(str(name.value).startswith("system:node:") for name in _common_names(certificate))


def _is_key_of(content: bytes, certificate: x509.Certificate) -> bool:
    try:
        return b"PRIVATE KEY" in content and generate.is_key_of(generate.read_key(content), certificate)
    except ValueError, UnsupportedAlgorithm:
        return False


def _public_keys(content: bytes) -> list[object]:
    keys: list[object] = [certificate.public_key() for certificate in certificates_in(content)]
    for pem in _KEY.findall(content):
        # Skip keys that are corrupt or password-protected.
        with contextlib.suppress(ValueError, TypeError, UnsupportedAlgorithm):
            if b"PRIVATE KEY" in pem:
                keys.append(serialization.load_pem_private_key(pem, password=None).public_key())
            else:
                keys.append(serialization.load_pem_public_key(pem))
    return keys
