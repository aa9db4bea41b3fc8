"""Detects that a host's CAs differ from the recovered cluster's CAs, and decides whether to restore the backed-up
control-plane files.

etcd does not contain the CA or the service account signing key. If they have been regenerated, the control plane is
healthy but nodes and users cannot connect to it. Restoring the old CA is also harmful if it was rotated intentionally,
so by default it is restored only if the host is known to have been reinstalled. `saved_pki` installs the files.
"""

import contextlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum

from backstay import errors
from backstay.backups.companions.paths import SERVICE_ACCOUNT_KEYS
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.formats.membership import Member
from backstay.history.relation import Relation
from backstay.host import Host
from backstay.host.discovery import HostFiles
from backstay.host.manual import ManualHost
from backstay.recover.host.changed_files import Files
from backstay.recover.host.manifest_flags import differing_portable_flags
from backstay.recover.host.pki_change import has_other_keys, is_internal, public_key_path
from backstay.recover.host.plan import PkiAction
from backstay.recover.host.saved_pki import ControlPlaneChange, SavedControlPlane, awaited_pki, change_on, present_files
from backstay.recover.sources.authority import PUBLISHED
from backstay.recover.sources.candidate import Candidate, Kind
from backstay.recover.sources.comparison import SourceComparison
from backstay.recover.sources.member import LocalMember
from backstay.recover.sources.reader import LOCKED, Reading, caught
from backstay.sources.stored import StoredSource

_OF_TOKENS = "pods and pipelines that use a service account token"
_OF_AUTHORITY = "kubelets, users and other clients that use a certificate or kubeconfig from that cluster"
_AUTHORITIES = ("/ca.crt", "/ca.pem")
CLUSTER_KEYS = (*SERVICE_ACCOUNT_KEYS, *_AUTHORITIES)
"""The path suffixes of the CA and signing key files that must be identical on all control-plane hosts."""


class PkiWish(StrEnum):
    """The value of the `--pki` option."""

    RESTORE = "restore"
    KEEP = "keep"
    NONE = ""


AskPki = Callable[[str], PkiWish]
"""A callback that asks the operator whether to use the host's or the backup's CAs and signing keys. Its argument is the
reason for asking. It returns the operator's choice, or `NONE` if prompting is not possible.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Lockout:
    """The differences between a host's CAs and signing keys and the recovered cluster's, and the options for resolving them."""

    default: PkiAction = PkiAction.NONE
    """The action to take if `--pki` is not specified."""
    doubt: str = ""
    """The reason why the operator must choose, if the `default` action is to ask."""
    is_reinstalled: bool = False
    saved: SavedControlPlane | None = None
    """The backed-up control-plane files that can replace the host's files."""
    change: ControlPlaneChange = ControlPlaneChange({})  # noqa: RUF009 - immutable
    notices: tuple[str, ...] = ()
    """Notices about the parts of the control plane that cannot be restored and the clients that are locked out as a result."""

    def action(self, wish: PkiWish) -> PkiAction:
        """Return the action to take for the CAs and signing keys, given the `--pki` option."""
        if self.saved is None:
            return PkiAction.NONE
        if wish is PkiWish.RESTORE:
            return PkiAction.RESTORE
        if wish is PkiWish.KEEP and self.default is not PkiAction.KEEP_ROTATED:
            return PkiAction.KEEP
        return self.default


NO_LOCKOUT = Lockout()


@dataclass(frozen=True, slots=True, kw_only=True)
class HostEvidence:
    """The evidence for deciding whether a host was reinstalled. It is gathered when the host's CAs or signing keys
    differ from the backup.
    """

    name: str
    saved_names: Sequence[str]
    """The names of the control-plane nodes in the backup."""
    is_unused: bool
    """Whether the host's etcd is known to contain only the objects that `kubeadm init` creates."""
    kept_keys: Sequence[str] = ()
    """The backed-up CAs and signing keys that the host still has. They are evidence against a reinstallation, because a
    reset followed by `kubeadm init` would have replaced all of them.
    """
    unread_backups: Sequence[str] = ()
    """The backups that may contain the host's CA but could not be checked."""
    successors: Sequence[str] = ()
    """Other backups that show that the CA in the recovery source is outdated, because a cluster has since been in use
    with a different CA.
    """
    absent_hosts: Sequence[str] = ()
    """The control-plane hosts that are not included in the recovery plan."""

    def why_not_reinstalled(self) -> str:
        """Return the reason why the host is not considered reinstalled, or an empty string if it is."""
        if self.name not in self.saved_names:
            return f"{self.name} is not a control-plane node of the backed-up cluster"
        if not self.is_unused:
            return f"etcd on {self.name} is not a new, unused cluster"
        if self.kept_keys:
            return (
                f"{self.kept_keys[0]} on {self.name} still matches the backup, which suggests that the host's other "
                "keys may have been rotated intentionally"
            )
        if self.successors:
            return f"{self.successors[0]} shows that the saved CA has been replaced"
        if self.unread_backups:
            return f"{self.unread_backups[0]} could not be checked for a CA rotation"
        if self.absent_hosts:
            return f"this plan does not include {', '.join(self.absent_hosts)}"
        return ""


def find_lockout(
    source: Reading,
    comparison: SourceComparison,
    host: Host,
    files: HostFiles,
    now: datetime,
    *,
    name: str,
    members: Sequence[Member],
    absent_hosts: Sequence[str],
) -> Lockout:
    """Compare this host's CAs and signing keys with the ones that were backed up with the recovery source. `name` is
    the host's name, and `members` lists the backed-up cluster's etcd members.
    """
    backup = (source.base or source).candidate
    companions = caught(backup.companions)
    if isinstance(companions, BackstayError) or not companions:
        notices = _without_saved_keys(source, comparison.member, needs_key=isinstance(companions, LOCKED))
        return (
            Lockout(is_reinstalled=comparison.has_new_cluster(source.state), notices=notices) if notices else NO_LOCKOUT
        )
    saved = SavedControlPlane.of(companions, (url for member in members for url in member.client_urls))
    replaced = replaced_keys(saved.files, files)
    if not replaced:
        return Lockout(notices=_lost_flags(source, comparison, saved.files, files))
    change = ControlPlaneChange({}) if isinstance(host, ManualHost) else change_on(host, files, saved, now)
    history = _key_history(source, comparison, saved.files, list(replaced), files)
    # A backup that already contains the host's current keys normally shows that the CA was rotated on purpose. This is
    # not true after a recovery with `--pki keep`, because later backups combine the restored data with the new
    # installation's keys.
    is_rotated = bool(history.holders) and awaited_pki(host, LocalDisk(), now) is None
    evidence = HostEvidence(
        name=name,
        saved_names=[member.name for member in members],
        is_unused=comparison.has_new_cluster(source.state),
        kept_keys=kept_keys(saved.files, files),
        unread_backups=history.unread,
        successors=history.successors,
        absent_hosts=absent_hosts,
    )
    doubt = "" if is_rotated else evidence.why_not_reinstalled()
    if is_rotated:
        default = PkiAction.KEEP_ROTATED
    elif doubt:
        default = PkiAction.ASK
    else:
        default = PkiAction.RESTORE
    return Lockout(
        default=default,
        doubt=doubt,
        is_reinstalled=evidence.is_unused and not is_rotated and not evidence.kept_keys,
        saved=saved if change.files else None,
        change=change,
        notices=() if is_rotated else _irreplaceable(replaced, change, files, backup),
    )


def earlier_lockout(host: Host, files: HostFiles, now: datetime) -> Lockout:
    """Check whether the cluster's original clients are locked out because an earlier recovery kept the host's new CAs.
    Returns `NO_LOCKOUT` if they are not.

    Backups taken after that recovery contain only the new keys, so they cannot be used to detect the lockout.
    """
    awaited = awaited_pki(host, LocalDisk(), now)
    if awaited is None:
        return NO_LOCKOUT
    saved = awaited.read()
    return Lockout(default=PkiAction.KEEP, saved=saved, change=change_on(host, files, saved, now))


def undecided_error(doubt: str) -> BackstayError:
    """Return the error to raise if the operator has not chosen which CAs and signing keys to use."""
    return errors.SourceUnclear(
        "this host and the backup have different CAs or service account signing keys, so you must choose which keys to use",
        why=doubt,
        next_step="rerun the command with `--pki restore` to restore the saved keys, which allows the nodes and "
        "users of the backed-up cluster to connect. To keep the current keys instead, for example because the old "
        "keys were compromised, use `--pki keep`",
    )


def replaced_keys(saved: Files, files: HostFiles) -> dict[str, str]:
    """Return the paths of the client-facing CAs and signing keys that differ from the backup, mapped to a description
    of the affected clients.
    """
    replaced = {}
    for path in _cluster_keys(saved):
        if has_other_keys(saved[path], _present_keys(path, files)):
            replaced[path] = _OF_TOKENS if path.endswith(SERVICE_ACCOUNT_KEYS) else _OF_AUTHORITY
    return replaced


def kept_keys(saved: Files, files: HostFiles) -> list[str]:
    """Return the paths of the backed-up CAs and signing keys that are unchanged on the host. Only directories in which
    another CA or key has been replaced are considered, so the result is empty if nothing was replaced.
    """
    replaced = replaced_keys(saved, files)
    directories = {path.rpartition("/")[0] for path in replaced}
    beside = (path for path in _cluster_keys(saved) if path.rpartition("/")[0] in directories)
    return [path for path in beside if path not in replaced and _present_keys(path, files)]


def _cluster_keys(saved: Files) -> list[str]:
    return [path for path in saved if path.endswith(CLUSTER_KEYS) and not is_internal(path, saved)]


def _present_keys(path: str, files: HostFiles) -> bytes:
    content = b""
    paths = [path]
    if path.endswith(SERVICE_ACCOUNT_KEYS):
        paths.append(public_key_path(path))
    for one in paths:
        with contextlib.suppress(OSError, ValueError):  # The preflight checks report missing files.
            content += files.read_bytes(one)
    return content


@dataclass(frozen=True, slots=True)
class _KeyHistory:
    """The backups, by title, that cast doubt on whether the host's keys differ because it was reinstalled."""

    holders: list[str] = field(default_factory=list)
    """Backups of the same cluster that already contain the CAs or signing keys that the host has now."""
    successors: list[str] = field(default_factory=list)
    """Other backups that show that the CAs or signing keys in the recovery source have since been replaced. Such a
    backup is one of the following:

    * A later backup of the same data that has different keys.
    * A backup of another cluster that was in use with the host's current keys.
    """
    unread: list[str] = field(default_factory=list)
    """Backups that could not be checked."""


def _key_history(
    source: Reading, comparison: SourceComparison, saved: Files, paths: Sequence[str], files: HostFiles
) -> _KeyHistory:
    """Search the backups for the CAs and signing keys that the host uses now. Also look for signs that the keys in the
    recovery source (`saved`) were later replaced.
    """
    history = _KeyHistory()
    authorities = [path for path in paths if path.endswith(_AUTHORITIES)] or paths
    for backup, relation in _backups_in_use(source, comparison):
        # Only a backup that is newer than the recovery source can show that the source's CA has been replaced.
        is_later = backup.time is None or source.time is None or backup.time > source.time
        companions = caught(backup.companions)
        if isinstance(companions, BackstayError):
            if is_later and relation is not Relation.UNRELATED:
                history.unread.append(backup.title)
            continue
        other = SavedControlPlane.of(companions).files
        if not _contains_keys(other, authorities, files):
            has_successor = any(has_other_keys(saved[path], other[path]) for path in authorities if path in other)
            if has_successor and is_later and relation.contains:
                history.successors.append(backup.title)
        elif relation is Relation.UNRELATED:
            history.successors.append(backup.title)
        elif relation is Relation.UNKNOWN:
            history.unread.append(backup.title)
        else:
            history.holders.append(backup.title)
    return history


def _backups_in_use(source: Reading, comparison: SourceComparison) -> Iterator[tuple[Candidate, Relation]]:
    """Yield each backup and how its data relates to `source`. Backups of a new cluster that was never used are normally
    skipped.
    """
    backups = [one for one in comparison.reader.candidates if one.kind is Kind.BACKUP and one.backup is None]
    comparison.add(backup.newest for backup in backups if not backup.is_last_resort)
    for backup in backups:
        state = comparison.states.get(backup.newest)
        relation = Relation.UNKNOWN if state is None else state.relation_to(source.state)
        if relation.contains or not comparison.is_unused(backup.newest):
            yield backup, relation


def _contains_keys(saved: Files, paths: Sequence[str], files: HostFiles) -> bool:
    return all(path in saved for path in paths) and replaced_keys(saved, files).keys().isdisjoint(paths)


def _lost_flags(source: Reading, comparison: SourceComparison, saved: Files, files: HostFiles) -> tuple[str, ...]:
    """Return a notice that lists the control-plane flags that differ from the backup and were not restored.

    This happens if the operator copied the backed-up keys to a reinstalled host before running `kubeadm init`. The
    recovery restores the flags only together with the keys, and in this case the keys do not need to be restored.
    """
    flags = differing_portable_flags(saved, present_files(files, saved))
    if not flags or not comparison.has_new_cluster(source.state):
        return ()
    if not any(comparison.is_own(one) and comparison.is_fresh(one) for one in comparison.reader.candidates):
        # The host was not reinstalled; only etcd's data was wiped. The flags must therefore differ because the operator
        # changed them.
        return ()
    command = (source.base or source).candidate.command_for_companions("saved-files")
    return (
        "the control-plane flags were not restored, because the new installation already uses the keys from the "
        f"backup. These flags differ from the backup: {', '.join(flags)}. To extract the backed-up manifests, run "
        f"`{command}`",
    )


def _irreplaceable(
    replaced: dict[str, str], change: ControlPlaneChange, files: HostFiles, backup: Candidate
) -> tuple[str, ...]:
    left = {path: who for path, who in replaced.items() if not _is_among(path, change.files, files)}
    if not left:
        return ()
    return (
        f"{', '.join(left)} cannot be replaced with the saved keys, so {'; and '.join(dict.fromkeys(left.values()))} "
        f"are locked out. `{backup.command_for_companions('saved-keys')}` extracts the saved files",
    )


def _is_among(path: str, others: Iterable[str], files: HostFiles) -> bool:
    return any(files.path(path).resolve() == files.path(other).resolve() for other in others)


def _without_saved_keys(source: Reading, member: LocalMember, *, needs_key: bool) -> tuple[str, ...]:
    """Return a notice if this host's CA differs from the original cluster's CA, because the original cluster's clients
    would be locked out.

    This check is for recovery sources without readable control-plane files. The API server publishes its CA in etcd, so
    the original CA can be read from the etcd data instead.
    """
    if not member.authorities:
        return ()
    if source.unread is not None:
        published = source.unread.authority
    else:
        item = StoredSource(source.store).get(PUBLISHED)
        published = item.value if item is not None else b""
    if not member.has_other_authority(published):
        return ()
    remedy = (
        "restore the original cluster's keys, certificates and kubeconfigs separately, because this source does not "
        "contain them"
    )
    if needs_key:
        remedy = "add --identity with the private key that decrypts the saved keys"
    return (
        "the nodes and users of the backed-up cluster are locked out because this host has a different CA. To "
        f"restore their access, {remedy}",
    )
