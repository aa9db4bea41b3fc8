"""Notices that a host has other keys than the recovered cluster had, as after a new `kubeadm init`.

etcd has neither the CA nor the key that signs tokens. With new ones, the control plane is healthy, and nobody else gets in.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Sequence

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization

from backstay.backups.companions.paths import PKI, SERVICE_ACCOUNT_KEYS
from backstay.errors import BackstayError
from backstay.host.discovery import HostFiles
from backstay.recover.sources.authority import PUBLISHED, certificates_in
from backstay.recover.sources.member import LocalMember
from backstay.recover.sources.reader import Reading, caught
from backstay.repository.points.companions import CompanionFile
from backstay.sources.stored import StoredSource

_KEY = re.compile(rb"-----BEGIN [A-Z ]*KEY-----.+?-----END [A-Z ]*KEY-----", re.DOTALL)
_OF_TOKENS = "pods and pipelines with the token of a service account"
_OF_AUTHORITY = "kubelets, users and other clients with a certificate or kubeconfig of that cluster"


def lockout_notices(source: Reading, member: LocalMember, files: HostFiles) -> tuple[str, ...]:
    """Who will be locked out of the recovered cluster, and how to let them in. Empty if the host has the keys of `source`."""
    backup = (source.base or source).candidate
    saved = caught(backup.companions)
    if isinstance(saved, BackstayError) or not saved:
        return _without_saved_keys(source, member)
    locked_out = replaced_keys(saved, files)
    if not locked_out:
        return ()
    return (
        f"this host has other keys than the backup ({', '.join(locked_out)}), as after a new installation. That locks out "
        f"{'; and '.join(dict.fromkeys(locked_out.values()))}",
        f"to let them in, `{backup.command_for_companions('saved-keys')}`, with any --identity that you gave here, writes the "
        "saved keys, certificates and kubeconfigs. After the recovery, put them in the place of the new ones, and restart the "
        "control plane and the kubelet",
    )


def replaced_keys(saved: Sequence[CompanionFile], files: HostFiles) -> dict[str, str]:
    """The paths of the `saved` CAs and signing keys in whose place the host has others, each with those who depend on it.

    A renewed certificate keeps its key, and a bundle has both keys during a rotation. Neither locks anybody out.
    """
    replaced = {}
    for file in (file for file in saved if file.listed.kind == PKI):
        path = file.listed.path
        if path.endswith(SERVICE_ACCOUNT_KEYS):
            if _is_replaced(file, (path, path.removesuffix(".key") + ".pub"), files):
                replaced[path] = _OF_TOKENS
        elif path.endswith(("/ca.crt", "/ca.pem")) and _is_replaced(file, (path,), files):
            replaced[path] = _OF_AUTHORITY
    return replaced


def _without_saved_keys(source: Reading, member: LocalMember) -> tuple[str, ...]:
    """A snapshot alone still shows its CA, which the API server has published."""
    if not member.authorities:
        return ()
    if source.unread is not None:
        published = source.unread.authority
    else:
        item = StoredSource(source.store).get(PUBLISHED)
        published = item.value if item is not None else b""
    if not member.has_other_authority(published):
        return ()
    return (
        f"if this host was installed anew, its new keys lock out {_OF_AUTHORITY}; and {_OF_TOKENS}. To let them in, put the "
        "earlier keys, certificates and kubeconfigs back: this source does not have them",
    )


def _is_replaced(saved: CompanionFile, paths: Iterable[str], files: HostFiles) -> bool:
    present = b""
    for path in paths:
        with contextlib.suppress(OSError, ValueError):  # the preflight reports a missing file
            present += files.read_bytes(path)
    if not present or saved.content in present:
        return False
    old = _public_keys(saved.content)
    return bool(old) and not any(key in old for key in _public_keys(present))


def _public_keys(content: bytes) -> list[object]:
    keys: list[object] = [certificate.public_key() for certificate in certificates_in(content)]
    for pem in _KEY.findall(content):
        with contextlib.suppress(ValueError, TypeError, UnsupportedAlgorithm):  # damaged, or with a password
            if b"PRIVATE KEY" in pem:
                keys.append(serialization.load_pem_private_key(pem, password=None).public_key())
            else:
                keys.append(serialization.load_pem_public_key(pem))
    return keys
