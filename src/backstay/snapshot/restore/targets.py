"""Determine the directories that a restore creates: one for a single member, or one per member under a common parent.

This module only validates names and URLs, and does not access the disk. Where etcd reports the same error, the message
matches etcd's.
"""

from pathlib import Path

from backstay import errors
from backstay.snapshot.restore import members
from backstay.snapshot.restore.members import NewCluster
from backstay.snapshot.restore.plan import Target


def own_target(
    cluster: NewCluster, name: str | None, data_directory: str, wal_directory: str | None, advertised: str | None
) -> Target:
    """Return the restore target for one member, which defaults to NAME.etcd if `data_directory` is empty. Raises
    `MembershipInvalid` if the member's name or URLs are invalid.
    """
    # An empty name or URL list, for example from an unset shell variable, is an error and does not select the default.
    own = cluster.member(members.DEFAULT_NAME if name is None else name)
    members.check_advertised(own, members.DEFAULT_PEER_URLS if advertised is None else advertised)
    if not data_directory:
        members.check_names_for_directories((own,))
    data_dir = Path(data_directory or f"{own.name}.etcd")
    return Target(own.name, data_dir, Path(wal_directory) if wal_directory else None)


def all_targets(cluster: NewCluster, parent: Path) -> tuple[Target, ...]:
    """Return a NAME.etcd target under `parent` for every member. Raises `MembershipInvalid` if there are no members or
    a name is not a valid directory name.
    """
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
