"""Chooses the command to run next if members of a cluster on this machine do not run, or have lost their data."""

from backstay.cluster.local.cluster_json import LocalCluster, LocalMember
from backstay.errors.suggest import OWN, suggest
from backstay.runtime import file_status


def whole_members(cluster: LocalCluster, without: LocalMember | None = None) -> list[LocalMember]:
    """The members whose data was not removed on purpose. `without` is a member that does not count."""
    return [
        member
        for member in cluster.members
        if member != without and not file_status.exists(cluster.emptied_file(member))
    ]


def has_quorum(cluster: LocalCluster, without: LocalMember | None = None) -> bool:
    """Whether the members in `whole_members` are a majority. If they are, it is enough to start them."""
    return 2 * len(whole_members(cluster, without)) > len(cluster.members)


def next_command(cluster: LocalCluster, without: LocalMember | None = None) -> str:
    """The command that brings every member back. Without a majority, it creates another cluster from the remaining data."""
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
