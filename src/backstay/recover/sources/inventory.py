"""Summarises one host's recovery sources as input for the cluster assessment. With `--hosts`, the summaries are sent to
the administrator's machine.

They contain fingerprints instead of data, so no etcd keys or values leave the host.
"""

from array import array
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from backstay.history.breaks import has_data_of
from backstay.history.fingerprint import Fingerprint, key_hash
from backstay.history.heads import KnownState, without_suspicions
from backstay.history.relation import Relation, unique_keys
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.recover.bootstrap.survivors import uncommitted_entries
from backstay.recover.log_end import last_entry
from backstay.recover.sources.candidate import Candidate, Kind
from backstay.recover.sources.comparison import SourceComparison
from backstay.recover.sources.reader import caught
from backstay.recover.sources.rows import options_of, row_of
from backstay.recover.sources.unread_storage import UnreadStorage
from backstay.runtime.clock import SystemClock
from backstay.sources import Selection
from backstay.sources.stored import StoredSource
from backstay.text.plural import counted
from backstay.text.times import moment_text
from backstay.verdict.state import FIRST_REVISION, HERE, RaftLog, Source


@dataclass(frozen=True, slots=True, kw_only=True)
class Inventory:
    """The recovery sources found on one host.

    `known` lists the sources that the host has compared. `dismissed` lists the sources that are older or excluded. Both
    identify a source by its `shared_name`, which is the same on all hosts.
    """

    sources: tuple[Source, ...] = ()
    known: tuple[str, ...] = ()
    dismissed: tuple[str, ...] = ()
    compared: tuple[str, ...] = ()
    problems: tuple[str, ...] = ()
    unread_storage: UnreadStorage | None = None
    max_key_loss: float = MAX_KEY_LOSS
    settled_revisions: tuple[int, int] = (0, 0)
    """The first and last revision of the part of the local member's history that needs no further checks for data loss.
    See `SourceComparison.settled_revisions`.
    """

    def has_settled(self, before_deletion: KnownState) -> bool:
        """Check whether a deletion was acknowledged on this host and therefore should not be undone. `before_deletion`
        is the state of the data before the deletion.
        """
        first, last = self.settled_revisions
        own = (source.state for source in self.sources if source.is_own and source.state is not None)
        is_in_range = first <= before_deletion.fingerprint.revision < last
        return is_in_range and any(state.relation_to(before_deletion).contains for state in own)


def sources_of(comparison: SourceComparison, candidates: Sequence[Candidate], host: str) -> dict[Source, Candidate]:
    """Return the recovery sources that this host contributes to the cluster assessment:
    * the local member's data
    * the best usable sources on this host (see `SourceComparison.heads`)
    * each encrypted source that could be relevant but cannot be read without a private key
    """
    usual = [candidate for candidate in candidates if not candidate.is_last_resort]
    heads = comparison.heads(usual)
    own = [one for one in comparison.states if comparison.is_own(one) and one not in comparison.unreadable]
    is_settled = all(_is_released(comparison, head) for head in heads)
    accepted = [one for one in own if is_settled and _is_empty_on_purpose(comparison, one)]
    accepted = accepted or (_accepted_backup(comparison, heads) if is_settled else [])
    heads = accepted or heads or comparison.heads(candidates)
    newest = heads[: len(without_suspicions([comparison.states[head] for head in heads]))]
    if len(newest) == 1 and (apart := _unreachable_histories(comparison, newest[0])):
        heads = newest = [*heads, *apart]
    locked = [
        one
        for one in comparison.unreadable
        if comparison.is_locked(one) and one not in comparison.states and (not heads or one.successor is None)
        if not (len(newest) == 1 and _is_outdone(comparison, one, newest[0]))
    ]
    return {
        replace(
            _source(comparison, one, host),
            is_replaced=one in own and one not in heads,
            is_accepted=one in accepted,
            is_held=one.is_before_proven_break or (one not in own and _continues_held_backup(comparison, one)),
        ): one
        for one in dict.fromkeys((*own, *heads, *locked))
    }


def known_sources(comparison: SourceComparison) -> tuple[Source, ...]:
    """Return the recovery sources for this cluster that have already been compared, including the local member's data."""
    usable = (one for one in comparison.states if comparison.is_own(one) or one not in comparison.left_out)
    return tuple(_source(comparison, one, host=HERE) for one in usable)


def merge(inventories: Collection[Inventory]) -> tuple[Source, ...]:
    """Merge the recovery sources found on all hosts. If several hosts can access the same backup, what one host has
    found out about it also applies to the others.
    """
    known = {name for inventory in inventories for name in inventory.known}
    dismissed = {name for inventory in inventories for name in inventory.dismissed}

    def counts(source: Source) -> bool:
        if source.state is None:
            return source.shared_name not in known
        # Keys were lost after this source. The operator may already have accepted that loss, but etcd's revision
        # history does not show this, and the source's host may not have any backups. Check the backups of all hosts.
        if source.state.is_before_loss and not source.is_held:
            return not any(inventory.has_settled(source.state) for inventory in inventories)
        return source.is_own or source.state.is_before_loss or source.shared_name not in dismissed

    return tuple(source for inventory in inventories for source in inventory.sources if counts(source))


def with_values(source: Source, comparison: SourceComparison, candidate: Candidate) -> Source:
    """Add a hash of each key-value pair to `source`, if `candidate` can be read, so that values can be compared between
    sources.

    The hashes that the source already has cannot be used for this. They include the revision, so the same value has a
    different hash if it was written at a different revision.
    """

    def read() -> array[int]:
        items = StoredSource(comparison.reader.read(candidate).store).items(Selection())
        return array("Q", (key_hash(b"%d %b%b" % (len(item.key), item.key, item.value)) for item in items))

    values = caught(read) if source.state is not None and candidate not in comparison.unreadable else None
    return replace(source, values=values) if isinstance(values, array) else source


def describe(source: Source, among: Iterable[Source]) -> str:
    """Return a one-line description of `source` to help the operator choose among several sources. Unknown numbers are omitted."""
    parts = [] if source.title and not source.is_own else [_time_of(source)]
    if source.state is not None:
        state = source.fingerprint
        others = [other for other in among if other is not source and other.state is not None]
        keys = "" if state.key_count is None else counted(state.key_count, "key")
        if source.values is not None and all(other.values is not None for other in others):
            only = len(set(source.values).difference(*(other.values or () for other in others)))
            keys += (
                f"; the other sources are missing {only} of them or have different values"
                if only
                else "; all of them are also in the other sources"
            )
        elif (count := unique_keys(state, (other.fingerprint for other in others))) is not None:
            keys += f"; {count or 'none'} unique to this source"
        parts.append(keys.removeprefix("; "))
    facts = ", ".join(filter(None, [*parts, source.problem]))
    return f"{name_with_host(source)}: {facts}" if facts else name_with_host(source)


def _time_of(source: Source) -> str:
    if not source.time:
        return "time unknown"
    return f"{moment_text(datetime.fromisoformat(source.time), SystemClock().now(), seconds=True)} UTC"


def name_with_host(source: Source) -> str:
    """Return the display name of `source`, including its host if it has one."""
    name = source.title or source.name
    return f"{name} on {source.host}" if source.host else name


def _source(comparison: SourceComparison, candidate: Candidate, host: str) -> Source:
    row = row_of(comparison, candidate)
    source = Source(
        host=host,
        name=row.name,
        title=row.title if row.title != row.name else "",
        options=options_of(comparison, candidate),
        state=comparison.states.get(candidate),
        time=row.time,
        problem=row.problem if candidate in comparison.unreadable else "",
        shared_name=candidate.shared_name,
        is_locked=comparison.is_locked(candidate),
        is_held=candidate.is_before_proven_break,
        is_released=_is_released(comparison, candidate),
        is_archive=candidate.kind is Kind.ARCHIVE,
        is_set_aside=candidate.is_set_aside,
        is_last_resort=candidate.is_last_resort,
        is_fresh=comparison.is_fresh(candidate),
    )
    is_own = comparison.is_own(candidate) and candidate not in comparison.reader.alternatives
    if candidate.files is None or not is_own or candidate in comparison.unreadable:
        return source
    reading = comparison.reader.read(candidate)
    log = RaftLog(last_entry(reading.store, candidate.files), uncommitted_entries(candidate.files))
    return replace(source, is_own=True, log=log, is_complete=not reading.why_incomplete)


def _continues_held_backup(comparison: SourceComparison, candidate: Candidate) -> bool:
    """Check whether `candidate` contains the data of a backup that is on hold because etcd lost data after that backup.

    The cluster assessment is given only `candidate`, not the backup that it supersedes. `candidate` must therefore
    carry the information that data was lost.
    """
    held = (state for one, state in comparison.states.items() if one.is_before_proven_break)
    state = comparison.states.get(candidate)
    return state is not None and any(state.relation_to(backup).contains for backup in held)


def _is_released(comparison: SourceComparison, candidate: Candidate) -> bool:
    """Check whether the candidate's backup is allowed to expire.

    Plain snapshot files do not record this. Such a file is assumed to be allowed to expire if this host has compared it
    with a later backup and no backup has a retention hold.
    """
    backup, others = candidate.backup or candidate, comparison.reader.candidates
    if backup.kind is not Kind.FILE or backup.remembered is None or any(other.is_held for other in others):
        return backup.is_released
    own = backup.remembered
    return any(
        one.remembered and one.remembered.location == own.location and one.remembered.time > own.time for one in others
    )


def _accepted_backup(comparison: SourceComparison, released: Sequence[Candidate]) -> list[Candidate]:
    """Return the newest backup of a cluster that was emptied on purpose, or an empty list if there is none.

    The older sources in `released` still contain the deleted keys. The operator accepted the deletion by allowing those
    sources to expire, so the keys must not be restored. The deletion is also treated as accepted if an earlier recovery
    restored the empty cluster, because that recovery discarded the other sources.
    """
    states = comparison.states

    def is_recovered(state: Fingerprint) -> bool:
        return any(has_data_of(state, last, comparison.max_key_loss) for last in state.recoveries[-1:])

    later = [
        one
        for one, state in states.items()
        if released or is_recovered(state.fingerprint)
        if one.kind in (Kind.BACKUP, Kind.FILE) and one not in comparison.unreadable
        if _is_empty_on_purpose(comparison, one) and all(state.relation_to(states[old]).contains for old in released)
    ]
    return sorted(later, key=lambda one: states[one].fingerprint.revision)[-1:]


def _is_empty_on_purpose(comparison: SourceComparison, candidate: Candidate) -> bool:
    """Check whether `candidate` appears to be intentionally empty. All of the following must be true:
    * Some host has backed up the empty cluster.
    * No backup is under a retention hold.
    * All storage locations are reachable, because an unreachable one could contain a hold.
    """
    state = comparison.states[candidate]
    backups = (known for one, known in comparison.states.items() if one.remembered or one.kind is Kind.BACKUP)
    saved = (known for known in backups if known.fingerprint.is_empty)
    is_saved = any(one.fingerprint.revision > FIRST_REVISION and state.relation_to(one).contains for one in saved)
    has_doubt = any(one.is_held or one.kind is Kind.LOCATION for one in comparison.reader.candidates)
    return state.fingerprint.is_empty and is_saved and not has_doubt


def _unreachable_histories(comparison: SourceComparison, head: Candidate) -> list[Candidate]:
    """Look for an unreachable storage location whose revision history conflicts with the best recovery source, `head`.
    Return a list of at most one such location.

    Unreachable storage must not block a recovery, but the operator needs to know about a conflicting history.
    """
    best = comparison.states[head]
    places = (
        one for one in comparison.not_contained_in(best) if one.kind is Kind.LOCATION and one in comparison.states
    )
    apart = (Relation.DIVERGED, Relation.UNRELATED)
    return [place for place in places if best.relation_to(comparison.states[place]) in apart][:1]


def _is_outdone(comparison: SourceComparison, locked: Candidate, best: Candidate) -> bool:
    """Check whether the recovery can skip a backup that it cannot decrypt (`locked`).

    This is normally the case if the local member's WAL is complete and the member's data follows on from the same
    series of backups. The recovery plan still lists the skipped backup.
    """
    if locked.is_before_proven_break or locked.is_before_gap or not comparison.is_own(best):
        return False
    contained = set(comparison.states).difference(
        comparison.left_out, comparison.not_contained_in(comparison.states[best])
    )
    series = {candidate.lineage for candidate in contained if candidate.files is None}
    return not comparison.reader.read(best).why_incomplete and bool(
        locked.is_suspected or locked.lineage in series or (series and not locked.lineage)
    )
