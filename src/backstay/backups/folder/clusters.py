"""Group snapshot files by cluster and detect where a cluster's revision history has diverged.

A snapshot does not contain a cluster ID. Its member list is not a reliable substitute, because a recreated cluster has
the same members. Files are therefore compared by their data (`history.relation`), and by their members only if the data
is inconclusive.

To limit memory use, each file is compared with only two files per cluster: the one added last and the one with the
highest revision.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from backstay.history.fingerprint import Fingerprint, fingerprint_of
from backstay.history.relation import Relation, compare
from backstay.repository.points.source import RecordIndex
from backstay.snapshot.members import members_of
from backstay.snapshot.opened import OpenedStore
from backstay.snapshot.opened.downloads import shown

_UNNAMED = "etcd"
_MOST_NAMED = 3
_CONTRADICTIONS = (Relation.DIVERGED, Relation.UNRELATED)


class Cluster(NamedTuple):
    """The snapshot files of one cluster. The cluster is named after its first member, with a numeric suffix if that
    name is already taken.
    """

    name: str
    files: tuple[Path, ...]
    forks: tuple[tuple[Path, Path], ...] = ()
    """Pairs of files whose revision histories have diverged, such as snapshots from before and after a restore."""
    has_unproven_file: bool = False
    """Whether any file in this cluster has an unknown relationship to the files it was compared with. This happens if
    compaction has left them with no key-value records in common.
    """


class _State(NamedTuple):
    path: Path
    fingerprint: Fingerprint
    members: frozenset[tuple[str, tuple[str, ...]]]


@dataclass(slots=True)
class _Group:
    name: str
    last: _State
    highest: _State
    files: list[Path]
    forks: list[tuple[Path, Path]] = field(default_factory=list)
    has_unproven_file: bool = False


class ClusterSorter:
    """Groups the valid snapshot files of a directory by cluster as they are added."""

    def __init__(self) -> None:
        self._groups: list[_Group] = []

    def add(self, path: Path, store: OpenedStore, records: RecordIndex | None = None) -> None:
        """Assign the snapshot file `path`, which is open as `store`, to a cluster. `records` is an optional index of
        the file's records (see `fingerprint_of`). Raise `FormatError` if the file is malformed.
        """
        members = frozenset((member.name, member.peer_urls) for member in members_of(store))
        new = _State(path, fingerprint_of(store, records), members)
        for group in self._groups:
            known = {state.path: state for state in (group.last, group.highest)}.values()
            related = [(state, compare(new.fingerprint, state.fingerprint)) for state in known]
            if any(_is_same_cluster(new, state, relation) for state, relation in related):
                group.files.append(path)
                group.forks += [(path, state.path) for state, relation in related if relation in _CONTRADICTIONS]
                group.has_unproven_file |= all(relation is Relation.UNKNOWN for _, relation in related)
                group.last = new
                group.highest = max(group.highest, new, key=lambda state: state.fingerprint.revision)
                return
        name = min((name for name, _ in members if name), default=_UNNAMED)
        self._groups.append(_Group(name, new, new, [path]))

    def clusters(self) -> tuple[Cluster, ...]:
        """Return the clusters in descending order of file count."""
        named: Counter[str] = Counter()
        found = []
        for group in sorted(self._groups, key=lambda group: -len(group.files)):
            named[group.name] += 1
            name = group.name if named[group.name] == 1 else f"{group.name}-{named[group.name]}"
            found.append(Cluster(name, tuple(group.files), tuple(group.forks), group.has_unproven_file))
        return tuple(found)


def foreign_files(clusters: Sequence[Cluster]) -> list[str]:
    """Describe the files that do not belong to the first cluster. Return one message for each of the other clusters,
    naming up to three of its files.
    """
    sentences = []
    for cluster in clusters[1:]:
        named = ", ".join(shown(path) for path in sorted(cluster.files)[-_MOST_NAMED:])
        more = f" and {len(cluster.files) - _MOST_NAMED} more" if len(cluster.files) > _MOST_NAMED else ""
        verb = "is" if len(cluster.files) == 1 else "are"
        sentences.append(
            f"{named}{more} {verb} from a different cluster ({cluster.name}) than {shown(max(clusters[0].files))} "
            f"({clusters[0].name})"
        )
    return sentences


def _is_same_cluster(one: _State, other: _State, relation: Relation) -> bool:
    if relation is Relation.UNRELATED:
        return False
    # An empty snapshot is consistent with the revision history of any cluster. Matching histories therefore show that
    # the cluster is the same only if both snapshots contain data.
    has_data = not one.fingerprint.is_empty and not other.fingerprint.is_empty
    if has_data and relation in (Relation.SAME, Relation.AHEAD, Relation.BEHIND):
        return True
    # Fall back to comparing the members. If the histories have diverged and no member is shared, the snapshots come
    # from separate clusters, such as a test cluster created from a backup.
    return not one.members or not other.members or bool(one.members & other.members)
