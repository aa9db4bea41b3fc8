"""What a host remembers about the comparisons of a cluster's members. Its backups and its watch share this.

docs/formats/etcd-history.md describes the file.
"""

import json
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from backstay.durable import LocalDisk, is_temporary, rewrite
from backstay.durable.state_directory import StateDirectory
from backstay.errors import BackstayError
from backstay.text.typed_json import from_json, to_json
from backstay.text.values import ClusterId, MemberId, hex_id
lazy from backstay.etcd.stored_hashes import Agreement

_log = logging.getLogger(__name__)

DUE_AFTER_SECONDS = 20 * 3600
"""Less than a day, so that a nightly backup never comes too early."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LastComparison:
    """When a member was last compared with others, and at which revision. Times are seconds since 1970."""

    time: float
    revision: int
    differs: bool = False
    last_differed: float | None = None
    cluster_revision: int = 0
    """The revision of the cluster at `time`. A stored hash is that of an earlier revision."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HashHistory:
    """`compactions` are the last two compact revisions that this host has seen. `members` are by their ids."""

    compactions: tuple[int, ...] = ()
    members: Mapping[str, LastComparison] = field(default_factory=dict)

    def compaction_before(self, compact_revision: int) -> int | None:
        """The newest known compaction before that at `compact_revision`."""
        return max((earlier for earlier in self.compactions if earlier < compact_revision), default=None)

    def with_compaction(self, compact_revision: int) -> HashHistory:
        """Note the present compact revision. Higher ones are from before a restore, and are forgotten."""
        known = (self.compaction_before(compact_revision), compact_revision)
        return replace(self, compactions=tuple(revision for revision in known if revision is not None and revision > 0))

    def is_due(self, member: MemberId, now: float) -> bool:
        """Whether a comparison of `member` is worth a pause of its writes."""
        last = self.members.get(hex_id(member))
        return last is None or last.differs or not 0 <= now - last.time < DUE_AFTER_SECONDS

    def differs(self, member: MemberId) -> bool:
        """Whether the last comparison of `member` has shown a difference."""
        last = self.members.get(hex_id(member))
        return last is not None and last.differs

    def is_new(self, member: MemberId, revision: int) -> bool:
        """Whether `member` was not yet compared at `revision` or later."""
        last = self.members.get(hex_id(member))
        return last is None or revision > last.revision

    def with_stored_hashes(self, agreement: Agreement, now: float, cluster_revision: int) -> HashHistory:
        """Note a comparison of stored hashes, made while the cluster is at `cluster_revision`.

        The compactions may have stopped, or lag by days. So an agreement puts off the fresh hash only if it covers all that the
        cluster had at the last comparison.
        """
        same = frozenset(member for member in agreement.same if self.is_new(member, agreement.revision))
        members = dict(self.with_fresh_hashes(agreement._replace(same=same), now).members)
        for member in map(hex_id, same):
            last = self.members.get(member)
            if last is not None and agreement.revision < last.cluster_revision:
                members[member] = replace(members[member], time=last.time, cluster_revision=last.cluster_revision)
            else:
                members[member] = replace(members[member], cluster_revision=cluster_revision)
        return replace(self, members=members)

    def with_fresh_hashes(self, agreement: Agreement, now: float) -> HashHistory:
        """Note a comparison of the present data. It counts even at a lower revision, as after a restore."""
        members = dict(self.members)
        for member in map(hex_id, agreement.same):
            last_differed = members[member].last_differed if member in members else None
            members[member] = LastComparison(time=now, revision=agreement.revision, last_differed=last_differed)
        for member in map(hex_id, agreement.different):
            members[member] = LastComparison(time=now, revision=agreement.revision, differs=True, last_differed=now)
        return replace(self, members=members)


class HashHistoryFile:
    """The history of one cluster in the directory `state`. Without a directory or an id, nothing is stored."""

    def __init__(self, state: Path | None, cluster: ClusterId | None) -> None:
        self._file = None if state is None or cluster is None else StateDirectory(state).hashes / hex_id(cluster)
        self.history = HashHistory() if self._file is None else _read(self._file)

    def update(self, change: Callable[[HashHistory], HashHistory]) -> None:
        """Apply `change` to `history` and to the file, which another command may have changed meanwhile.

        A full disk must not prevent a backup. The next one then only compares the members sooner than it has to.
        """
        self.history = change(self.history)
        if self._file is None:
            return
        stored = _read(self._file)
        changed = change(stored)
        if changed == stored:
            return
        try:
            rewrite(LocalDisk(), self._file, json.dumps(to_json(changed)).encode(), mode=0o600)
        except (OSError, BackstayError) as problem:
            _log.info("could not save the result of the member comparison: %s", problem)


def read_differences(state: Path) -> dict[str, float]:
    """When the data of a member last differed from that of the others, by its id, for all clusters."""
    try:
        files = [file for file in StateDirectory(state).hashes.iterdir() if not is_temporary(file)]
    except OSError:
        return {}
    comparisons = (item for file in files for item in _read(file).members.items())
    return {member: last.last_differed for member, last in comparisons if last.last_differed is not None}


def _read(file: Path) -> HashHistory:
    """Empty if the file is missing or damaged. Then every member is due."""
    try:
        return from_json(HashHistory, json.loads(file.read_bytes()), ignores_unknown=True)
    except OSError, ValueError:
        return HashHistory()
