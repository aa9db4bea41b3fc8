"""Decides which cluster a plain backup belongs to.

Several clusters can use one place, but a cleanup is only for the backups of one cluster. Backups are compared by etcd's cluster id
and by the name in `backstay.toml`, because clusters that were founded with the same addresses have the same id. Records of
earlier releases have neither, so they are compared by member id.
"""

from collections.abc import Collection
from dataclasses import dataclass, replace

from backstay.policy.plain_retention import Whose


@dataclass(frozen=True, slots=True)
class Origin:
    """The identity of a cluster: its id and those of its members as etcd prints them, and its name in `backstay.toml`."""

    cluster: str = ""
    members: frozenset[str] = frozenset()
    name: str = ""

    def whose(self, recorded: Origin) -> Whose:
        """Whether a backup with the origin `recorded` in its record belongs to this cluster."""
        ids, names = (self.cluster, recorded.cluster), (self.name, recorded.name)
        known = [pair for pair in (ids, names) if all(pair)]
        if any(own != other for own, other in known):
            return Whose.ANOTHER
        return Whose.OWN if known or self.members & recorded.members else Whose.UNKNOWN

    def completed(self, recorded: Collection[Origin]) -> Origin:
        """If only the name of the cluster is known, add the ids from the records of its backups.

        If nothing is known, return the cluster of all backups at the place, provided that they belong to a single cluster.
        """
        if self.cluster:
            return self
        own = [origin for origin in recorded if self.name in ("", origin.name)]
        ids = {origin.cluster for origin in own if origin.cluster}
        if len(ids) > 1:
            return self
        return replace(self, cluster="".join(ids), members=self.members.union(*(origin.members for origin in own)))


ANY = Origin()
"""An unknown cluster; see `Origin.completed`."""
