"""Finds the state that `kube lost` and `kube restore` read, and says what it lacks. Asks if several are possible."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from pathlib import Path

import click

from backstay import errors
from backstay.backups.folder.timestamps import UnclearDate, dated
from backstay.cli.commands.kube.options import KubeSettings
from backstay.cli.commands.kube.state_read import restore_command, typed_connection
from backstay.cli.context import Call
from backstay.cli.output.backups import time_plain
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.tables import printable
from backstay.errors.suggest import NO_COMMAND, OWN, Command, advice, arguments, fragment, options, suggest
from backstay.kube.history.losses import Losses, Present, Scope
from backstay.kube.history.whole_state import Gap, LostObjects, WholeState
from backstay.kube.restore.other_losses import naming, summary
from backstay.resolve.folders import is_folder, older_snapshots
from backstay.resolve.last_whole_state import StateChoice, StateSearch, state_search
from backstay.resolve.point_in_time import file_of_opened, is_live, names_revision
from backstay.resolve.recent_history import RecentHistory, sources_of_cluster
from backstay.resolve.recent_losses import state_after_file
from backstay.resolve.secured_history import KEPT_FOR, modification_time
from backstay.resolve.sources import find_repository
from backstay.sources.open import LIVE
from backstay.telemetry.details import tell_detail
from backstay.text.times import moment_text
from backstay.text.values import span_text

_SEARCHING = "looking for the last accident"


@dataclass(frozen=True, slots=True, kw_only=True)
class ChosenState:
    """The source to open, and the options that choose its state. `found` is None if the user has named the state."""

    source: str
    kube: KubeSettings
    found: WholeState | None = None
    warnings: tuple[str, ...] = ()
    gap: Plain = None
    """The time whose changes may be missing, as data."""


class StateFinder:
    """Chooses a state of `source`.

    `cluster_options` make another `kube restore` reach the same cluster. `copy_options` are -n and --to-namespace, for a copy.
    """

    def __init__(
        self,
        call: Call,
        kube: KubeSettings,
        source: str,
        cluster_options: Command = NO_COMMAND,
        copy_options: Command = NO_COMMAND,
    ) -> None:
        self._copy_options = copy_options
        self._call, self._source, self._cluster_options = call, source, cluster_options
        self.kube = replace(kube, sources=sources_of_cluster(kube.sources, source))
        repository = find_repository(source, kube.sources.access)
        self._is_folder = repository is None and source != LIVE and is_folder(source)
        is_whole_repository = repository is not None and not repository[1]
        self.has_choice = (is_whole_repository or self._is_folder) and not (kube.sources.at or kube.revision)

    def as_typed(self) -> ChosenState:
        """The state that the user has named."""
        return ChosenState(source=self._source, kube=self.kube)

    def newest(self) -> ChosenState:
        """The newest stored state, unless the user has named one."""
        if not self.has_choice or self._is_folder:
            return self.as_typed()
        with self._history(None) as history, self._search(history) as search:
            return self._use(search.newest())

    def for_comparison(self, scope: Scope, present: Present) -> ChosenState:
        """The state before the last accident in `scope`, for a command that only reads."""
        with self._history(present) as history:
            choice = self._choose(history, scope, present)
        _warn_of_other_states(choice, self._call.reporting)
        return self._use(choice.likely)

    def for_restore(self, scope: Scope, present: Present) -> ChosenState:
        """The state before the last accident in `scope`, unless the user has named one. Raises `SourceUnclear`."""
        if not self.has_choice:
            self._secure_named_state(present)
            return self.as_typed()
        with self._secured_history(present) as history:
            choice = self._choose(history, scope, present)
            history.tidy(_recent_sources(choice))
        return self._use(_ask_for_state(choice, self._call))

    def _secure_named_state(self, present: Present) -> None:
        """`kube lost` and dry runs print the names of states that only the running etcd has."""
        if not names_revision(self.kube.sources.at):
            return
        with self.kube.open(self._source, self._call.reporting) as objects:
            if not is_live(objects):
                return
        with self._secured_history(present) as history:
            if history.secured is None:
                self._warn_of_expiry()

    def _history(self, present: Present | None) -> RecentHistory:
        return RecentHistory(self.kube.sources, self.kube.settings(), self.kube.store_keys, present)

    @contextmanager
    def _secured_history(self, present: Present) -> Iterator[RecentHistory]:
        """The snapshot stays after an error: fetching a key or mounting a disk takes longer than etcd keeps its history."""
        with self._history(present) as history:
            if not self._call.dry_run:
                history.secure(self._call.reporting)
            try:
                yield history
            finally:
                if history.secured is not None:
                    self._call.reporting.note(
                        f"etcd's history is saved for {span_text(KEPT_FOR)}, or until this host restarts"
                    )

    def _search(self, history: RecentHistory) -> AbstractContextManager[StateSearch]:
        kube = self.kube
        return state_search(kube.sources, self._source, kube.settings(), self._call.reporting, history, kube.store_keys)

    def _choose(self, history: RecentHistory, scope: Scope, present: Present) -> StateChoice:
        if self._is_folder:
            choice = self._choose_file(history, scope, present)
        else:
            with self._search(history) as search, self._call.reporting.waiting(_SEARCHING):
                choice = (search.choose_for_copy if self._copy_options else search.choose)(scope, present)
        if LIVE in _recent_sources(choice):
            self._warn_of_expiry()
        return choice

    def _choose_file(self, history: RecentHistory, scope: Scope, present: Present) -> StateChoice:
        """The newest file of the folder that has something lost. An older deletion that nobody has named may be deliberate."""
        sources, reporting = self.kube.sources, self._call.reporting

        def state_of(kube: KubeSettings, source: str) -> tuple[WholeState, str]:
            with kube.open(source, reporting) as objects, reporting.waiting(_SEARCHING):
                file = file_of_opened(objects)
                state = state_after_file(objects, _saved_time(file), history, scope, present)
                return replace(state, file=str(file)), str(objects.revision)

        newest, newest_revision = state_of(self.kube, self._source)
        if newest.accident or newest.passed_over or (self._copy_options and self._file_has(newest.file, scope)):
            return StateChoice(likely=newest)
        of_files, until = replace(self.kube, sources=replace(sources, cluster="")), newest.backup_time
        for file in older_snapshots(self._source, sources.access.unpacking(), reporting, cluster=sources.cluster):
            state, revision = state_of(of_files, str(file))
            if state.accident:
                gap = state.gap and replace(state.gap, until=until, why="no backup has them")
                state = replace(state, at=state.at or revision, gap=gap)
                both = (replace(newest, at=newest_revision), state)
                return StateChoice(likely=state, alternatives=() if state.is_named else both)
            until = state.backup_time
        return StateChoice(likely=newest)

    def _file_has(self, file: str, scope: Scope) -> bool:
        of_file = replace(self.kube, sources=replace(self.kube.sources, cluster=""))
        with of_file.open(file, self._call.reporting) as objects:
            return Losses(objects, scope).has_scope()

    def _warn_of_expiry(self) -> None:
        if self._is_folder:
            file = Path(self._source, f"etcd-{self._call.now():%Y%m%dT%H%M%SZ}.db")
            save = suggest(OWN, "backstay snapshot save {}{}", file, typed_connection())
        else:
            cluster = options("--cluster", filter(None, [self.kube.sources.cluster]))
            save = suggest(OWN, "backstay backup {}{}{}", self._source, cluster, typed_connection())
        self._call.reporting.warn(
            advice(
                "run `{}` now: only etcd has the state just before the accident, and forgets it within minutes", save
            )
        )

    def _use(self, state: WholeState) -> ChosenState:
        reporting, now, backup = self._call.reporting, self._call.now(), state.file or self._source
        source, sources = backup, replace(self.kube.sources, at=state.at)
        if self._is_folder:
            source, sources = state.recent_source or backup, replace(sources, cluster="")
        if state.at:
            reporting.note(f"using {_in_short(state, now)}")
            tell_detail(f"that is {_describe(state)}")
        warnings = list(self._lacks(state, backup))
        gap: Plain = None
        if state.gap is not None:
            gap = {"since": time_plain(state.gap.since), "until": time_plain(state.gap.until or now)}
            if state.accident:
                warnings.insert(0, _gap_text(state.gap, now))
            else:
                reporting.note(_gap_text(state.gap, now))
        for warning in warnings:
            reporting.warn(warning)
        kube = replace(self.kube, sources=sources)
        return ChosenState(source=source, kube=kube, found=state, warnings=tuple(warnings), gap=gap)

    def _lacks(self, state: WholeState, backup: str) -> Iterator[str]:
        def selection(lost: LostObjects) -> list[str]:
            if not self._copy_options:
                return naming(lost.objects)
            identities = (obj.identity for obj in lost.objects)
            return [f"{identity.group_resource}/{identity.name}" for identity in identities if identity.namespace]

        def restoring(lost: LostObjects) -> Command:
            source = lost.recent_source if self._is_folder and lost.recent_source else backup
            restore = restore_command(source, lost.at, needs_etcd=True)
            return fragment("{}{}{} {}", restore, self._cluster_options, self._copy_options, arguments(selection(lost)))

        for earlier in state.passed_over:
            names = printable(summary(earlier.objects)) + " (later changes may be missing)" * earlier.is_before_gap
            yield advice(
                "an earlier deletion has taken {}; if that was not intended, run `{}`", names, restoring(earlier)
            )
        if (lost := state.newer) and lost.objects:
            command = fragment("{}{}", restoring(lost), options("--overwrite", selection(lost)))
            names = printable(summary(lost.objects))
            yield advice("this state lacks the last version of {}; to get it, run `{}` afterwards", names, command)


def _recent_sources(choice: StateChoice) -> set[str]:
    states = (choice.likely, *choice.alternatives)
    return {one.recent_source for state in states for one in (state, state.newer, *state.passed_over) if one}


def _saved_time(file: Path) -> datetime:
    """A copy has a new modification time, so an earlier time in its name counts."""
    modified = modification_time(file)
    with suppress(UnclearDate):
        return min(modified, dated(file.name, modified).time)
    return modified


def _gap_text(gap: Gap, now: datetime) -> str:
    length = span_text(max((gap.until or now) - gap.since, timedelta(seconds=1)))
    return printable(
        f"up to {length} of changes after {moment_text(gap.since, now)} UTC may be missing, because {gap.why}"
    )


def _warn_of_other_states(choice: StateChoice, reporting: Reporting) -> None:
    """For a command that only reads, and so need not ask."""
    _warn_if_unsearched(choice, reporting)
    if choice.deleted_twice is not None:
        lines = map(_describe, choice.alternatives)
        reporting.warn("\n  ".join([f"{_question(choice)}; --at chooses one of these states:", *lines]))


def _ask_for_state(choice: StateChoice, call: Call) -> WholeState:
    """The state to restore. Raises `SourceUnclear` if nobody can answer; a dry run only warns."""
    _warn_if_unsearched(choice, call.reporting)
    lines, question = [_describe(state) for state in choice.alternatives], _question(choice)
    if not lines:
        return choice.likely
    if call.dry_run:
        call.reporting.warn("\n  ".join([f"{question}; without --at, the restore will ask:", *lines]))
        return choice.likely
    if call.yes or not sys.stdin.isatty():
        raise errors.SourceUnclear(
            question,
            why="\n".join(lines),
            next_step="repeat the command with one of these --at options; --dry-run shows what it would change",
        )
    numbered = [f"  {number}. {line}" for number, line in enumerate(lines, 1)]
    click.echo("\n".join([f"{question[0].upper()}{question[1:]}:", *numbered]), err=True)
    number: int = click.prompt("Which one", type=click.IntRange(1, len(lines)), err=True)
    return choice.alternatives[number - 1]


def _question(choice: StateChoice) -> str:
    if choice.deleted_twice is None:
        return "the repository has several states that you may mean"
    return printable(f"the object {choice.deleted_twice} was deleted more than once, and its versions differ")


def _warn_if_unsearched(choice: StateChoice, reporting: Reporting) -> None:
    if choice.unsearched:
        reporting.warn(f"older backups could not be searched for other versions of these objects: {choice.unsearched}")


def _in_short(state: WholeState, now: datetime) -> str:
    if state.accident and not state.gap:
        when = f" ({moment_text(state.accident_time, now)} UTC)" if state.accident_time else ""
        return printable(f"the state just before {state.accident}{when}")
    if state.time is not None:
        place = f"the archive at {moment_text(state.time, now, seconds=True)} UTC"
    else:
        place = (
            "etcd's own history" if state.recent_source else f"the backup of {moment_text(state.backup_time, now)} UTC"
        )
    return printable(f"{place}: the last stored state before {state.accident}") if state.accident else place


def _describe(state: WholeState) -> str:
    place = f"the backup of {state.backup_time:%Y-%m-%d %H:%M:%S}Z"
    if state.recent_source:
        place = "etcd's own history"
    elif state.time is not None:
        place = f"the archive at {state.time:%Y-%m-%d %H:%M:%S}Z"
    elif "@" in state.at:
        place = f"the history in {place}"
    last = "the last stored state" if state.gap else "the last state"
    why = f"{last} before {state.accident}" if state.accident else "the newest state"
    return printable(f"{place} ({fragment('--at {}', state.at)}): {why}")
