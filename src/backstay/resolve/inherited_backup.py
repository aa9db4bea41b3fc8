"""Lets a newly admitted host remember the newest backup of its cluster, which another host or an earlier installation has made.

A reinstalled host may run an empty etcd. Without a fingerprint it would see no break, and the good backups would expire. The
recovery kit is at hand only during `admit`, so the backup is read then.
"""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

from backstay.durable import LocalDisk, scratch_directory
from backstay.errors import BackstayError
from backstay.history.fingerprint import fingerprint_of
from backstay.history.last_backups import LastBackup
from backstay.host.discovery import discover
from backstay.recover.bootstrap.old_cluster import own_member
from backstay.repository.lineage.catalogue import facts_of, read_catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import Repository
from backstay.repository.retention.pins import reserved
from backstay.resolve.clusters import host_root
from backstay.resolve.repositories import Access, opened_repository, state_of
from backstay.restore.restore import plan_restore, restore
from backstay.runtime.clock import Clock
from backstay.snapshot.members import members_of
from backstay.snapshot.opened import open_file
from backstay.telemetry import Progress, Reporter


def inherit_last_backup(
    location: str, access: Access, kit: Path, clock: Clock, reporter: Reporter, progress: Progress
) -> None:
    """Remember the newest backup of each configured cluster, if it is of an etcd that this host runs or is to back up.

    Does nothing if the host remembers a backup already. A failure is only a warning, because the host is admitted.
    """
    named = access.named
    clusters = named.configuration.clusters_of(named.entry.name) if named is not None else ()
    endpoints = {cluster.name: set(cluster.endpoints) for cluster in clusters}
    own = {
        (member.name, member.peer_urls)
        for member in (own_member(etcd, ()) for etcd in discover(host_root(access.environment)).found)
    }
    if not endpoints and not own:
        return
    try:
        with opened_repository(
            location, replace(access, identity_files=(*access.identity_files, str(kit))), reporter
        ) as repository:
            newest = {point.cluster: point for point in read_catalogue(repository).points}
            for cluster in newest.keys() & (endpoints or newest).keys():
                remembered = state_of(access, repository).last_backups(cluster)
                if remembered.read():
                    continue
                backup = _read(repository, newest[cluster], access.scratch(), clock, progress)
                urls = {facts_of(repository, newest[cluster]).source.get("endpoint")}
                urls.update(url for member in backup.members for url in member.client_urls)
                is_member = any((member.name, member.peer_urls) in own for member in backup.members)
                # Every control plane has its etcd at 127.0.0.1, so an endpoint decides only on a host without an etcd.
                if is_member or (not own and urls & endpoints[cluster]):
                    remembered.add(backup, None)
    except BackstayError as problem:
        progress.finish()
        reporter.warn(f"the first backup of this host cannot be compared with the earlier ones: {problem}")
    finally:
        progress.finish()


def _read(repository: Repository, point: Manifest, scratch: Path, clock: Clock, progress: Progress) -> LastBackup:
    with reserved(repository, point), scratch_directory(scratch, in_clear=True) as directory:
        reader = PointReader(repository, point)
        plan = plan_restore(reader, directory / "newest.db")
        restore(reader, plan, disk=LocalDisk(), clock=clock, entropy=os.urandom, progress=progress)
        with open_file(plan.target) as store:
            return LastBackup(
                id=point.id,
                name=point.id,
                cluster=point.cluster,
                location=repository.store.location,
                time=point.time,
                members=members_of(store),
                state=fingerprint_of(store),
            )
