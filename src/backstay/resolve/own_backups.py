"""The backups that this host remembers of its own etcd. They name the other members too, and survive the loss of etcd's disk."""

from __future__ import annotations

from functools import cache
from pathlib import Path

from backstay.formats.membership import Member
from backstay.history.last_backups import LastBackup, all_last_backups
from backstay.history.relation import may_continue
from backstay.host.discovery import Installation, discover
from backstay.host.discovery.urls import DEFAULT_PEER_URL
from backstay.recover.bootstrap.old_cluster import own_member
from backstay.resolve.repositories import SYSTEM_STATE, Access


def own_backups(etcd: Installation | None, access: Access, root: Path, cluster: str = "") -> list[list[LastBackup]]:
    """For each destination, the backups that list the member of `etcd`, or are of the configured `cluster`; oldest first."""
    state = state_directory_below(root, access)
    own = own_member(etcd, ()) if etcd is not None else None
    if (
        etcd is not None
        and own is not None
        and own.peer_urls == (DEFAULT_PEER_URL,)
        and discover(root).others_than(etcd)
    ):
        own = None  # a default proves nothing: another etcd of this host may have it too

    def is_own(backup: LastBackup) -> bool:
        listed = ((member.name, set(member.peer_urls)) for member in backup.members)
        return backup.cluster == cluster or (own is not None and (own.name, set(own.peer_urls)) in listed)

    return [backups for backups in all_last_backups(state) if any(map(is_own, backups))]


def state_directory_below(root: Path, access: Access) -> Path:
    """The state directory of the host whose files are below `root`."""
    state = access.state_directory
    return root / state.relative_to("/") if state == Path(SYSTEM_STATE) else state


def remembered_members(destinations: list[list[LastBackup]]) -> tuple[Member, ...]:
    """All members that these backups list, once for each address. The newest backup decides."""
    members = {member.peer_urls: member for backups in destinations for backup in backups for member in backup.members}
    return tuple(members.values())


def former_members(destinations: list[list[LastBackup]]) -> frozenset[str]:
    """The names of the remembered members that have left: the cluster went on without them, or was recovered without them."""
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
