"""The source of a recovery, what it would lose, and the runners-up. The plan shows all of this.

`choose_best` ranks all candidates. `choose_named` takes exactly the source that the user has named.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.errors import BackstayError
from backstay.errors.suggest import OWN, Command, fragment, suggest
from backstay.recover.sources.candidate import Candidate, Kind, LocalSource, MemberFiles
from backstay.recover.sources.directories import changed
from backstay.recover.sources.earlier_recoveries import Period
from backstay.recover.sources.history import index_of
from backstay.recover.sources.member import LocalMember
from backstay.recover.sources.member_log import last_entry, last_write, why_not_the_end
from backstay.recover.sources.ranking import EMPTY, NEARLY_EMPTY, Ranking, options_for
from backstay.recover.sources.reader import Reader, Reading, caught
from backstay.repository.points.companions import CompanionFile
from backstay.snapshot.opened import OpenedStore
from backstay.snapshot.restore import SourceFacts
from backstay.text.plural import counted

RUNNERS_UP = 4
"""The plan lists this many usable sources after the best one, and as many that were left out. Unreachable ones are all listed."""


@dataclass(frozen=True, slots=True)
class SourceRow:
    """One source in the plan. `options` are the options of `recover` that choose it. Unknown numbers are None.

    `time` is when the cluster had this data, in ISO 8601. The loss is counted up to the last write of this host's member.
    `problem` says why the source was left out.
    """

    name: str
    kind: str
    options: str
    time: str
    revision: int | None
    lost_seconds: int | None = None
    lost_revisions: int | None = None
    problem: str = ""


@dataclass(frozen=True, slots=True)
class Choice:
    """The chosen source, verified. `rows` begin with it. `is_named` is true if the user has chosen it.

    `last_entry` is (term, index) of its last raft entry, if a log is a part of it.
    `why_incomplete` is empty if it has everything that this host's member has acknowledged.
    """

    name: str
    local: LocalSource
    facts: SourceFacts
    last_entry: tuple[int, int]
    why_incomplete: str
    rows: tuple[SourceRow, ...]
    notices: tuple[str, ...]
    is_named: bool
    replaces_new_cluster: bool = False
    """Whether the member's own directory has an empty or nearly empty cluster."""
    rolled_file: Path | None = None
    """The result of rolling forward, as long as the reader is open."""
    companions: Callable[[], Sequence[CompanionFile]] = tuple


def choose_best(reader: Reader, member: LocalMember, given_up: Sequence[Period] = ()) -> Choice:
    """The best of all candidates. Raises as `Ranking.best` does."""
    ranking = Ranking(reader, member, given_up)
    try:
        best = ranking.best()
    except errors.SourceNotFound:
        ranking = Ranking(reader, replace(member, is_authority_enough=True), given_up)
        best = ranking.best()
    loss = _Loss(best, ranking)
    rows = {candidate: loss.row(candidate) for candidate in reader.candidates if candidate is not best.candidate}
    listed = [candidate for candidate in rows if candidate.kind is not Kind.LOCATION]
    usable = [rows[candidate] for candidate in listed if not rows[candidate].problem]
    left_out = [
        rows[candidate] for candidate in sorted(listed, key=ranking.is_own, reverse=True) if rows[candidate].problem
    ]
    unreachable = [row for candidate, row in rows.items() if candidate.kind is Kind.LOCATION]
    shown = (loss.row(best.candidate), *usable[:RUNNERS_UP], *left_out[:RUNNERS_UP], *unreachable)
    notices = [f"{row.name} may have newer data, but cannot be read: {row.problem}" for row in unreachable]
    choice = _choice(best, member, shown, notices if loss.head is None else (), is_named=False)
    is_new = any(ranking.is_own(candidate) and row.problem in (EMPTY, NEARLY_EMPTY) for candidate, row in rows.items())
    return replace(choice, replaces_new_cluster=is_new)


def choice_of(local: LocalSource, store: OpenedStore, facts: SourceFacts, why_incomplete: str) -> Choice:
    """The choice of a file or directory that the caller has opened and examined, without a look at other sources."""
    files, name = local.files, str(local.path.absolute())
    time = last_write(files) if files is not None else changed(local.path)
    kind = Kind.DIRECTORY if files is not None else Kind.FILE
    row = SourceRow(name, kind.value, fragment("--from {}", name), _text(time), facts.revision)
    return Choice(
        name, local, facts, last_entry(store, files) if files else (0, 0), why_incomplete, (row,), (), is_named=True
    )


def choose_in_repository(
    reader: Reader, member: LocalMember, candidates: Sequence[Candidate], *, rolls_forward: bool
) -> Choice:
    """The choice for a repository without --at: its newest state that is sound and not an empty cluster, else its newest state.

    The rows name what was passed over. Raises as `choose_named` does.
    """
    newest_first = [candidate for candidate in reader.candidates if candidate in candidates]
    for wanted in (replace(member, files=None), LocalMember()):
        ranking = Ranking(reader, wanted, among=candidates)
        try:
            best = ranking.best().candidate
        except errors.SourceNotFound:
            continue
        passed = [
            *newest_first[: newest_first.index(best)],
            *(other for other in candidates if other.kind is Kind.LOCATION),
        ]
        rows = [
            replace(_row(other, None), problem=ranking.why_left_out(other) or "it does not have the latest state")
            for other in passed
        ]
        choice = choose_named(reader, member, best, rolls_forward=rolls_forward)
        return replace(choice, rows=(*choice.rows, *rows))
    return choose_named(reader, member, newest_first[0], rolls_forward=rolls_forward)


def choose_named(reader: Reader, member: LocalMember, named: Candidate, *, rolls_forward: bool) -> Choice:
    """Exactly `named`, and a notice about what the log would add. With `rolls_forward`, it is added.

    Raises the errors of reading the source, and `ROLL_FORWARD_UNPROVEN`.
    """
    reading = reader.verify(reader.read(named))
    if rolls_forward and named.kind is not Kind.DIRECTORY:
        if named.backup is not None and named.kind is not Kind.ARCHIVE:
            raise errors.USAGE.error(
                "--at and --roll-forward contradict each other: --at chooses an earlier moment, but --roll-forward adds all "
                "later writes",
                next_step="remove one of the two",
            )
        reading = _rolled(reader, reader.read(named.backup or named))
    row = replace(_row(named, reading), options=options_for(reading))
    notices = []
    has_log = member.files is not None and last_write(member.files) is not None
    if has_log and not rolls_forward and not reading.store.path.is_dir():
        row, notice = _preview(reader, member, reading, row)
        notices.append(notice)
    return _choice(reading, member, (row,), notices, is_named=True)


def why_not_all(local: LocalSource, why_incomplete: str, own: MemberFiles | None) -> str:
    """Why `local` may lack writes of the member whose files are `own`. `why_incomplete` concerns only the log in `local`."""
    if local.files is not None and not local.reads_log_of(own):
        return f"etcd may have written more after {local.files.directory} was moved aside or copied"
    return why_incomplete


def _rolled(reader: Reader, base: Reading) -> Reading:
    """`base`, rolled forward with the newest log of this host that continues it."""
    problems = []
    for directory in (candidate for candidate in reader.candidates if candidate.files and not candidate.problem):
        rolled = caught(partial(reader.roll, base, directory))
        if isinstance(rolled, Reading):
            return rolled
        problems.append(f"{directory.name}: {rolled.why or rolled.what}")
    raise errors.ROLL_FORWARD_UNPROVEN.error(
        f"this host has no write-ahead log with the writes that follow {base.name}",
        why="; ".join(problems) or "this host has no data directory with a log",
        next_step="to recover the backup alone, leave out --roll-forward",
    )


def _preview(reader: Reader, member: LocalMember, reading: Reading, row: SourceRow) -> tuple[SourceRow, str]:
    """The row with the loss that the member's log shows, and the line about rolling forward."""
    files, backup = member.files, reading.candidate.backup or reading.candidate
    assert files is not None
    rolled = caught(lambda: reader.preview(reader.read(backup), files))
    if isinstance(rolled, BackstayError):
        return row, f"the log of {files.directory} cannot add later writes: {rolled.why or rolled.what}"
    added = max(0, rolled.revision - reading.revision)
    if rolled.is_complete and not why_not_the_end(rolled.last_index, rolled.revision, files):
        row = replace(row, lost_revisions=added, lost_seconds=_seconds(reading.time, last_write(files)) if added else 0)
    if not added:
        return row, f"rolling forward would add nothing: the log of {files.directory} has no later write"
    command = suggest(OWN, "sudo backstay recover {} --roll-forward", Command(backup.options))
    return row, (
        f"rolling forward would add {counted(added, 'revision')} from the log of {files.directory}, up to revision "
        f"{rolled.revision}; to keep these writes, run `{command}` instead"
    )


def _choice(
    reading: Reading, member: LocalMember, rows: tuple[SourceRow, ...], notices: Sequence[str], *, is_named: bool
) -> Choice:
    assert reading.facts is not None
    is_direct = reading.local.fetched is None and reading.local.rolled_with is None
    return Choice(
        name=reading.name,
        local=reading.local,
        facts=reading.facts if is_direct else replace(reading.facts, description=reading.name),
        last_entry=last_entry(reading.store, files) if (files := reading.local.files) is not None else (0, 0),
        why_incomplete=why_not_all(reading.local, reading.why_incomplete, member.files),
        rows=rows,
        notices=(*notices, *reading.notes, *_doubts(reading, member)),
        is_named=is_named,
        rolled_file=reading.store.place if reading.local.rolled_with is not None else None,
        companions=(reading.base or reading).candidate.companions,
    )


def _doubts(reading: Reading, member: LocalMember) -> Iterator[str]:
    """Why the ranking would leave `reading` out."""
    is_of_kubernetes = reading.facts is not None and bool(reading.facts.kubernetes_prefix)
    if is_of_kubernetes and reading.is_empty():
        yield f"{reading.name} may be the wrong source: {EMPTY}"
    elif not reading.local.is_within(member.files) and (reason := member.why_foreign(reading.store)):
        yield f"{reading.name} may be the wrong source: {reason}"


class _Loss:
    """Estimates what each candidate would lose. `head` is the last state of this host's member; None if that is unknown."""

    def __init__(self, best: Reading, ranking: Ranking) -> None:
        self._best, self._ranking = best, ranking
        self.head = None if why_not_all(best.local, best.why_incomplete, ranking.member.files) else best
        self._end = next(self._ends(), None)

    def row(self, candidate: Candidate) -> SourceRow:
        """The row of a candidate, with its loss."""
        known = self._ranking.reader.known(candidate)
        reading = known if isinstance(known, Reading) else None
        row = _row(candidate, reading)
        if problem := self._ranking.why_left_out(candidate):
            return replace(row, problem=problem)
        revisions = self._revisions(candidate, reading)
        time = reading.time if reading is not None else candidate.time
        return replace(row, lost_revisions=revisions, lost_seconds=0 if revisions == 0 else _seconds(time, self._end))

    def _ends(self) -> Iterator[datetime | None]:
        """The times of the last write in each directory that may have a later state of the best source."""
        for candidate in self._ranking.reader.candidates:
            is_unreadable = isinstance(self._ranking.reader.known(candidate), BackstayError)
            if candidate.files is not None and (candidate is self._best.candidate or is_unreadable):
                yield last_write(candidate.files)

    def _revisions(self, candidate: Candidate, reading: Reading | None) -> int | None:
        head, revision = self.head, reading.revision if reading is not None else candidate.revision
        if head is None or revision is None:
            return None
        if reading is not None:
            is_behind = reading is head or caught(partial(head.continues, reading)) is True
        else:
            is_behind = 0 <= head.revision - revision <= index_of(head.store)
        return head.revision - revision if is_behind else None


def _row(candidate: Candidate, reading: Reading | None) -> SourceRow:
    time = reading.time if reading is not None else candidate.time
    is_rolled = reading is not None and reading.base is not None
    return SourceRow(
        name=reading.name if reading is not None else candidate.name,
        kind="backup and log" if is_rolled else candidate.kind.value,
        options=options_for(reading) if reading is not None else candidate.options,
        time=_text(time),
        revision=reading.revision if reading is not None else candidate.revision,
    )


def _text(time: datetime | None) -> str:
    return time.isoformat(timespec="seconds") if time is not None else ""


def _seconds(begin: datetime | None, end: datetime | None) -> int | None:
    """The seconds between two times, at least one. None unless `end` is later: then the log does not show the last write."""
    return (
        max(1, round((end - begin).total_seconds())) if begin is not None and end is not None and end > begin else None
    )
