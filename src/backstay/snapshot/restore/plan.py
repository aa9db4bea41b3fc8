"""The restore plan, which `--dry-run` prints, `write` executes and the final report includes.

`make_plan` builds the plan from the source's properties and the user's options, and rejects options that cannot be
satisfied. This module also generates the messages shown to the user before a restore.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

from backstay import errors
from backstay.errors.suggest import fragment
from backstay.findings.snapshots import LOG_BEYOND_COMMIT, SALVAGED
from backstay.snapshot.restore.members import NewCluster
from backstay.text.plural import counted
from backstay.text.values import Revision, hex_id, size_text
lazy from backstay.formats import mvcc
lazy from backstay.snapshot.inspect import Trailer
lazy from backstay.snapshot.restore.leases import MISSING_LEASE_SECONDS, describe_dropped, describe_leases
lazy from backstay.snapshot.restore.source_check import SourceFacts
lazy from backstay.snapshot.version_gaps import compact_revision_without_gaps, describe_closed_gaps
lazy from backstay.text.notices import Routine

DEFAULT_BUMP = 1_000_000_000
"""The default revision bump. As etcd's documentation recommends, it exceeds a week of writes on a busy cluster (1,500
per second).
"""

ROOM_TO_WRITE = 1 << 48
"""The number of revisions that must remain available after a bump, which is enough for 89 years at 100,000 writes per second."""


class LeaseTreatment(Enum):
    """The policy for restoring leases and their attached keys.

    * `keep` restarts each lease with its remaining TTL if that was recorded, and with its full TTL otherwise.
    * `refresh` always uses the full TTL.
    * `drop` detaches the keys from their leases so that they never expire.
    * `drop-keys` treats every lease as expired and deletes its keys in a separate revision.
    """

    KEEP = "keep"
    REFRESH = "refresh"
    DROP = "drop"
    DROP_KEYS = "drop-keys"


@dataclass(frozen=True, slots=True)
class Changes:
    """The changes requested for a restore. If `bump` is None, the revision is bumped only if the source contains
    Kubernetes keys.
    """

    bump: int | None = None
    keep_revision: bool = False
    clear_alarms: bool = False
    leases: LeaseTreatment = LeaseTreatment.KEEP
    dropped_ttl: int = 0
    """Leases with this TTL or less are dropped even in `keep` mode. This requires a revision bump: deleting their keys
    needs a revision, and the restore uses one of the revisions that the bump skips.
    """


@dataclass(frozen=True, slots=True)
class Target:
    """The target directory for one member. `wal_directory` is None if the WAL is in its default location."""

    name: str
    directory: Path
    wal_directory: Path | None = None


@dataclass(frozen=True, slots=True)
class PlannedMember:
    """A member of the new cluster. `directory` is empty if this restore does not create the member's data directory."""

    name: str
    id: str
    peer_urls: tuple[str, ...]
    directory: str
    wal_directory: str


@dataclass(frozen=True, slots=True)
class RestorePlan:
    """A description of a restore: its source, its targets and all changes. Cluster and member IDs are hexadecimal, and
    sizes are in bytes.
    """

    source: str
    source_size: int
    hash_checked: bool
    kubernetes_prefix: str
    revision_before: Revision
    revision_after: Revision
    compact_revision_before: Revision
    compact_revision_after: Revision
    bump: int
    leases: LeaseTreatment
    clear_alarms: bool
    missing_leases: tuple[int, ...]
    """Leases that are missing from the source but still have keys attached. They are recreated so that those keys expire."""
    cluster_id: str
    cluster_token: str
    members: tuple[PlannedMember, ...]
    changes: tuple[str, ...]
    notices: tuple[str, ...]
    steps: tuple[str, ...]
    needed_bytes: int = 0
    """The minimum size of each restored database, in bytes."""
    encrypted_with: tuple[str, ...] = ()
    """The names of the encryption keys with which `backstay serve` encrypted the values."""
    dropped_ttl: int = 0
    """The TTL threshold for dropping leases: those with this TTL or less are dropped. See `Changes.dropped_ttl`."""
    last_version_gap: int = 0
    """The latest revision at which a key's version history has a gap, or 0 if there is no such gap. The restore removes
    these gaps.
    """


def make_plan(
    facts: SourceFacts,
    changes: Changes,
    cluster: NewCluster,
    targets: tuple[Target, ...],
    *,
    offers_options: bool = True,
) -> RestorePlan:
    """Build the restore plan. If `offers_options` is true, its notices mention the relevant `snapshot restore` options.

    Raises `Usage` if the bump would leave the new cluster with too few revisions.
    """
    bump = _bump(facts, changes)
    assert bump > 1 or not changes.dropped_ttl
    # Add the bump to the current revision. etcd's own tool adds it to the revision of the latest record instead, which
    # can be lower than the compact revision (see docs/decisions/0002).
    after = Revision(facts.revision + bump + _deletions(facts, changes))
    if after > mvcc.MAX_REVISION - (ROOM_TO_WRITE if bump else 0):
        raise errors.Usage(
            f"revision {facts.revision} cannot be bumped by {bump}",
            why=f"the maximum revision is {mvcc.MAX_REVISION}, and every write requires a new revision",
            next_step="specify a lower --bump-revision, or --keep-revision",
        )
    compacted = compact_revision_without_gaps(facts.compact_revision, facts.last_version_gap)
    by_name = {target.name: target for target in targets}
    members = tuple(
        PlannedMember(
            member.name,
            hex_id(member.id),
            member.peer_urls,
            str(by_name[member.name].directory) if member.name in by_name else "",
            str(_wal_directory(by_name[member.name])) if member.name in by_name else "",
        )
        for member in sorted(cluster.members, key=lambda member: member.name)
    )
    return RestorePlan(
        source=facts.description,
        source_size=facts.file_size,
        needed_bytes=facts.needed_bytes,
        encrypted_with=facts.encrypted_with,
        hash_checked=facts.trailer is Trailer.RIGHT,
        kubernetes_prefix=facts.kubernetes_prefix,
        revision_before=facts.revision,
        revision_after=after,
        compact_revision_before=facts.compact_revision,
        compact_revision_after=after if bump else compacted,
        last_version_gap=facts.last_version_gap,
        bump=bump,
        leases=changes.leases,
        dropped_ttl=changes.dropped_ttl,
        clear_alarms=changes.clear_alarms,
        missing_leases=_recreated(facts, changes),
        cluster_id=hex_id(cluster.id),
        cluster_token=cluster.token,
        members=members,
        changes=tuple(_changes(facts, changes, cluster, bump)),
        notices=tuple(_notices(facts, changes, cluster, bump, targets, offers_options)),
        steps=tuple(_steps(facts, targets)),
    )


_REPORTED = (LOG_BEYOND_COMMIT.code, SALVAGED.code)
"""Findings that do not prevent a restore but must be shown in the plan."""

_WITH_LEASES = (LeaseTreatment.KEEP, LeaseTreatment.REFRESH)


def _deletions(facts: SourceFacts, changes: Changes) -> int:
    """Return the number of revisions that the restore needs in order to delete leased keys. This is 1 if the lease
    treatment is `drop-keys` and at least one key has a lease, and 0 otherwise.
    """
    return 1 if changes.leases is LeaseTreatment.DROP_KEYS and facts.attached_lease_count else 0


def _recreated(facts: SourceFacts, changes: Changes) -> tuple[int, ...]:
    are_kept = changes.leases in _WITH_LEASES and changes.dropped_ttl < MISSING_LEASE_SECONDS
    return facts.missing_leases if are_kept else ()


def bump_after(served_revision: int, source_revision: int) -> int:
    """Return a revision bump that raises the source's revision above `served_revision`, the revision that the cluster
    has served.

    The default bump may not be enough, because another restore may have bumped the cluster's revision since the backup
    was taken.
    """
    return DEFAULT_BUMP * (1 + max(0, round((served_revision - source_revision) / DEFAULT_BUMP)))


def _bump(facts: SourceFacts, changes: Changes) -> int:
    if changes.bump is not None:
        return changes.bump
    return DEFAULT_BUMP if facts.kubernetes_prefix and not changes.keep_revision else 0


def _wal_directory(target: Target) -> Path:
    return target.wal_directory or target.directory / "member" / "wal"


def _changes(facts: SourceFacts, changes: Changes, cluster: NewCluster, bump: int) -> list[str]:
    names = ", ".join(sorted(member.name for member in cluster.members))
    done = [
        f"a new cluster with these members: {names} (members in the backup: {', '.join(facts.member_names) or 'none'})"
    ]
    if cluster.removed:
        done.append(
            "the old members cannot join the new cluster, because it lists "
            f"{counted(len(cluster.removed), 'member ID')} as removed"
        )
    if bump:
        why = ""
        if changes.bump is None:
            why = " so that Kubernetes relists all objects (use --keep-revision to keep the original revision)"
        done.append(f"the revision was bumped by {bump:,}{why}")
    if changes.leases is LeaseTreatment.DROP and (facts.lease_count or facts.attached_lease_count):
        done.append(f"{counted(facts.lease_count, 'lease')} dropped; the attached keys remain and never expire")
    if changes.leases is LeaseTreatment.DROP_KEYS and (facts.lease_count or facts.attached_lease_count):
        done.append(
            f"{counted(facts.lease_count, 'lease')} revoked: all keys attached to a lease are deleted at revision "
            f"{facts.revision + 1}"
        )
    if changes.leases is LeaseTreatment.REFRESH and facts.lease_count:
        done.append(f"{counted(facts.lease_count, 'lease')} refreshed: each starts with its full TTL")
    done += describe_dropped(facts.lease_groups, changes.dropped_ttl)
    if _recreated(facts, changes):
        done.append(
            f"recreated {counted(len(facts.missing_leases), 'missing lease')} with a TTL of {MISSING_LEASE_SECONDS} "
            "seconds, because the attached keys would otherwise never expire"
        )
    if changes.clear_alarms and facts.alarms:
        done.append(f"alarms cleared: {', '.join(facts.alarms)}")
    versions = [text for text in (facts.cluster_version, facts.storage_version) if text]
    if versions:
        done.append(
            f"the recorded etcd version ({', '.join(dict.fromkeys(versions))}) was removed from the database so that "
            "etcd 3.4 and all later versions can open it"
        )
    if facts.has_downgrade:
        done.append("the downgrade that was in progress was cancelled")
    return done


def _notices(
    facts: SourceFacts,
    changes: Changes,
    cluster: NewCluster,
    bump: int,
    targets: tuple[Target, ...],
    offers_options: bool,
) -> list[str]:
    notices = [f"{finding}; {finding.remedy}" for finding in facts.findings if finding.code in _REPORTED]
    if facts.last_version_gap:
        notices.append(describe_closed_gaps(facts.compact_revision, facts.last_version_gap))
    if facts.encrypted_with:
        notices.append(encryption_notice(facts.encrypted_with))
    if facts.auth_enabled:
        notices.append(
            "authentication is enabled: you need the root password that was valid when the snapshot was taken"
        )
    if facts.alarms and not changes.clear_alarms:
        notices.append(
            f"alarms are kept ({', '.join(facts.alarms)}), so writes will be rejected until you run `backstay ctl "
            "alarm disarm`; use --clear-alarms to restore without them"
        )
    if facts.lease_count and changes.leases in _WITH_LEASES and not changes.dropped_ttl:
        leases, option = (
            counted(facts.lease_count, "lease"),
            " (use --lease drop to keep them permanently)" if offers_options else "",
        )
        ending = f"when it expires, the attached keys are deleted{option}"
        notices.append(Routine(f"the TTL of {leases} starts counting down again as soon as etcd starts; {ending}"))
    with_keys = [group for group in facts.lease_groups if group.key_count]
    if with_keys and offers_options and changes.leases is not LeaseTreatment.DROP_KEYS:
        notices.append(
            f"the restored data contains {describe_leases(with_keys)}. Any locks and leader election keys will revert "
            "to their previous owners, even if another client has acquired them since. To delete the keys that are "
            "attached to leases, use --lease drop-keys"
        )
    if facts.trailer is Trailer.NOT_COMPARED:
        notices.append("the snapshot's SHA-256 checksum was not verified (--skip-hash-check)")
    elif facts.trailer is Trailer.MISSING and not facts.is_directory:
        notices.append(
            "the file has no SHA-256 checksum, so it may be a copy of `member/snap/db`. In that case, recent writes "
            "that existed only in the WAL are not restored"
        )
    if not bump:
        notices.append(_revision_notice(facts, offers_options=offers_options))
    absent = [member.name for member in cluster.members if member.name not in {target.name for target in targets}]
    if absent:
        notices.append(
            f"also restore {', '.join(absent)} from the same source with the same options, or use --all-members"
        )
    return notices


def _revision_notice(facts: SourceFacts, *, offers_options: bool) -> str:
    """Return the warning for a restore that does not bump the revision. Without a bump, clients that have already seen
    a higher revision silently miss watch events.
    """
    if facts.kubernetes_prefix:
        advice = "stop all API servers before you start etcd, then restart all components that watch objects"
    else:
        advice = "clients that have already seen a higher revision will miss updates until you restart those clients"
    if offers_options:
        advice += f". Use {fragment('--bump-revision {}', DEFAULT_BUMP)} to force clients to resync"
        advice += " (`snapshot restore` also requires --mark-compacted)"
    return f"the revision is not bumped: {advice}"


def encryption_notice(keys: Sequence[str]) -> str:
    """Return the notice for restored data whose values `backstay serve` encrypted with `keys`."""
    return (
        f"the values are encrypted with {'the key' if len(keys) == 1 else 'the keys'} {', '.join(keys)}: clients can "
        "read them only through `backstay serve --encryption-config FILE`; etcd itself would return ciphertext"
    )


def _steps(facts: SourceFacts, targets: tuple[Target, ...]) -> list[str]:
    directories = ", ".join(str(target.directory) for target in targets)
    return [
        f"read {facts.description} and verify it",
        f"use the source records to build a new database (up to {size_text(facts.file_size)} per directory) for {directories}",
        "read the new database back and compare it with the source",
        f"rename the new {'directories to their final names' if len(targets) > 1 else 'directory to its final name'}",
    ]
