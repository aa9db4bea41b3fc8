"""Suggests the command to run when members of a local cluster are stopped or have lost their data."""

from backstay.cluster.local.cluster_json import LocalCluster, LocalMember
from backstay.errors.suggest import OWN, suggest
from backstay.runtime import file_status


def whole_members(cluster: LocalCluster, without: LocalMember | None = None) -> list[LocalMember]:
    """Return the members whose data has not been removed by fault injection, excluding the member `without`."""
    return [
        member
        for member in cluster.members
        if member != without and not file_status.exists(cluster.emptied_file(member))
    ]


def has_quorum(cluster: LocalCluster, without: LocalMember | None = None) -> bool:
    """Check whether the members that still have their data form a majority, in which case starting them restores quorum."""
    return 2 * len(whole_members(cluster, without)) > len(cluster.members)


def next_command(cluster: LocalCluster, without: LocalMember | None = None) -> str:
    """Return the command that recovers all members. If too few members still have data to form a quorum, the command
    creates a new cluster from the remaining data, or from a backup if no data remains.
    """
    if has_quorum(cluster, without):
        return suggest(OWN, "backstay cluster up --directory {}", cluster.directory)
    left = [member for member in whole_members(cluster, without) if member.has_data]
    if not left:
        return "backstay cluster up --from BACKUP --directory NEW"
    return suggest(
        OWN,
        "backstay cluster down --directory {} && backstay snapshot save rescued.db --from {} --adopt-log && "
        "backstay cluster up --from rescued.db --directory NEW",
        cluster.directory,
        left[0].data_directory,
    )
