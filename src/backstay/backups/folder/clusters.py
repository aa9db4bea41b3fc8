"""Sorts snapshot files into clusters, and notes where the history of a cluster forks.

A snapshot has no cluster id, and a cluster that is set up again has the same members. So the data decides (`history.relation`),
and the members matter only where the data proves nothing. A large folder does not fit into memory: each file is compared with two
files of each cluster, the one added last and the one with the highest revision.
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
    """The files of one cluster. Its `name` is that of its first member, with a number if another cluster has this name too."""

    name: str
    files: tuple[Path, ...]
    forks: tuple[tuple[Path, Path], ...] = ()
    """Pairs of files of which neither continues the other, as before and after a restore."""
    has_unproven_file: bool = False
    """Whether a file belongs here only by its members, because compactions have left no record in common with the others."""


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
    """Gets the good files of a folder, one after the other."""

    def __init__(self) -> None:
        self._groups: list[_Group] = []

    def add(self, path: Path, store: OpenedStore, records: RecordIndex | None = None) -> None:
        """Add the file `path`, which is open as `store`. `records` as in `fingerprint_of`. Raises `FormatError`."""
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
        """The clusters, the one with the most files first."""
        named: Counter[str] = Counter()
        found = []
        for group in sorted(self._groups, key=lambda group: -len(group.files)):
            named[group.name] += 1
            name = group.name if named[group.name] == 1 else f"{group.name}-{named[group.name]}"
            found.append(Cluster(name, tuple(group.files), tuple(group.forks), group.has_unproven_file))
        return tuple(found)


def foreign_files(clusters: Sequence[Cluster]) -> list[str]:
    """A sentence for each cluster but the first, which names its files."""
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
    # Every cluster continues an empty one, so that proves nothing.
    has_data = not one.fingerprint.is_empty and not other.fingerprint.is_empty
    if has_data and relation in (Relation.SAME, Relation.AHEAD, Relation.BEHIND):
        return True
    # A fork with other members is a copy that went its own way, such as a test cluster that was made from a backup.
    return not one.members or not other.members or bool(one.members & other.members)
