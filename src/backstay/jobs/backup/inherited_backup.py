"""Lets a new host check for data loss against the backups taken by other hosts or by an earlier installation on this
host.

A new host has no record of previous backups. Without this comparison, it could not detect that etcd has lost data, and
the previous host's last backup would be retained forever. The earlier backups are read during `admit`, because the
recovery kit is available at that time.
"""

import os
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from pathlib import Path

from backstay.backups.restore.temporary_snapshot import open_private
from backstay.crypto.signatures import SigningKey
from backstay.errors import BackstayError, KeyUnavailable
from backstay.history.breaks import find_break
from backstay.history.fingerprint import Fingerprint, fingerprint_of
from backstay.history.last_backups import LastBackup
from backstay.history.retained import uncompared_points
from backstay.host.discovery import discover
from backstay.recover.bootstrap.old_cluster import own_member
from backstay.repository.lineage.catalogue import DAMAGE, facts_of, listed_manifests, read_catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.releases import Release, put_release
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import Repository
from backstay.repository.retention.break_holds import open_breaks
from backstay.repository.retention.pins import reserved
from backstay.resolve.clusters import host_root
from backstay.resolve.kits import KitFile
from backstay.resolve.repositories import Access, opened_repository, state_of
from backstay.resolve.retention_policy import max_key_loss_of, with_entry_of
from backstay.runtime.clock import Clock
from backstay.snapshot.members import members_of
from backstay.telemetry import Progress, Reporter, SilentReporter


def inherit_backups(
    location: str, access: Access, kit: KitFile, clock: Clock, reporter: Reporter, progress: Progress
) -> tuple[str, ...]:
    """Let a newly admitted host take over the repository's existing backups.

    The newest backup is added to this host's local state, so that the host's first backup can be compared with it.
    Earlier backups are then allowed to expire, unless a history break (evidence of data loss) follows them. Return the
    IDs of the backups that may now expire.

    A failure only produces a warning, because the host has already been admitted.
    """
    access = with_entry_of(location, access)
    with_kit = replace(access, identity_files=(*access.identity_files, str(kit.path)))
    try:
        # The recovery kit of an unencrypted repository does not contain a private key for decryption.
        with opened_repository(location, access, SilentReporter(), read_only=True) as repository:
            if not listed_manifests(repository):
                return ()
            access = with_kit if repository.is_sealed else access
        with opened_repository(location, access, SilentReporter()) as repository:
            _remember_newest(repository, access, progress)
            return release_continued(repository, access, kit.keys.root, clock, progress)
    except BackstayError as problem:
        progress.finish()
        reporter.warn(f"this host's first backup cannot be compared with earlier backups: {problem}")
        return ()
    finally:
        progress.finish()


def _remember_newest(repository: Repository, access: Access, progress: Progress) -> None:
    """Record each cluster's newest backup in this host's local state, unless the host has already recorded a backup of
    that cluster.

    Only the clusters that backstay.toml lists for this repository are considered, or all clusters if it lists none.
    Nothing is recorded if the relevant cluster cannot be identified: the repository has several, none is listed and
    this host does not run etcd.
    """
    named = access.named
    clusters = named.configuration.clusters_of(named.entry.name) if named is not None else ()
    endpoints = {cluster.name: set(cluster.endpoints) for cluster in clusters}
    own = {
        (member.name, member.peer_urls)
        for member in (own_member(etcd, ()) for etcd in discover(host_root(access.environment)).found)
    }
    newest = {point.cluster: point for point in read_catalogue(repository).points}
    if not endpoints and not own and len(newest) > 1:
        return
    for cluster in newest.keys() & (endpoints or newest).keys():
        state = state_of(access, repository)
        if state.last_backups(cluster).read():
            continue
        backup = _read(repository, newest[cluster], access.scratch(), progress)
        urls = {facts_of(repository, newest[cluster]).source.get("endpoint")}
        urls.update(url for member in backup.members for url in member.client_urls)
        is_member = any((member.name, member.peer_urls) in own for member in backup.members)
        # A matching endpoint does not identify a member, because etcd listens on 127.0.0.1 on every control-plane node.
        # Rely on the endpoint only if this host does not run etcd.
        if is_member or (not own and urls & endpoints.get(cluster, set())):
            state.last_backups(cluster).add(backup, None)
        else:
            state.left_by_other_host(cluster).add(backup, None)


def release_continued(
    repository: Repository, access: Access, key: SigningKey, clock: Clock, progress: Progress
) -> tuple[str, ...]:
    """Check older backups that were never compared with a later one, and allow them to expire if no data was lost after
    them. Return the IDs of the backups that may now expire.

    Each backup is compared with the cluster's next backup and with its newest backup. It may expire if either
    comparison finds no sign of data loss (a history break). Backups that are unreadable or already on hold because of a
    history break are left unchanged. Storage errors are propagated.
    """
    catalogue = read_catalogue(repository).require_intact()
    held = {point for hold in open_breaks(repository) for point in hold.points}
    waiting = uncompared_points(repository, catalogue) - held

    @lru_cache(maxsize=3)
    def state_in(position: int) -> Fingerprint | None:
        with suppress(KeyUnavailable, *DAMAGE):
            return _read(repository, catalogue.points[position], access.scratch(), progress).state
        return None

    released = []
    for position, point in enumerate(catalogue.points):
        if point.id not in waiting:
            continue
        limit = max_key_loss_of(access, point.cluster)
        later = [at for at, other in enumerate(catalogue.points) if at > position and other.cluster == point.cluster]
        for at in dict.fromkeys((*later[:1], *later[-1:])):
            earlier = state_in(position)
            if earlier and (state := state_in(at)) and find_break(state, earlier, "", limit) is None:
                release = Release(clock.now(), (point.id,), compared_with=catalogue.points[at].id)
                put_release(repository, release, key, os.urandom)
                released.append(point.id)
                break
    return tuple(released)


def _read(repository: Repository, point: Manifest, scratch: Path, progress: Progress) -> LastBackup:
    with reserved(repository, point):
        reader = PointReader(repository, point)
        with open_private(reader, scratch, entropy=os.urandom, progress=progress).store as store:
            return LastBackup(
                id=point.id,
                name=point.id,
                cluster=point.cluster,
                location=repository.store.location,
                time=point.time,
                members=members_of(store),
                state=fingerprint_of(store),
            )
