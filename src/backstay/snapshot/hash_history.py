"""The local history of hash comparisons between a cluster's members, shared by the backups and health monitoring on
this host.

The file format is described in docs/formats/etcd-history.md.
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
"""The interval after which members are compared again. It is less than a day so that a comparison is always due at the
next nightly backup.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class LastComparison:
    """The time, revision and result of a member's last hash comparison with the other members. Times are Unix timestamps."""

    time: float
    revision: int
    differs: bool = False
    last_differed: float | None = None
    cluster_revision: int = 0
    """The cluster's revision at the time of the comparison. It is set only if the comparison used hashes that the
    members stored at an earlier compaction, so it can be higher than `revision`. It is 0 for freshly computed hashes.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class HashHistory:
    """The hash comparison history of a cluster. `compactions` holds the last two compact revisions seen by this host,
    and `members` is keyed by member ID.
    """

    compactions: tuple[int, ...] = ()
    members: Mapping[str, LastComparison] = field(default_factory=dict)

    def compaction_before(self, compact_revision: int) -> int | None:
        """Return the latest known compact revision below `compact_revision`, or None."""
        return max((earlier for earlier in self.compactions if earlier < compact_revision), default=None)

    def with_compaction(self, compact_revision: int) -> HashHistory:
        """Return a copy of this history with `compact_revision` as the latest compaction. Higher compact revisions are
        discarded, because they must have been recorded before the cluster was restored.
        """
        known = (self.compaction_before(compact_revision), compact_revision)
        return replace(self, compactions=tuple(revision for revision in known if revision is not None and revision > 0))

    def is_due(self, member: MemberId, now: float) -> bool:
        """Check whether `member` is due for a hash comparison, which briefly pauses its writes."""
        last = self.members.get(hex_id(member))
        return last is None or last.differs or not 0 <= now - last.time < DUE_AFTER_SECONDS

    def differs(self, member: MemberId) -> bool:
        """Check whether the last comparison found that the data of `member` differed from the other members."""
        last = self.members.get(hex_id(member))
        return last is not None and last.differs

    def is_new(self, member: MemberId, revision: int) -> bool:
        """Check whether `member` has not yet been compared at `revision` or later."""
        last = self.members.get(hex_id(member))
        return last is None or revision > last.revision

    def with_stored_hashes(self, agreement: Agreement, now: float, cluster_revision: int) -> HashHistory:
        """Return a copy of this history that includes a comparison of the hashes that the members stored at a
        compaction. `cluster_revision` is the cluster's revision at the time of the comparison.

        If these hashes match, the members normally do not have to compute fresh hashes until later. However, stored
        hashes can be old, because compaction may have stopped or may lag by days. They therefore postpone the
        computation only if they cover all writes up to the previous comparison.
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
        """Return a copy of this history with the result of comparing the members' current hashes added. The result is
        recorded even if its revision is lower than the previous one, which happens after a restore.
        """
        members = dict(self.members)
        for member in map(hex_id, agreement.same):
            last_differed = members[member].last_differed if member in members else None
            members[member] = LastComparison(time=now, revision=agreement.revision, last_differed=last_differed)
        for member in map(hex_id, agreement.different):
            members[member] = LastComparison(time=now, revision=agreement.revision, differs=True, last_differed=now)
        return replace(self, members=members)


class HashHistoryFile:
    """A cluster's hash comparison history, stored in the state directory. It is not persisted if `state` or `cluster` is None."""

    def __init__(self, state: Path | None, cluster: ClusterId | None) -> None:
        self._file = None if state is None or cluster is None else StateDirectory(state).hashes / hex_id(cluster)
        self.history = HashHistory() if self._file is None else _read(self._file)

    def update(self, change: Callable[[HashHistory], HashHistory]) -> None:
        """Apply `change` to both the in-memory history and the file, which another command may have updated in the
        meantime.

        Write errors are only logged, so that a full disk does not prevent a backup. The next backup then uses the
        outdated history.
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
    """Return the time at which each member's data last differed from its peers, keyed by member ID, across all clusters."""
    try:
        files = [file for file in StateDirectory(state).hashes.iterdir() if not is_temporary(file)]
    except OSError:
        return {}
    comparisons = (item for file in files for item in _read(file).members.items())
    return {member: last.last_differed for member, last in comparisons if last.last_differed is not None}


def _read(file: Path) -> HashHistory:
    """Read a history file. If it is missing or corrupt, return an empty history so that every member is due for comparison."""
    try:
        return from_json(HashHistory, json.loads(file.read_bytes()), ignores_unknown=True)
    except OSError, ValueError:
        return HashHistory()
