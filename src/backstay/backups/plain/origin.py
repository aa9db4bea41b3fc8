"""Determine which cluster a plain backup belongs to.

Several clusters can share a destination, but a cleanup must only delete one cluster's backups. Backups are matched by
both the etcd cluster ID and the name in `backstay.toml`, because clusters bootstrapped with the same addresses have the
same ID. Metadata from older releases contains neither, so it is matched by member ID.
"""

from collections.abc import Collection
from dataclasses import dataclass, replace

from backstay.policy.plain_retention import Whose


@dataclass(frozen=True, slots=True)
class Origin:
    """The identity of a cluster: its cluster ID and member IDs as etcd prints them, and its name in `backstay.toml`."""

    cluster: str = ""
    members: frozenset[str] = frozenset()
    name: str = ""

    def whose(self, recorded: Origin) -> Whose:
        """Determine whether a backup whose metadata has the origin `recorded` belongs to this cluster."""
        ids, names = (self.cluster, recorded.cluster), (self.name, recorded.name)
        known = [pair for pair in (ids, names) if all(pair)]
        if any(own != other for own, other in known):
            return Whose.ANOTHER
        return Whose.OWN if known or self.members & recorded.members else Whose.UNKNOWN

    def completed(self, recorded: Collection[Origin]) -> Origin:
        """Fill in the cluster ID and member IDs from the metadata of existing backups. Do nothing if the cluster ID is
        already known.

        Only backups with the same cluster name are used, or all backups at the destination if the name is unknown. If
        those backups have different cluster IDs, the cluster is ambiguous and nothing is filled in.
        """
        if self.cluster:
            return self
        own = [origin for origin in recorded if self.name in ("", origin.name)]
        ids = {origin.cluster for origin in own if origin.cluster}
        if len(ids) > 1:
            return self
        return replace(self, cluster="".join(ids), members=self.members.union(*(origin.members for origin in own)))


ANY = Origin()
"""The origin of an unknown cluster. See `Origin.completed`."""
