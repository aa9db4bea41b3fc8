"""Selects the data from which to recover a cluster. For the recovery plan, it also determines what would be lost and
which other sources could be used.

`find_best` selects the source that contains the data of all the others, and asks the operator if no source does.
`choose` uses exactly the source that it is given.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import assert_never

from backstay import errors
from backstay.errors import BackstayError
from backstay.errors.suggest import OWN, Command, advice, suggest
from backstay.formats.kubernetes_storage import KUBERNETES_PREFIXES
from backstay.formats.recovery_record import RecoveryRecord
from backstay.history.fingerprint import LASTING, KeyKind
from backstay.history.heads import KnownState
from backstay.history.relation import Relation, differing_values, missing_keys
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.recover.log_end import last_entry, last_write, why_not_the_end
from backstay.recover.sources.candidate import Candidate, Kind, LocalSource, MemberFiles, changed
from backstay.recover.sources.comparison import EMPTY, SourceComparison
from backstay.recover.sources.inventory import describe, known_sources, sources_of, with_values
from backstay.recover.sources.member import LocalMember
from backstay.recover.sources.reader import Reading, caught
from backstay.recover.sources.rows import SourceRow, iso_time, options_of, row_of
from backstay.recover.sources.unread_backup import UnreadBackup
from backstay.recover.sources.unread_storage import NO_OTHER_SOURCE, UnreadStorage, first_unread_storage
from backstay.repository.points.companions import CompanionFile
from backstay.snapshot.opened import OpenedStore
from backstay.snapshot.restore import SourceFacts
from backstay.sources.source import NEWEST
from backstay.sources.stored import StoredSource
from backstay.text.notices import Routine
from backstay.text.plural import counted
from backstay.verdict import verdicts
from backstay.verdict.source_options import SourceOptions
from backstay.verdict.state import HERE, NO_ENTRY, ClusterState, Data, EntryId, MemberState, Source, Status
from backstay.verdict.table import decide
from backstay.verdict.verdicts import Conflict

RUNNERS_UP = 4
"""The maximum number of alternative sources, and of excluded sources, listed in the plan. Unreachable sources are
always listed.
"""
IF_NEVER_USED = (
    "If you are sure that the cluster is new and has never stored a key, rename `member/` in each corrupt data "
    "directory and restart etcd"
)
"""Additional advice for an operator who is asked to supply a backup. If a power failure interrupted etcd's very first
start, the files are corrupt but there is no backup to supply.

backstay cannot tell from corrupt files whether the cluster ever had data, so the operator must decide.
"""

Ask = Callable[[Sequence[str]], int | None]
"""A callback that displays one line per source and returns the index that the operator selects, or None if there is no
response.
"""
CommandFor = Callable[[SourceOptions], Command]
"""A callback that returns the command line for selecting a source, matching the way the operator invoked backstay."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OtherHostSources:
    """The recovery sources that `recover --hosts` found on the other hosts. `contained` lists the sources whose data is
    already in this host's WAL, identified by `Candidate.shared_name`.
    """

    contained: tuple[str, ...] = ()
    why_not_newest: str = ""
    compared: tuple[str, ...] = ()
    highest_revision: int = 0
    agreeing: tuple[str, ...] = ()
    """The names of the members whose data has the same revision history as the local member's."""
    disagreeing: tuple[str, ...] = ()


NO_OTHER_HOSTS = OtherHostSources()


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceChoice:
    """The source that was selected for a recovery. It has been verified, unless it is a backup that still has to be
    fetched (`unread`).

    The first entry in `rows` describes this source. `is_named` is true if the user specified the source explicitly.
    """

    name: str
    options: SourceOptions
    """The options that select exactly this source, even after a relative time such as `yesterday` has changed its meaning."""
    local: LocalSource
    facts: SourceFacts
    last_entry: EntryId
    """The source's last Raft entry, if the source includes a WAL."""
    why_incomplete: str
    """The reason why the source may be missing writes that the local member acknowledged, or "" if the source is complete."""
    rows: tuple[SourceRow, ...]
    is_named: bool
    notices: tuple[str, ...] = ()
    why_not_newest: str = ""
    """The reason why the selected source may not have the newest data, for example because another source has more."""
    replaces_new_cluster: bool = False
    """Whether the local member's data directory contains an empty or unrelated cluster."""
    lasting_keys: int = 0
    missing_keys: int | None = None
    """The number of keys in `newest_backup` that are missing from the selected source. Events and leased keys are not counted."""
    newest_backup: str = ""
    compared: tuple[str, ...] = ()
    """The IDs of the sources that were considered, except for last-resort sources."""
    continued: tuple[str, ...] = ()
    given_up: tuple[str, ...] = ()
    counted_keys: int | None = None
    """The number of restored keys, counted in the same way as for the `max_key_loss` threshold. This field and the two
    above are saved in the `RecoveryRecord`.
    """
    highest_revision: int = 0
    """The highest revision among the backups that this host has taken and, with `recover --hosts`, the revisions
    reported by the other hosts.
    """
    rolled_file: Path | None = None
    """The database file produced by replaying the WAL onto the source. It exists only while the reader is open."""
    companions: Callable[[], Sequence[CompanionFile]] = tuple
    unread: UnreadBackup | None = None
    """The selected backup, if it still has to be fetched. It is set only while the local source (`local`) does not exist yet."""
    recoveries: tuple[RecoveryRecord, ...] = ()
    needs_key: bool = False
    """Whether a source that may have more data was skipped because it requires a private key."""
    unread_storage: UnreadStorage | None = None
    known: tuple[Source, ...] = ()
    """The local member's data and the backups that were compared."""
    max_key_loss: float = MAX_KEY_LOSS
    elsewhere: OtherHostSources = NO_OTHER_HOSTS
    own_data: Data = Data.UNKNOWN
    """The condition of the local member's data directory. An empty cluster is treated as having no data."""
    foreign_leased_keys: tuple[str, ...] = ()
    """The leased keys that belong to other applications in a Kubernetes cluster's etcd."""
    saved_at: datetime | None = None
    """The time of the selected data. If that data is an earlier revision whose time is unknown, this is the time of the
    source that contains the revision.
    """


def command_on_this_host(options: SourceOptions) -> Command:
    """Return the `recover` command that selects a source on this host."""
    return suggest(OWN, "sudo backstay recover {}", options.typed)


def find_best(
    comparison: SourceComparison, candidates: Sequence[Candidate], ask: Ask, command_for: CommandFor
) -> Candidate:
    """Return the best recovery source on this host, asking the operator if no single source is best.

    Raises `SourceNotFound` or `SourceUnclear`. If a source that may be the best one requires a private key, raises that
    source's error.
    """
    sources = sources_of(comparison, candidates, host=HERE)
    served = next((one for source, one in sources.items() if source.is_own and one.is_served), None)
    member = MemberState(host=HERE, name="", status=Status.SERVES if served else Status.STOPPED, is_examined=True)
    state = ClusterState(
        members=(member,), sources=tuple(sources), has_all_sources=True, max_key_loss=comparison.max_key_loss
    )
    match verdict := decide(state):
        case verdicts.Bootstrap(source=Source() as source):
            return sources[source]
        case verdicts.Choose(sources=offered) if len(offered) > 1:
            valued = [with_values(source, comparison, sources[source]) for source in offered]
            lines = [describe(source, valued) for source in valued]
            if (answer := ask(lines)) is None:
                raise source_unclear(lines, [command_for(source.options) for source in offered])
            return sources[offered[answer]]
        case verdicts.NeedsKey(locked=locked):
            raise _missing_key(comparison, sources[locked], candidates, command_for)
        case verdicts.Bootstrap() | verdicts.Choose() | verdicts.NoSource() | verdicts.Healthy() | verdicts.Refusing():
            pass  # None of the recovery sources is better than the data that the member is already serving.
        case verdicts.Start() | verdicts.Join() | verdicts.Reconnect() | verdicts.Stranger():
            pass  # These results occur only when there are other members.
        case verdicts.Finish() | verdicts.Repair():
            pass  # This host's own checks have already detected an unfinished recovery or a fault that needs a repair.
        case _:
            assert_never(verdict)
    if served is None:
        raise _nothing_found(comparison)
    return served  # The planning step will refuse to recover from this directory, because a running etcd is using it.


def choose(
    comparison: SourceComparison,
    reading: Reading,
    *,
    is_named: bool,
    elsewhere: OtherHostSources,
    command_for: CommandFor,
) -> SourceChoice:
    """Verify the opened recovery source `reading` and return it as the selected source. Verification errors are
    propagated.

    Do not reorder the steps in this function. They add further sources to `comparison`, and each step depends on the
    sources added before it.
    """
    reader, own = comparison.reader, comparison.member.files
    facts = reader.verify(reading).facts
    state = reading.state.fingerprint
    local = reading.local
    assert facts is not None and state.keys is not None
    usual = [one for one in reader.candidates if not one.is_last_resort]

    # Determine which data is missing from the chosen source, and which backups may expire once it has been restored.
    comparison.add(_worth_reading(comparison, reading, usual))
    others = [other for other in comparison.not_contained_in(reading.state) if other is not reading.candidate]
    lacks = _lacks(comparison, reading, others, elsewhere)
    continued = comparison.continued_by(reading.state)
    given_up = _given_up(comparison, reading, others, is_named=is_named)

    # Collect the notices for the operator.
    row, *runners_up = _rows(comparison, reading)
    notices = [*lacks[:RUNNERS_UP], *_named_in_full(given_up), *reading.notes, *_doubts(comparison, reading, row.title)]
    notices += map(Routine, _fates(comparison, reading.candidate, released=(*continued, *given_up)))
    comparison.add_last_states(usual)
    notices += _last_states(comparison, reading.state, command_for)
    if is_named and own is not None and _leaves_log_out(reading, own):
        row, notice = _preview(comparison, own, reading, row, command_for)
        notices.insert(0, notice)

    newest_backup, lacking = _against_newest_backup(comparison, reading)
    return SourceChoice(
        name=reading.name,
        options=reading.options,
        local=local,
        facts=_under_its_name(facts, reading),
        last_entry=NO_ENTRY if local.files is None else last_entry(reading.store, local.files),
        why_incomplete=why_not_all(local, reading.why_incomplete, own),
        rows=(row, *runners_up),
        is_named=is_named,
        notices=tuple(notices),
        why_not_newest=_why_not_newest(reading, lacks),
        replaces_new_cluster=_replaces_new_cluster(comparison, reading),
        lasting_keys=state.keys.count(*LASTING),
        missing_keys=lacking,
        newest_backup=newest_backup,
        compared=(*_ids(usual), *elsewhere.compared),
        continued=tuple(one.id for one in continued),
        given_up=tuple(sorted(_ids(given_up))),
        counted_keys=state.counted_keys,
        highest_revision=max(elsewhere.highest_revision, _highest_saved_revision(reader.candidates)),
        rolled_file=None if local.rolled_with is None else reading.store.place,
        companions=(reading.base or reading).candidate.companions,
        unread=reading.unread,
        recoveries=state.recoveries,
        needs_key=any(map(comparison.is_locked, others)),
        unread_storage=first_unread_storage(reader),
        known=known_sources(comparison),
        max_key_loss=comparison.max_key_loss,
        elsewhere=elsewhere,
        own_data=_own_data(comparison),
        saved_at=_saved_at(reading),
        foreign_leased_keys=() if facts.lease_groups else _foreign_leased_keys(reading),
    )


def _worth_reading(comparison: SourceComparison, chosen: Reading, usual: Sequence[Candidate]) -> list[Candidate]:
    """Return the recovery sources that are worth comparing with the selected source (`chosen`).

    Measuring the data loss requires a member's WAL. Without one, it is not worth reading all of the other sources.
    """
    if chosen.local.files is not None:
        return list(usual)
    wanted = [one for one in usual if one.remembered or one.is_held or one.is_before_gap]
    own = comparison.member.files
    if own is not None and last_write(own) is not None:
        wanted += [one for one in usual if not comparison.is_own(one)]
    return wanted


def _lacks(
    comparison: SourceComparison, chosen: Reading, others: Sequence[Candidate], elsewhere: OtherHostSources
) -> list[str]:
    """Return messages about the sources that have, or may have, data missing from `chosen`."""
    # If the recovery replays this member's WAL, skip the sources whose data is already in that WAL, as reported by the
    # other hosts.
    if chosen.local.reads_log_of(comparison.member.files):
        others = [other for other in others if other.shared_name not in elsewhere.contained]
    if not comparison.is_fresh(chosen.candidate):
        others = [other for other in others if not comparison.is_fresh(other)]
    lacks = _describe_lacks(comparison, others, chosen.state)
    if elsewhere.why_not_newest and chosen.local.files is not None:
        lacks.append(elsewhere.why_not_newest)
    return lacks


def _given_up(
    comparison: SourceComparison, chosen: Reading, others: Sequence[Candidate], *, is_named: bool
) -> list[Candidate]:
    """Return the backups in `others` that may expire after this recovery even though their data is not being restored."""
    takes_own_data = chosen.local.reads_log_of(comparison.member.files)
    given_up = []
    for other in others:
        if not other.is_whole_backup:
            continue
        if other not in comparison.states:  # The backup could not be read.
            if not is_named:
                continue  # Let an unreadable backup expire only if the operator explicitly chose the recovery source.
            if other.is_suspected and takes_own_data:
                # This backup is on hold because many keys were deleted after it. Keep it, because recovering the
                # newest data does not confirm that the deletion was intentional.
                continue
        given_up.append(other)
    return given_up


def _named_in_full(given_up: Sequence[Candidate]) -> Iterator[str]:
    if given_up:
        yield Routine(
            f"this recovery does not restore the data in {', '.join(one.name for one in given_up)}, which may "
            "expire afterwards"
        )


def _leaves_log_out(chosen: Reading, own: MemberFiles) -> bool:
    """Check whether `chosen` is a backup without a WAL and the local member has a WAL that could roll it forward."""
    return chosen.local.files is None and chosen.unread is None and last_write(own) is not None


def _against_newest_backup(comparison: SourceComparison, chosen: Reading) -> tuple[str, int | None]:
    """Compare the selected recovery source (`chosen`) with the newest backup that took part in the comparison. Return
    that backup's name and the number of its keys that are missing from the source. Events and keys with leases are not
    counted.
    """
    for backup in comparison.reader.candidates:
        if comparison.is_fresh(backup) and not comparison.is_fresh(chosen.candidate):
            continue
        if backup.files is None and backup in comparison.states and backup not in comparison.left_out:
            return backup.name, missing_keys(chosen.state.fingerprint, comparison.states[backup].fingerprint)
    return "", None


def _under_its_name(facts: SourceFacts, chosen: Reading) -> SourceFacts:
    """Return `facts`, described by the source's name if the data is in a temporary file, whose name is not meaningful
    to the operator.
    """
    if chosen.local.fetched is None and chosen.local.rolled_with is None:
        return facts
    return replace(facts, description=chosen.name)


def _why_not_newest(chosen: Reading, lacks: Sequence[str]) -> str:
    """Return the reason why the chosen source may not have the newest data, or "" if there is none. A backup without a
    WAL always gives "", because backstay never claims that such a backup has the newest data.
    """
    if chosen.local.files is None:
        return ""
    return lacks[0] if lacks else chosen.damage


def _replaces_new_cluster(comparison: SourceComparison, chosen: Reading) -> bool:
    own_states = (state for one, state in comparison.states.items() if comparison.is_own(one))
    present = next(own_states, chosen.state)
    return present.fingerprint.is_empty or present.relation_to(chosen.state) is Relation.UNRELATED


def _ids(candidates: Sequence[Candidate]) -> list[str]:
    return [one.id for one in candidates if one.id]


def _highest_saved_revision(candidates: Sequence[Candidate]) -> int:
    return max((one.remembered.state.revision for one in candidates if one.remembered), default=0)


def _saved_at(chosen: Reading) -> datetime | None:
    if chosen.time is None and chosen.candidate.backup is not None:
        return chosen.candidate.backup.time
    return chosen.time


def choice_of(local: LocalSource, store: OpenedStore, facts: SourceFacts, why_incomplete: str) -> SourceChoice:
    """Build a `SourceChoice` for a file or directory that the caller has already opened and examined, without
    considering other sources.
    """
    files, name = local.files, str(local.path.absolute())
    time = last_write(files) if files is not None else changed(local.path)
    kind = Kind.DIRECTORY if files is not None else Kind.FILE
    options = SourceOptions(name)
    row = SourceRow(name=name, kind=kind.value, options=options.typed, time=iso_time(time), revision=facts.revision)
    end = last_entry(store, files) if files else NO_ENTRY
    return SourceChoice(
        name=name,
        options=options,
        local=local,
        facts=facts,
        last_entry=end,
        why_incomplete=why_incomplete,
        rows=(row,),
        is_named=True,
        saved_at=time,
    )


def why_not_all(local: LocalSource, why_incomplete: str, own: MemberFiles | None) -> str:
    """Return the reason why the recovery source `local` may be missing some of the member's writes.

    If the source uses a copied or moved WAL instead of the member's current one (in `own`), etcd may have accepted more
    writes since. Otherwise, return the reason that the caller has already found (`why_incomplete`).
    """
    if local.files is not None and not local.reads_log_of(own):
        # If only a WAL was recovered, the data directory is a temporary one, so report the WAL's path instead.
        is_log_alone = local.fetched is not None and local.rolled_with is None
        moved = local.files.log if is_log_alone else local.files.directory
        return f"{moved} was moved aside or copied, so it does not contain any writes that etcd may have accepted afterwards"
    return why_incomplete


def source_unclear(
    lines: Sequence[str], choices: Sequence[Command], why: str = Conflict.SOURCES.value
) -> BackstayError:
    """Return the error raised when the operator does not select a source. It lists each source with the command that
    selects it.
    """
    commands = (f"({number}) `{command}`" for number, command in enumerate(choices, 1))
    return errors.SourceUnclear(
        f"{why}, so you must choose a source",
        why="\n".join(f"({number}) {line}" for number, line in enumerate(lines, 1)),
        next_step="\n".join(
            ["run the command for the source that you want; it shows a plan before making changes:", *commands]
        ),
    )


def _missing_key(
    comparison: SourceComparison, locked: Candidate, candidates: Sequence[Candidate], command_for: CommandFor
) -> BackstayError:
    problem = comparison.unreadable[locked]
    readable = comparison.heads([one for one in candidates if not one.is_last_resort], skip_locked=True)
    commands = " or ".join(f"`{command_for(options_of(comparison, head))}`" for head in readable)
    return problem.restated(
        f"{locked.name} may be the best recovery source, but a private key is required to decrypt it",
        where=problem.where,
        why=problem.why or problem.what,
        next_step=problem.next_step + (f"; or, to recover without its data, run {commands}" if commands else ""),
    )


def _nothing_found(comparison: SourceComparison) -> BackstayError:
    if storage := first_unread_storage(comparison.reader):
        return storage.error(NO_OTHER_SOURCE)
    reasons = [f"{one.name}: {comparison.problem_of(one)}" for one in {**comparison.unreadable, **comparison.left_out}]
    return errors.SourceNotFound(
        "no usable recovery source was found on this host",
        why="\n".join(reasons[: 2 * RUNNERS_UP])
        or "backstay did not find a data directory, a repository in backstay.toml or a snapshot in the usual locations",
        next_step=advice(
            "specify a snapshot file or a repository: `sudo backstay recover --from SOURCE`. If members on other "
            "hosts still have data, run `sudo backstay doctor` to check whether this host can join them. {}",
            IF_NEVER_USED,
        ),
    )


def _own_data(comparison: SourceComparison) -> Data:
    own = next(filter(comparison.is_own, comparison.reader.candidates), None)
    if own in comparison.reader.damaged:
        return Data.DAMAGED
    state = comparison.states.get(own) if own is not None else None
    return Data.NONE if own is None or (state is not None and state.fingerprint.is_empty) else Data.UNKNOWN


def _foreign_leased_keys(reading: Reading) -> tuple[str, ...]:
    keys = reading.state.fingerprint.keys
    if keys is None or not keys.count(KeyKind.USER_EXPIRING):
        return ()
    leased = (key for key, _, _, _, lease, _ in StoredSource(reading.store).key_fields(NEWEST) if lease)
    return tuple(key.decode("utf-8", "backslashreplace") for key in leased if not key.startswith(KUBERNETES_PREFIXES))


def _short_problem(comparison: SourceComparison, candidate: Candidate) -> str:
    """Return a short description of the source's problem. The source's table row shows the full details, such as
    offsets and magic numbers.
    """
    error = None if comparison.is_locked(candidate) else comparison.unreadable.get(candidate)
    return error.what if error is not None else comparison.problem_of(candidate)


def _describe_lacks(comparison: SourceComparison, others: Sequence[Candidate], chosen: KnownState) -> list[str]:
    """Describe, for each of the other recovery sources, the data that it has but the selected source does not. Sources
    with the same description, such as replicas of one backup, share a single message.
    """
    names: dict[str, list[str]] = {}
    for other in others:
        names.setdefault(_describe_lack(comparison, other, chosen), []).append(other.title)
    return [
        f"{first} {lack}" + (f"; the same applies to {counted(len(alike), 'other source')}" if alike else "")
        for lack, (first, *alike) in names.items()
    ]


def _describe_lack(comparison: SourceComparison, other: Candidate, chosen: KnownState) -> str:
    if other not in comparison.states:
        return f"may have newer data but cannot be read: {_short_problem(comparison, other)}"
    theirs = comparison.states[other].fingerprint
    what = "newer data" if chosen.relation_to(comparison.states[other]) is Relation.BEHIND else "different data"
    numbers = f"keys missing from the result: {missing_keys(chosen.fingerprint, theirs)}"
    is_related = chosen.relation_to(comparison.states[other]) is not Relation.UNRELATED
    if is_related and (rewritten := differing_values(chosen.fingerprint, theirs)):
        numbers += f"; possibly corrupt values (same revision, different content): {rewritten}"
    problem = _short_problem(comparison, other)
    return f"has {what} ({numbers})" + (f", but cannot be read: {problem}" if problem else "")


def _doubts(comparison: SourceComparison, reading: Reading, title: str) -> Iterator[str]:
    """Yield warnings about the selected source.

    A backup that this host took belongs to the host's cluster even if the CA has changed since. In that case, the CA
    mismatch is reported only as an informational notice.
    """
    state = reading.state
    if state.fingerprint.is_empty and reading.facts is not None and reading.facts.kubernetes_prefix:
        yield f"{title} may be the wrong source: {EMPTY}"
    elif why := _why_foreign(comparison.member, reading):
        doubt = f"{title} may be the wrong source: {why}"
        is_own_backup = reading.local.files is None and comparison.has_origin(reading.candidate)
        yield Routine(doubt) if is_own_backup else doubt
    if reading.unread is not None:
        yield Routine(
            f"the records in {reading.name} have not been verified yet; if they turn out to be corrupt, backstay will "
            "create a new recovery plan"
        )
    if reading.local.files is None and (warning := reading.candidate.extra_backup_warning()):
        yield warning
    yield from reading.candidate.deletion_notices()
    if reading.damage:
        yield reading.damage


def _fates(comparison: SourceComparison, chosen: Candidate, released: Collection[Candidate]) -> Iterator[str]:
    """Yield a notice for each backup except `chosen` that is protected from deletion because of possible data loss,
    stating whether it will expire after the recovery. The recovery releases only backups that its plan has listed or
    compared.
    """
    for backup in (one for one in comparison.reader.candidates if one is not chosen):
        is_released = backup in released or backup.is_before_proven_break
        fate = (
            "it will expire normally after this recovery"
            if is_released
            else "it is protected from deletion until you release the hold"
        )
        if backup.is_suspected:
            yield f"{backup.name} is on hold because many of its keys have since been deleted from etcd; {fate}"
        elif backup.is_held:
            yield f"{backup.name} is on hold because it predates a data loss; {fate}"
        elif backup.is_before_gap:
            yield (
                f"{backup.name} has not been compared with a later backup, so backstay cannot tell whether etcd has "
                f"lost data since it was taken; {fate}"
            )


def _last_states(comparison: SourceComparison, chosen: KnownState, command_for: CommandFor) -> Iterator[str]:
    """Yield a suggestion to recover to the point just before each mass deletion. Duplicates are removed because several
    repositories and change archives may contain the same revision.
    """
    states = reversed(comparison.states.items())
    by_revision = {state.fingerprint.revision: one for one, state in states if one.is_before_deletion}
    for revision, before in by_revision.items():
        if revision != chosen.fingerprint.revision:
            command = command_for(options_of(comparison, before))
            yield f"many keys were deleted; to recover to the point just before the deletion instead, run `{command}`"


def _why_foreign(member: LocalMember, reading: Reading) -> str:
    if reading.unread is not None:
        return member.why_foreign_by(reading.unread.authority, reading.unread.facts.members)
    return "" if reading.local.is_within(member.files) else member.why_foreign(reading.store)


def _preview(
    comparison: SourceComparison, own: MemberFiles, reading: Reading, row: SourceRow, command_for: CommandFor
) -> tuple[SourceRow, str]:
    """Preview what replaying the local member's WAL on top of the backup would recover.

    Return the source's table row, updated with the data loss that the WAL reveals, and a notice about the replay.
    """
    reader, backup = comparison.reader, reading.candidate.backup or reading.candidate
    if backup.files is not None:
        return row, Routine(f"{backup.name} ends at revision {reader.read(backup).store.revision}")
    rolled = caught(partial(reader.preview, backup, own))
    if isinstance(rolled, BackstayError):
        return row, Routine(
            f"later writes cannot be replayed from the WAL in {own.directory}: {rolled.why or rolled.what}"
        )
    added = max(0, rolled.revision - reading.store.revision)
    others = (
        comparison.states.get(other)
        for other in comparison.not_contained_in(reading.state)
        if not comparison.is_own(other)
    )
    is_newest = all(
        state is not None
        and state.fingerprint.revision <= rolled.revision
        and state.relation_to(reading.state).contains
        for state in others
    )
    if is_newest and rolled.is_complete and not why_not_the_end(rolled.last_index, rolled.revision, own):
        row = replace(row, lost_revisions=added, lost_seconds=_seconds(row, last_write(own)) if added else 0)
    if not added:
        return row, Routine(
            f"rolling forward would have no effect: the WAL in {own.directory} contains no later writes"
        )
    command = command_for(replace(backup.options, rolls_forward=True))
    return row, (
        f"rolling forward would add {counted(added, 'revision')} from the WAL in {own.directory}; to keep these "
        f"writes, run `{command}` instead"
    )


def _rows(comparison: SourceComparison, chosen: Reading) -> list[SourceRow]:
    """Build the rows for the table of recovery sources. If the chosen source is the local member's latest data, the row
    for an earlier source may show how much data would be lost by using that source instead.
    """
    head = chosen.state.fingerprint
    is_last = not why_not_all(chosen.local, chosen.why_incomplete, comparison.member.files)
    usable, left_out, unreachable = list[SourceRow](), list[SourceRow](), list[SourceRow]()
    for candidate in sorted(comparison.reader.candidates, key=comparison.is_own, reverse=True):
        row = row_of(comparison, candidate)
        if candidate is chosen.candidate or (candidate.is_last_resort and candidate not in comparison.states):
            continue
        if row.problem:
            (unreachable if candidate.kind is Kind.LOCATION else left_out).append(row)
        elif state := comparison.states.get(candidate.newest):
            if is_last and row.revision and row.revision >= head.raised_to and chosen.state.relation_to(state).contains:
                lost = head.revision - row.revision
                row = replace(row, lost_revisions=lost, lost_seconds=_seconds(row, chosen.time) if lost else 0)
            usable.append(row)
    first = replace(row_of(comparison, chosen.candidate, chosen), problem="")
    return [first, *usable[:RUNNERS_UP], *left_out[:RUNNERS_UP], *unreachable]


def _seconds(row: SourceRow, end: datetime | None) -> int | None:
    """Return the number of seconds between the source in `row` and the member's last write (`end`), which is at least
    1. Return None if either time is unknown or the source is not older than that write.
    """
    if not row.time or end is None or end <= datetime.fromisoformat(row.time):
        return None
    return max(1, round((end - datetime.fromisoformat(row.time)).total_seconds()))
