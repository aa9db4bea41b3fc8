"""Reads this host's records of the backups of its etcd. The records also list the other members and survive the loss of
etcd's disk.
"""

from collections.abc import Sequence
from functools import cache
from pathlib import Path

from backstay.config.model import Cluster, Configuration
from backstay.etcd.connection_options import share_an_endpoint
from backstay.formats.membership import Member
from backstay.history.last_backups import LastBackup, all_last_backups
from backstay.history.relation import may_continue
from backstay.host import Host
from backstay.host.discovery import Installation, discover
from backstay.host.discovery.identity import is_address_of, is_on_host
from backstay.host.discovery.urls import DEFAULT_PEER_URL
from backstay.recover.bootstrap.old_cluster import own_member
from backstay.resolve.configured_backups import clusters_at
from backstay.resolve.repositories import Access
from backstay.runtime import machine


def own_backups(etcd: Installation | None, access: Access, host: Host, cluster: str = "") -> list[list[LastBackup]]:
    """Return this host's backup records for `etcd`, as one list per destination, oldest first.

    A destination is included if any of its backups was taken from `etcd` or belongs to the configured `cluster`.
    """
    own = own_member(etcd, ()) if etcd is not None else None

    def is_own(backup: LastBackup) -> bool:
        if backup.cluster == cluster:
            return True
        listed = ((member.name, set(member.peer_urls)) for member in backup.members)
        if etcd is None or own is None or (own.name, set(own.peer_urls)) not in listed:
            return False
        if own.peer_urls != (DEFAULT_PEER_URL,):
            return True
        # The default peer URL does not identify a member, because every etcd with default settings has it. Compare the
        # endpoint from which the backup was taken instead.
        urls = (
            [backup.endpoint] if backup.endpoint else [url for member in backup.members for url in member.client_urls]
        )
        if discover(host.root).others_than(etcd):
            return share_an_endpoint([backup.endpoint], etcd.client_urls)
        return not urls or any(is_address_of(url, etcd, host.addresses()) for url in urls)

    return [
        backups for backups in all_last_backups(state_directory_below(host.root, access)) if any(map(is_own, backups))
    ]


def possible_clusters(configuration: Configuration, urls: Sequence[str], host: Host, access: Access) -> list[Cluster]:
    """Return the configured clusters that could be the etcd at `urls`.

    These are normally the clusters with a matching address. If there are none, etcd's address may have changed, so all
    clusters are returned except those known to belong to another etcd.
    """
    if at_urls := clusters_at(configuration, urls):
        return at_urls
    found = discover(host.root, endpoints=urls)
    etcd = found.chosen
    others = found.others_than(etcd) if etcd is not None and found.is_selected else ()
    taken = clusters_at(configuration, [url for other in others for url in (*other.client_urls, other.lasting_url)])
    remembered = all_last_backups(state_directory_below(host.root, access.of(configuration)))

    def is_elsewhere(cluster: Cluster, etcd: Installation) -> bool:
        if any(is_on_host(url, etcd, host.addresses()) for url in cluster.endpoints):
            return False
        own = own_member(etcd, ())
        names = {
            one.name
            for backups in remembered
            for last in backups
            if last.cluster == cluster.name
            for one in last.members
        }
        # An etcd with the default peer URL cannot have members on other hosts.
        return own.peer_urls == (DEFAULT_PEER_URL,) or (bool(names) and own.name not in names)

    clusters = (cluster for cluster in configuration.clusters.values() if cluster not in taken)
    return [cluster for cluster in clusters if etcd is None or not is_elsewhere(cluster, etcd)]


def state_directory_below(root: Path, access: Access) -> Path:
    """Return the state directory of the host whose file system is at `root`."""
    state = access.state_directory
    return root / machine.SYSTEM_STATE.lstrip("/") if state == machine.system_state() else state


def remembered_members(destinations: list[list[LastBackup]]) -> tuple[Member, ...]:
    """Return the members listed in these backups, deduplicated by peer URL. Within a destination, the newest backup
    takes precedence.
    """
    members = {member.peer_urls: member for backups in destinations for backup in backups for member in backup.members}
    return tuple(members.values())


def former_members(destinations: list[list[LastBackup]]) -> frozenset[str]:
    """Return the names of members that appear in the backups but have since left the cluster. A member has left if
    later backups show that the cluster kept running, or was recovered, without it.
    """
    backups = [backup for backups in destinations for backup in backups]
    names = [{member.name for member in backup.members} for backup in backups]

    @cache
    def goes_on(earlier: int, later: int) -> bool:
        before, after = backups[earlier], backups[later]
        if after.state.recoveries_since(before.state):
            return True
        return may_continue(after.state, before.state) and may_continue(after.fingerprint(), before.fingerprint())

    def has_left(name: str) -> bool:
        listing = {number for number, listed in enumerate(names) if name in listed}
        others = set(range(len(backups))) - listing
        return all(any(goes_on(earlier, later) for later in others) for earlier in listing)

    return frozenset(filter(has_left, set[str]().union(*names)))
