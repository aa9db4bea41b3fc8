"""Notices that a host has other keys than the recovered cluster had, as after a new `kubeadm init`, and decides about them.

etcd has neither the CA nor the key that signs tokens. With new ones, the control plane is healthy, and nobody else gets in.
`saved_pki` puts the saved ones in place.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum, StrEnum, auto

from backstay.backups.companions.paths import PKI, SERVICE_ACCOUNT_KEYS
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.history.relation import Relation
from backstay.host import Host
from backstay.host.discovery import HostFiles
from backstay.host.manual import ManualHost
from backstay.recover.host.pki_change import has_other_keys, is_internal, public_key_path
from backstay.recover.host.plan import PkiAction
from backstay.recover.host.saved_pki import awaited_pki, change_on, pki_among
from backstay.recover.sources.authority import PUBLISHED
from backstay.recover.sources.comparison import SourceComparison
from backstay.recover.sources.member import LocalMember
from backstay.recover.sources.reader import LOCKED, Reading, caught
from backstay.repository.points.companions import CompanionFile
from backstay.sources.stored import StoredSource

_OF_TOKENS = "pods and pipelines with the token of a service account"
_OF_AUTHORITY = "kubelets, users and other clients with a certificate or kubeconfig of that cluster"


class PkiWish(StrEnum):
    """The value of --pki. Without the option, a person gets an `OFFER` in the plan, and a script has `NONE`."""

    RESTORE = "restore"
    KEEP = "keep"
    OFFER = "offer"
    NONE = ""


class Reason(Enum):
    """What etcd's present data shows about the other keys."""

    NEW_INSTALLATION = auto()
    """It is a new cluster."""
    ROTATION = auto()
    """It is the saved cluster, so its clients have got the new keys."""
    UNKNOWN = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class Lockout:
    """The other keys of a host. `saved` are the files that can replace them; `notices` say who stays locked out anyway."""

    reason: Reason = Reason.UNKNOWN
    saved: dict[str, bytes] = field(default_factory=dict, repr=False)
    notices: tuple[str, ...] = ()

    def action(self, wish: PkiWish, *, is_whole_cluster: bool = True) -> PkiAction:
        """Keys change unasked only after a new installation, and only if the plan has all hosts, which must agree on them."""
        if not self.saved:
            return PkiAction.NONE
        is_offered = wish is PkiWish.OFFER and self.reason is Reason.NEW_INSTALLATION and is_whole_cluster
        if wish is PkiWish.RESTORE or is_offered:
            return PkiAction.RESTORE
        return PkiAction.KEEP_ROTATED if self.reason is Reason.ROTATION else PkiAction.KEEP


NO_LOCKOUT = Lockout()


def find_lockout(source: Reading, comparison: SourceComparison, host: Host, files: HostFiles, now: datetime) -> Lockout:
    """`NO_LOCKOUT` if the host has the keys of `source`."""
    backup = (source.base or source).candidate
    companions = caught(backup.companions)
    if isinstance(companions, BackstayError) or not companions:
        notices = _without_saved_keys(source, comparison.member, needs_key=isinstance(companions, LOCKED))
        return Lockout(reason=_reason(source, comparison), notices=notices) if notices else NO_LOCKOUT
    replaced = replaced_keys(companions, files)
    if not replaced:
        return NO_LOCKOUT
    saved = pki_among(companions)
    changed = {} if isinstance(host, ManualHost) else change_on(host, saved, now).files
    notices = ()
    if left := {path: who for path, who in replaced.items() if not _is_among(path, changed, files)}:
        notices = (
            f"the saved keys cannot replace {', '.join(left)}, so {'; and '.join(dict.fromkeys(left.values()))} "
            f"are locked out. `{backup.command_for_companions('saved-keys')}` writes the saved files",
        )
    reason = _reason(source, comparison)
    if reason is Reason.ROTATION and changed and awaited_pki(host, LocalDisk(), now) is not None:
        reason = Reason.UNKNOWN  # an earlier recovery has put the saved data beside the keys of a new installation
    return Lockout(reason=reason, saved=saved if changed else {}, notices=notices)


def with_awaited_keys(
    lockout: Lockout, source: Reading, comparison: SourceComparison, host: Host, now: datetime
) -> Lockout:
    """For --pki restore. After a recovery that has left the keys of a new installation, the backups have only those."""
    awaited = None if lockout.saved else awaited_pki(host, LocalDisk(), now)
    if awaited is None or _reason(source, comparison) is Reason.NEW_INSTALLATION:
        return lockout
    return Lockout(saved=awaited.read())


def replaced_keys(saved: Sequence[CompanionFile], files: HostFiles) -> dict[str, str]:
    """The paths of the `saved` CAs and signing keys in whose place the host has others, each with those who depend on it."""
    replaced = {}
    pki = {file.listed.path: file for file in saved if file.listed.kind == PKI}
    for path, file in pki.items():
        if is_internal(path, pki):
            continue
        if path.endswith(SERVICE_ACCOUNT_KEYS):
            if _is_replaced(file, (path, public_key_path(path)), files):
                replaced[path] = _OF_TOKENS
        elif path.endswith(("/ca.crt", "/ca.pem")) and _is_replaced(file, (path,), files):
            replaced[path] = _OF_AUTHORITY
    return replaced


def _is_among(path: str, others: Iterable[str], files: HostFiles) -> bool:
    return any(files.path(path).resolve() == files.path(other).resolve() for other in others)


def _reason(source: Reading, comparison: SourceComparison) -> Reason:
    own = [one for one in comparison.reader.candidates if comparison.is_own(one)]
    comparison.add(own)
    for state in filter(None, map(comparison.states.get, own)):
        relation = state.relation_to(source.state)
        if state.fingerprint.is_empty or relation is Relation.UNRELATED:
            return Reason.NEW_INSTALLATION
        if relation.contains:
            return Reason.ROTATION
    return Reason.UNKNOWN


def _without_saved_keys(source: Reading, member: LocalMember, *, needs_key: bool) -> tuple[str, ...]:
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
    remedy = "put its keys, certificates and kubeconfigs back: this source does not have them"
    if needs_key:
        remedy = "add the --identity that decrypts the saved keys"
    return (
        f"this host has another CA than the saved cluster, which locks out its nodes and users. To let them in, {remedy}",
    )


def _is_replaced(saved: CompanionFile, paths: Iterable[str], files: HostFiles) -> bool:
    present = b""
    for path in paths:
        with contextlib.suppress(OSError, ValueError):  # the preflight reports a missing file
            present += files.read_bytes(path)
    return has_other_keys(saved.content, present)
