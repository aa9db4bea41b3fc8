"""Determines the directories that a restore creates: one for a single member, or one for each member in a common directory.

This module checks only names, and does not access the disk. The error messages are those of etcd.
"""

from pathlib import Path

from backstay import errors
from backstay.snapshot.restore import members
from backstay.snapshot.restore.members import NewCluster
from backstay.snapshot.restore.plan import Target


def own_target(
    cluster: NewCluster, name: str | None, data_directory: str, wal_directory: str | None, advertised: str | None
) -> Target:
    """The target for one member: `data_directory`, or NAME.etcd if `data_directory` is empty. Raises `MembershipInvalid`."""
    # An empty value, for example from an unset variable, is an error. It does not select the default.
    own = cluster.member(members.DEFAULT_NAME if name is None else name)
    members.check_advertised(own, members.DEFAULT_PEER_URLS if advertised is None else advertised)
    if not data_directory:
        members.check_names_for_directories((own,))
    data_dir = Path(data_directory or f"{own.name}.etcd")
    return Target(own.name, data_dir, Path(wal_directory) if wal_directory else None)


def all_targets(cluster: NewCluster, parent: Path) -> tuple[Target, ...]:
    """A directory NAME.etcd in `parent` for every member. Raises `MembershipInvalid`."""
    members.check_names_for_directories(cluster.members)
    if not cluster.members:
        raise errors.MembershipInvalid(
            "--initial-cluster does not list any members",
            where="--initial-cluster",
            next_step="list all members: --initial-cluster NAME=URL,NAME=URL",
        )
    return tuple(
        Target(member.name, parent / f"{member.name}.etcd")
        for member in sorted(cluster.members, key=lambda member: member.name)
    )
