"""Compares the candidate sources of a recovery with each other, using the rule in `history.heads`.

A source is excluded if it is corrupt, is empty, belongs to another cluster or was abandoned by an earlier recovery. An
unreadable source is normally treated as unknown, not as absent.

This host may have stored a summary (fingerprint) of a backup. The summary is enough for the comparison, so that backup
is fetched only if its data is needed.
"""

import logging
from collections.abc import Iterable, Sequence
from functools import partial
from itertools import chain

from backstay.errors import BackstayError
from backstay.history.breaks import has_data_of
from backstay.history.fingerprint import LASTING
from backstay.history.heads import KnownState, contained_in, find_heads
from backstay.history.key_loss import has_keys_back, has_lost_keys
from backstay.history.mass_deletion import may_have_mass_deletion, revision_before_deletion
from backstay.history.relation import Relation, differing_values
from backstay.recover.earlier_recoveries import EarlierRecovery
from backstay.recover.sources.candidate import Candidate, Kind
from backstay.recover.sources.fresh_installation import is_fresh, may_be_fresh
from backstay.recover.sources.member import LocalMember
from backstay.recover.sources.reader import LOCKED, Reader, Reading, caught
from backstay.sources.stored import StoredSource

EMPTY = "the cluster is empty except for the objects that Kubernetes creates automatically"
NEEDS_KEY = "not checked because a private key is required"
_WENT_BACK = "a recovery restored an earlier state"
_REPLACED = "it was replaced by a recovery"
_log = logging.getLogger(__name__)


class SourceComparison:
    """A comparison of the possible recovery sources in `reader`. It covers the sources that have been loaded with `add`
    so far.

    Set `defers` to allow a backup to stay unread until it is restored (see `UnreadBackup`). The caller must then create
    a new plan if that backup turns out to be corrupt.
    """

    def __init__(
        self,
        reader: Reader,
        member: LocalMember,
        recoveries: Sequence[EarlierRecovery],
        max_key_loss: float,
        *,
        defers: bool = False,
    ) -> None:
        self.reader = reader
        self.member = member
        self.max_key_loss = max_key_loss
        self._defers = defers
        self._recoveries = list(recoveries)
        self._searched: set[Candidate] = set()
        self._rewound: set[Candidate] = set()
        self._fresh: dict[Candidate, bool] = {}
        self.states: dict[Candidate, KnownState] = {}
        self.left_out: dict[Candidate, str] = {}
        """The excluded sources, each with the reason why it does not contain the cluster's data."""
        self.unreadable: dict[Candidate, BackstayError] = {}
        """The sources that may contain the cluster's data but cannot be read, with their errors."""

    def add(self, candidates: Iterable[Candidate]) -> None:
        """Load `candidates` into the comparison. A backup that is followed by a newer one in the same series is loaded
        only if the newer backup is excluded or unreadable.
        """
        # Reconsider the sources that were excluded because an earlier recovery replaced them. They may be needed after
        # all if the recovered data is corrupt.
        self.left_out = {one: why for one, why in self.left_out.items() if why is not _REPLACED}
        # Leave any data directories other than the member's own until last. By then, the other sources may have shown
        # that a recovery has already replaced their data.
        ordered = sorted(candidates, key=lambda one: (not self.is_own(one), one.files is not None, one.depth))
        for candidate in chain(ordered, self.reader.alternatives):
            if self._is_needed(candidate):
                self._add(candidate)
        for candidate, state in list(self.states.items()):
            why_empty = EMPTY if state.fingerprint.is_empty else ""
            if reason := self._why_given_up(candidate) or why_empty or self._why_foreign(candidate):
                self.left_out[candidate] = reason

    def heads(self, candidates: Sequence[Candidate], *, skip_locked: bool = False) -> list[Candidate]:
        """Return the recovery sources whose data is not contained in any other source. They are verified first, unless
        they require a private key or reading them has been deferred.
        """
        while True:
            known = len(self.states), len(self.unreadable)
            self.add(candidates)
            usable = {
                self.states[candidate]: candidate
                for candidate in sorted(self.states, key=self._preference)
                if candidate not in self.left_out
                and (candidate not in self.unreadable or (self.is_locked(candidate) and not skip_locked))
            }
            heads = [usable[head] for head in find_heads(list(usable), self.max_key_loss)]
            self.repair_values()
            for head in heads:
                self._verify(head)
            for candidate in list(self.states):
                has_changes = candidate.kind is Kind.ARCHIVE or candidate.may_have_deletion
                if candidate in heads or self.left_out.get(candidate) is EMPTY or has_changes:
                    caught(partial(self._add_state_before_deletion, candidate))
            for candidate in [candidate for candidate, why in self.left_out.items() if why is _WENT_BACK]:
                caught(partial(self._add_state_of_recovery, candidate))
            if known == (len(self.states), len(self.unreadable)) and set(usable) <= set(self.states.values()):
                _log.info(
                    "sources not contained in any other source: %s", ", ".join(head.name for head in heads) or "none"
                )
                return heads

    def add_last_states(self, candidates: Sequence[Candidate]) -> None:
        """If there is a mass deletion that nobody has acknowledged, add the restore point just before it to the
        comparison. This is done even if the operator has specified a source.
        """
        for candidate in (one for one in candidates if one.may_have_deletion):
            if any(one.is_before_deletion for one in self.states):
                return
            self.add([candidate])
            if candidate in self.states:
                caught(partial(self._add_state_before_deletion, candidate))

    def open(self, candidate: Candidate) -> Reading:
        """Open `candidate` for use as the source of a plan. Raises the same errors as `Reader.read`."""
        if self._defers and self.member.files is not None:
            return self.reader.describe(candidate, self.member.files)
        return self.reader.read(candidate)

    def not_contained_in(self, chosen: KnownState) -> list[Candidate]:
        """Return the sources that have, or may have, cluster data that is missing from `chosen`. Snapshot files that
        are too corrupt to be compared are ignored.
        """
        contained = contained_in(chosen, list(self.states.values()))
        return [
            candidate
            for candidate in {**self.states, **self.unreadable}
            if candidate not in self.left_out
            and self.states.get(candidate) not in contained
            and (candidate in self.states or candidate.kind is not Kind.FILE or self.is_locked(candidate))
            and (candidate in self.states or candidate.successor is None)
        ]

    def continued_by(self, chosen: KnownState) -> list[Candidate]:
        """Return the backups in this comparison whose data is also in `chosen`, the data to recover from. A recovery
        may allow these backups to expire.
        """

        def has_keys_of(backup: Candidate) -> bool:
            earlier = self.states[backup].fingerprint
            if backup.is_held:
                return has_keys_back(chosen.fingerprint, earlier, self.max_key_loss)
            return not has_lost_keys(chosen.fingerprint, earlier, self.max_key_loss)

        contained = contained_in(chosen, list(self.states.values()))
        backups = (one for one, state in self.states.items() if one.is_whole_backup and state in contained)
        return list(filter(has_keys_of, backups))

    def repair_values(self) -> None:
        """Try to rebuild the data directories that contain corrupt values.

        A value is corrupt if a backup of the same history has a different value for the same key and revision. The
        backup is trusted because it has checksums, whereas etcd's database does not.
        """
        backups = [state.fingerprint for candidate, state in self.states.items() if candidate.files is None]
        for candidate, state in list(self.states.items()):
            if candidate.files is not None and any(differing_values(state.fingerprint, other) for other in backups):
                self.states[candidate] = self.reader.rebuild(candidate).state

    def settled_revisions(self, state: KnownState) -> tuple[int, int]:
        """Return the first and last revision of the range in `state` that has already been checked for mass deletions.

        The backups in this range were compared with each other. If any are on hold, the range ends at the newest of
        them.
        """
        backups, held = self._backups_in(state)
        first = min((other.compared_since for other in backups if other.compared_since), default=0)
        return first, max((other.fingerprint.revision for other in held or backups), default=0)

    def is_own(self, candidate: Candidate) -> bool:
        """Check whether `candidate` is the local member's data directory."""
        return candidate.files is not None and candidate.files == self.member.files

    def is_fresh(self, candidate: Candidate) -> bool:
        """Check whether `candidate` is known to contain only what `kubeadm init` creates."""
        state = self.states.get(candidate)
        if state is None or not may_be_fresh(state.fingerprint):
            return False
        if candidate not in self._fresh:
            answer = caught(lambda: is_fresh(self.reader.read(candidate).store))
            # The backup cannot be read without a private key, so use its fingerprint (revisions and hashes) instead.
            if isinstance(answer, BackstayError):
                own = (one for one in self.states if self.is_own(one) and one is not candidate and self.is_fresh(one))
                answer = any(self.states[one].replaces(state, self.max_key_loss) for one in own)
            self._fresh[candidate] = answer
        return self._fresh[candidate]

    def is_unused(self, candidate: Candidate) -> bool:
        """Check whether `candidate` is known to be an empty or a freshly installed cluster."""
        return candidate in self.states and (self.states[candidate].fingerprint.is_empty or self.is_fresh(candidate))

    def has_new_cluster(self, saved: KnownState) -> bool:
        """Check whether the local member holds an empty or freshly installed cluster, rather than a continuation of the
        backed-up state `saved`.
        """
        own = [one for one in self.reader.candidates if self.is_own(one)]
        self.add(own)
        return any(self.is_unused(one) and not self.states[one].relation_to(saved).contains for one in own)

    def is_locked(self, candidate: Candidate) -> bool:
        """Check whether `candidate` requires a private key that was not provided."""
        return isinstance(self.unreadable.get(candidate), LOCKED)

    def problem_of(self, candidate: Candidate) -> str:
        """Return the reason why `candidate` cannot be selected as the recovery source. Return "" if it has no known
        problem, which includes a candidate that did not need to be read.
        """
        unreadable = NEEDS_KEY if self.is_locked(candidate) else str(self.unreadable.get(candidate, ""))
        return self.left_out.get(candidate) or unreadable or candidate.problem or self._why_given_up(candidate)

    def _is_needed(self, candidate: Candidate) -> bool:
        if candidate in self.states or candidate in self.left_out or candidate in self.unreadable:
            return False
        later = candidate.successor
        return later is None or later in self.left_out or (later in self.unreadable and not self.is_locked(later))

    def _add(self, candidate: Candidate) -> None:
        if reason := candidate.problem or self._why_given_up(candidate):
            self.left_out[candidate] = reason
            return
        state = caught(partial(self._state_of, candidate))
        if isinstance(state, BackstayError):
            self.unreadable[candidate] = state
            return
        self.states[candidate] = state
        known = {recovery.record.member for recovery in self._recoveries}
        records = [record for record in state.fingerprint.recoveries if record.member not in known]
        # Ignore recoveries recorded in another etcd cluster's data, because they do not make this cluster's data
        # obsolete.
        if records and not self._why_foreign(candidate):
            self._recoveries += [EarlierRecovery(record=record) for record in records]
        if state.fingerprint.is_empty:
            self.left_out[candidate] = EMPTY
        elif reason := self._why_given_up(candidate):
            self.left_out[candidate] = reason
        elif candidate.kind is Kind.LOCATION:
            self._verify(candidate)

    def _state_of(self, candidate: Candidate) -> KnownState:
        """Return a summary of the data in `candidate`. If the candidate is a change archive and planning does not need
        its key-value records, the summary may be derived from the preceding backup instead.
        """
        own = self.member.files
        may_stay_unread = self._defers and candidate.kind is Kind.ARCHIVE
        if may_stay_unread and own is not None and (unread := self.reader.unread(candidate, own)):
            return unread.state
        return self.reader.state_of(candidate)

    def _verify(self, candidate: Candidate) -> None:
        verified = caught(lambda: self.reader.verify(self.open(candidate)))
        if isinstance(verified, BackstayError):
            self.unreadable[candidate] = verified

    def _preference(self, candidate: Candidate) -> tuple[bool, ...]:
        """Return the sort key that breaks ties between sources with equal data. The local member's files are preferred,
        because no other source can show whether etcd accepted further writes afterwards.
        """
        return candidate in self.unreadable, not self.is_own(candidate), candidate.files is not None

    def _why_given_up(self, candidate: Candidate) -> str:
        if self.is_own(candidate):
            return ""
        state = self.states[candidate].fingerprint if candidate in self.states else None
        makers = [recovery for recovery in self._recoveries if state is not None and recovery.has_made(state)]
        if makers and all(recovery.is_rolled_back for recovery in makers):
            return "it contains data from a recovery that was later rolled back"
        revision = candidate.revision if state is None else state.revision
        last = self._last_recovery_after(candidate, revision)
        if last is None or last in makers:
            return ""
        if (revision or 0) > last.record.source_revision:
            return _WENT_BACK
        return _REPLACED if self._has_result_of(last) else ""

    def _last_recovery_after(self, candidate: Candidate, revision: int | None) -> EarlierRecovery | None:
        saw = (one for one in self._recoveries if not one.is_rolled_back and _has_seen(one, candidate, revision))
        return max(saw, key=lambda recovery: recovery.record.raised_to, default=None)

    def _has_result_of(self, recovery: EarlierRecovery) -> bool:
        """Check whether a usable source contains the data that an earlier recovery produced.

        Partially salvaged data does not count, because older sources may still contain the parts that it is missing.
        """
        usable = (
            known.fingerprint
            for one, known in self.states.items()
            if one not in self.unreadable and not known.is_partial
        )
        return any(
            recovery.has_made(state) and has_data_of(state, recovery.record, self.max_key_loss) for state in usable
        )

    def _add_state_of_recovery(self, candidate: Candidate) -> None:
        """Add the data that an earlier recovery restored as a source again, if the result of that recovery has since
        been lost.

        The recovery discarded only the later revisions of `candidate`, so the revision that it restored is still valid.
        """
        recovery = self._last_recovery_after(candidate, candidate.revision)
        if recovery is None or self._has_result_of(recovery) or candidate in self._rewound:
            return
        self._rewound.add(candidate)
        chosen = self.reader.rewind(candidate, recovery.record.source_revision)
        keys = self.reader.state_of(chosen).fingerprint.keys
        if keys is not None and keys.count(*LASTING) == recovery.record.keys:
            self._add(chosen)

    def _why_foreign(self, candidate: Candidate) -> str:
        """Return the reason why `candidate` appears to belong to another cluster, or "" if it does not.

        Mismatched addresses are not enough to exclude a source. It is still accepted if its origin is recorded, or if
        its data shares a history with this cluster's data.
        """
        reading = self.reader.known(candidate)
        if self.has_origin(candidate) or not isinstance(reading, Reading) or candidate in self.left_out:
            return ""
        reason = str(caught(partial(self.member.why_foreign, reading.store)))
        ours = (state for other, state in self.states.items() if self.has_origin(other) and other not in self.left_out)
        if reason and any(
            reading.state.relation_to(state) not in (Relation.UNRELATED, Relation.UNKNOWN) for state in ours
        ):
            reading.state.is_doubtful = True
            return ""
        return reason

    def has_origin(self, candidate: Candidate) -> bool:
        """Check whether `candidate` is known to come from this host's etcd."""
        whole = candidate.backup
        return self.is_own(candidate) or candidate.remembered is not None or bool(whole and self.has_origin(whole))

    def _backups_in(self, state: KnownState) -> tuple[list[KnownState], list[KnownState]]:
        """Return two lists: the backups whose data is contained in `state`, and those among them that are on hold,
        except `state`.
        """
        backups = [other for other in self.states.values() if other.is_backup and state.relation_to(other).contains]
        return backups, [other for other in backups if other.is_before_loss and other is not state]

    def _add_state_before_deletion(self, candidate: Candidate) -> None:
        """If the history of `candidate` contains a mass deletion, add the revision just before the deletion as another
        recovery source.

        A deletion between two backups that were compared is considered only if it caused a backup to be put on hold.
        """
        state = self.states[candidate]
        if candidate.is_before_deletion or self.left_out.get(candidate, EMPTY) is not EMPTY:
            return
        _, held = self._backups_in(state)
        compared_since, since = self.settled_revisions(state)
        has_uncompared_past = max(1, state.fingerprint.compact_revision) < compared_since
        if (since >= state.fingerprint.revision and not has_uncompared_past) or candidate in self._searched:
            return
        self._searched.add(candidate)
        oldest = max(1, state.fingerprint.compact_revision)
        if candidate.history is None and not may_have_mass_deletion(state.fingerprint, oldest, self.max_key_loss):
            return
        history = candidate.history() if candidate.history else StoredSource(self.reader.read(candidate).store)
        revision = revision_before_deletion(history, state.fingerprint, since, self.max_key_loss)
        if revision is None and has_uncompared_past:
            earlier = revision_before_deletion(history, state.fingerprint, 0, self.max_key_loss)
            revision = earlier if earlier is not None and earlier < compared_since else None
        if revision is not None:
            before = self.reader.rewind(candidate, revision, is_before_deletion=True)
            full = self.reader.state_of(before).fingerprint
            is_reported = bool(held) and not has_keys_back(state.fingerprint, full, self.max_key_loss)
            if is_reported or has_lost_keys(state.fingerprint, full, self.max_key_loss):
                self._add(before)


def _has_seen(recovery: EarlierRecovery, candidate: Candidate, revision: int | None) -> bool:
    """Check whether `candidate` existed when the operator confirmed `recovery`."""
    if candidate.is_set_aside or (not recovery.is_recorded and revision is not None):
        return (revision or 0) < recovery.record.raised_to
    # This backup may be the only copy of some keys: etcd is suspected of losing data after it was taken, or later
    # backups were never compared with it. It counts as seen only if the recovery read it or listed it in the plan.
    if candidate.is_suspected or candidate.is_before_gap:
        return candidate.id in (*recovery.record.continued, *recovery.record.given_up)
    return recovery.record.covers(candidate.id)
