"""Selects the restore point for `kube lost` and `kube restore`, and warns about data that it does not contain. Prompts
the user if there are several candidates.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial

from backstay import errors
from backstay.errors.suggest import NO_COMMAND, Command, advice, arguments, fragment, options
from backstay.jobs.undelete.caller import Caller
from backstay.jobs.undelete.copy_search import Copy, CopyAnswer, copies_of, is_certain, search_copies
from backstay.jobs.undelete.folder_search import FolderSearch
from backstay.jobs.undelete.last_minutes import LastMinutes
from backstay.jobs.undelete.repository_search import StateSearch, state_search
from backstay.kube.access_control import requires_name
from backstay.kube.export.references import Reference
from backstay.kube.history.accidents import Reach
from backstay.kube.history.edits import last_write
from backstay.kube.history.losses import Losses, Present, Scope
from backstay.kube.history.revocations import revoked_after
from backstay.kube.history.state_choice import choose_for_restore
from backstay.kube.history.whole_state import Gap, LostObjects, StateChoice, Version, WholeState
from backstay.kube.restore.other_losses import naming, summary, uncovered
from backstay.kube.safe_access import text
from backstay.resolve.default_repository import is_latest
from backstay.resolve.folders import is_folder, older_snapshots
from backstay.resolve.kube_settings import KubeSettings
from backstay.resolve.point_in_time import is_live, is_same_revision, names_backup, names_revision
from backstay.resolve.recent_history import RecentHistory, sources_of_cluster
from backstay.resolve.sources import find_repository
from backstay.sources.open import LIVE
from backstay.telemetry import Reporter, SilentReporter
from backstay.telemetry.details import log_detail
from backstay.text.escapes import escaped
from backstay.text.times import moment_text
from backstay.text.values import Revision, span_text

_MOST_FIELDS = 3
_SEARCHING = "looking for the most recent incident"

Choose = Callable[[StateSearch | FolderSearch], StateChoice]


@dataclass(frozen=True, slots=True, kw_only=True)
class ChosenState:
    """The chosen restore point, as a source to open and the options for reading it. `found` is the search result, or
    None if the user specified the restore point.
    """

    source: str
    kube: KubeSettings
    found: WholeState | None = None
    warnings: tuple[str, ...] = ()
    gap: Gap | None = None
    """The period for which changes may be missing."""
    whole_accident: LostObjects | None = None
    """All objects deleted by the incident after this restore point, including objects that the user did not select.
    None if no available revision history covers the incident.
    """
    reach: Reach | None = None
    """The objects that were edited by the incident after this restore point, and when that incident ended. None if no
    incident was found.
    """
    revoked: frozenset[Reference] = frozenset()
    """The objects that granted access and were deleted just before the incident, presumably to revoke that access."""
    period: str = ""
    """A description of the period that was searched."""
    is_certain: bool = False
    """Whether the search has established that no other repository has a better restore point."""


class StateFinder:
    """Selects a restore point in `source`.

    `cluster_options` are the connection options to add to a suggested `kube restore` command so that it reaches the
    same cluster. If a namespace is being copied, `copy_options` contains the `-n` and `--to-namespace` options.
    """

    def __init__(
        self,
        caller: Caller,
        kube: KubeSettings,
        source: str,
        cluster_options: Command = NO_COMMAND,
        copy_options: Command = NO_COMMAND,
    ) -> None:
        self._copy_options = copy_options
        self._caller = caller
        self._source = source
        self._cluster_options = cluster_options
        self.kube = replace(kube, sources=sources_of_cluster(kube.sources, source))
        repository = find_repository(source, kube.sources.access)
        self._is_folder = repository is None and source != LIVE and is_folder(source)
        self._is_repository = is_whole_repository = repository is not None and not repository[1]
        self.has_choice = (is_whole_repository or self._is_folder) and not (kube.sources.at or kube.revision)
        self._last_minutes = LastMinutes(caller, self.kube, source, is_folder=self._is_folder)

    def as_typed(self) -> ChosenState:
        """Return the restore point exactly as the user specified it."""
        return ChosenState(source=self._source, kube=self.kube)

    def newest(self) -> ChosenState:
        """Return the newest saved restore point, unless the user has specified one."""
        if not self.has_choice or self._is_folder:
            return self.as_typed()
        copy = Copy(self._source, self.kube.sources)
        with self._history(None) as history, self._search(copy, history) as search:
            copies = self.kube.sources.copies
            if search.has_unread_changes or (copies is not None and copies.omissions):
                self.kube.sources.on_omission()
            return self._use(copy, search.newest())

    def for_comparison(self, scope: Scope, present: Present) -> ChosenState:
        """Return the restore point before the last incident in `scope`. This method is for commands that only compare
        data and do not modify the cluster.
        """
        self._last_minutes.catch_up(present)
        answer = self._choose(present, lambda search: search.choose_for_comparison(scope, present))
        _warn_of_other_states(answer.choice, self._caller.reporter)
        return self._with_accident(answer, answer.choice.likely)

    @contextmanager
    def for_restore(self, scope: Scope, present: Present, selection: Command) -> Iterator[ChosenState]:
        """Yield the restore point that the user specified or, by default, the one before the last incident in `scope`.
        Raises `SourceUnclear` if there are several candidates and the user cannot be prompted to choose, except in a
        dry run.

        `selection` contains the command-line arguments that select the objects.
        """

        def choose(search: StateSearch | FolderSearch) -> StateChoice:
            if self._copy_options:
                return search.choose_for_copy(scope, present)
            return choose_for_restore(search, scope, present)

        with ExitStack() as kept:
            if self.has_choice:
                self._secure_history(present, kept)
                answer = self._choose(present, choose)
                command = partial(self._command_for, answer.copy, selection)
                yield self._with_accident(answer, _ask_for_state(answer.choice, self._caller, command))
                return
            if self._is_only_in_etcd():
                self._secure_history(present, kept)
                if self._last_minutes.why_unsaved or self._caller.dry_run:
                    self._last_minutes.warn_of_expiry()
            yield self._with_accident_after(self.as_typed(), scope, present, choose)

    def refuse_doubtful(self, chosen: ChosenState) -> None:
        """Raise `SourceUnclear` if a repository could not be read and may have a better restore point than the chosen
        one.

        The check is skipped in interactive mode, in a dry run, and if the user specified a fixed restore point.
        """
        copies = self.kube.sources.copies
        if copies is None or not copies.omissions or chosen.is_certain:
            return
        # The user sees the warnings before being asked to confirm.
        if self._caller.dry_run or self._caller.choose is not None:
            return
        at = self.kube.sources.at
        if self.kube.revision or (at and not is_latest(at)):
            return
        name = copies.best.name
        raise errors.SourceUnclear(
            f"the data in {name} may be out of date, so no objects were restored",
            why="\n".join(omission.reason for omission in copies.omissions),
            next_step=f"rerun the command once all repositories can be read, or specify {name} as SOURCE to use its "
            "data anyway",
        )

    def save_result(self, present: Present) -> None:
        """Back up the cluster after the restore if necessary, so that a later recovery from the newest backup does not
        lose the restored objects again.
        """
        self._last_minutes.save_result(present)

    def _with_accident_after(self, typed: ChosenState, scope: Scope, present: Present, choose: Choose) -> ChosenState:
        """Find the incident that happened after the restore point that the user specified, and add its details to the
        result.

        The commands that backstay suggests specify a restore point with `--at`. A user who runs such a command should
        still be offered a restore of everything that the incident affected.
        """
        at = self.kube.sources.at
        if self._copy_options:
            return typed
        if not self._is_repository:
            return replace(typed, revoked=self._revoked_in_source(scope))
        if not (names_revision(at) or names_backup(at)):
            return typed
        silent = replace(self.kube.sources, at="")
        try:
            with (
                self._history(present) as history,
                self._search(Copy(self._source, silent), history, SilentReporter()) as search,
                self._caller.reporter.waiting(_SEARCHING),
            ):
                choice = choose(search)
        except errors.BackstayError as problem:  # The user has specified the restore point, so the search is optional.
            log_detail(f"cannot determine what was deleted or changed after this restore point: {problem.what}")
            return typed
        for state in (choice.likely, *choice.alternatives, *choice.other_versions):
            if state.accident and _is_state_before(state, at):
                typed = replace(typed, revoked=state.revoked)
                break
        # Compare revisions instead of `--at` values, because the same restore point gets a different `--at` value once
        # a later backup includes it.
        if choice.accident is None or not names_revision(at) or not is_same_revision(choice.likely.at, at):
            return typed
        return replace(typed, whole_accident=choice.likely.whole_accident, reach=choice.accident.reach)

    def _revoked_in_source(self, scope: Scope) -> frozenset[Reference]:
        """Return the role bindings and other access-granting objects that were deleted just before the first incident
        after the selected revision. Used when the source is a snapshot file or the running etcd.
        """
        at = self.kube.sources.at
        revision = self.kube.revision or (int(at) if at.isdecimal() else 0)
        if not revision or self._is_folder:
            return frozenset()
        whole = replace(self.kube, revision=0, sources=replace(self.kube.sources, at=""))
        try:
            with whole.open(self._source, SilentReporter()) as objects, self._caller.reporter.waiting(_SEARCHING):
                return revoked_after(Losses(objects, scope), Revision(revision))
        except errors.BackstayError as problem:
            # Do not fail here. If the revision is unreadable, that is reported when the restore point is opened.
            log_detail(f"cannot determine what was deleted or changed after this restore point: {problem.what}")
            return frozenset()

    def _command_for(self, copy: Copy, selection: Command, state: WholeState) -> Command:
        """Return the command that restores `selection` from `state`."""
        source = (state.recent_source or state.file) if self._is_folder else copy.source
        restore = self._caller.restore_command(source, state.at, needs_etcd=True)
        return fragment("{}{}{}", restore, self._cluster_options, selection)

    def _is_only_in_etcd(self) -> bool:
        """Check whether the specified restore point exists only in the running etcd. `kube lost` and dry runs can print
        such restore points.
        """
        if self._source == LIVE:
            return bool(self.kube.sources.at or self.kube.revision)
        if not names_revision(self.kube.sources.at):
            return False
        with self.kube.open(self._source, self._caller.reporter) as objects:
            return is_live(objects)

    def _history(self, present: Present | None) -> RecentHistory:
        return RecentHistory(self.kube.sources, self.kube.settings(), self.kube.store_keys, present)

    def _secure_history(self, present: Present, kept: ExitStack) -> None:
        snapshot = self._last_minutes.secure(present, kept)
        self.kube = replace(self.kube, sources=replace(self.kube.sources, live_snapshot=snapshot))

    def _search(
        self, copy: Copy, history: RecentHistory, reporter: Reporter | None = None
    ) -> AbstractContextManager[StateSearch]:
        kube = self.kube
        reporter = reporter or self._caller.reporter
        return state_search(copy.sources, copy.source, kube.settings(), reporter, history, kube.store_keys)

    @contextmanager
    def _folder_search(self, history: RecentHistory) -> Iterator[FolderSearch]:
        sources = self.kube.sources
        reporting = self._caller.reporter
        of_files = replace(self.kube, sources=replace(sources, cluster=""))
        older = partial(older_snapshots, self._source, sources.access.unpacking(), reporting, cluster=sources.cluster)
        with (
            self.kube.open(self._source, reporting) as newest,
            FolderSearch(newest, older, lambda file: of_files.open(str(file), reporting), history) as search,
        ):
            yield search

    def _choose(self, present: Present, choose: Choose) -> CopyAnswer:
        last_minutes = self._last_minutes
        reporter = self._caller.reporter

        def search_in(copy: Copy) -> StateChoice:
            # Warn only for the first repository, because all of them produce the same warnings.
            warned = reporter if copy.source == self._source else SilentReporter()
            with (
                self._folder_search(history) if self._is_folder else self._search(copy, history, warned) as search,
                reporter.waiting(_SEARCHING),
            ):
                choice = choose(search)
                if isinstance(search, StateSearch) and search.has_unread_changes:
                    incomplete.add(copy.source)
                return choice

        incomplete: set[str] = set()
        copies = copies_of(self._source, self.kube.sources)
        # When copying a namespace, search only the first repository. Otherwise, the copy could bring back objects from
        # an old deletion that only another repository has recorded.
        if self._copy_options:
            copies = copies[:1]
        try:
            with self._history(present) as history:
                answer = search_copies(copies, search_in)
        except errors.BackstayError:
            if last_minutes.why_unsaved:
                last_minutes.warn_of_expiry()
            raise
        for warning in answer.warnings:
            reporter.warn(warning)
        choice = answer.choice
        known = self.kube.sources.copies
        if not is_certain(choice) and (answer.copy.source in incomplete or (known is not None and known.omissions)):
            self.kube.sources.on_omission()
        if LIVE in _recent_sources(choice):
            last_minutes.warn_of_expiry()
            if last_minutes.why_unsaved and not self._is_folder and choice.accident is not None:
                at = fragment("--at {}", choice.accident.first.revision)
                reporter.note(f"to restore from that file, specify it as SOURCE and add {at}")
        return answer

    def _with_accident(self, answer: CopyAnswer, state: WholeState) -> ChosenState:
        choice = answer.choice
        reach = choice.accident.reach if choice.accident is not None and state.at == choice.likely.at else None
        since = choice.read_since or state.time or state.backup_time
        period = f"searched from {moment_text(since, self._caller.clock.now())} UTC up to now"
        return replace(
            self._use(answer.copy, state),
            whole_accident=state.whole_accident,
            reach=reach,
            revoked=state.revoked,
            period=period,
            is_certain=is_certain(choice),
        )

    def _use(self, copy: Copy, state: WholeState) -> ChosenState:
        reporting = self._caller.reporter
        now = self._caller.clock.now()
        backup = state.file or copy.source
        source = backup
        sources = replace(copy.sources, at=state.at)
        if self._is_folder:
            source, sources = state.recent_source or backup, replace(sources, cluster="")
        if state.at:
            reporting.note(f"using {_in_short(state, now)}")
            log_detail(f"restore point: {_describe(state)}")
        warnings = list(self._lacks(state, backup))
        if state.gap is not None:
            if state.accident:
                warnings.insert(0, _gap_text(state.gap, now))
            else:
                reporting.note(_gap_text(state.gap, now))
        for warning in warnings:
            reporting.warn(warning)
        kube = replace(self.kube, sources=sources)
        return ChosenState(source=source, kube=kube, found=state, warnings=tuple(warnings), gap=state.gap)

    def _lacks(self, state: WholeState, backup: str) -> Iterator[str]:
        def selection(lost: LostObjects) -> list[str]:
            if not self._copy_options:
                return naming(lost.objects)
            identities = (obj.identity for obj in lost.objects)
            return [f"{identity.group_resource}/{identity.name}" for identity in identities if identity.namespace]

        def restoring(lost: LostObjects) -> Command:
            source = lost.recent_source if self._is_folder and lost.recent_source else backup
            restore = self._caller.restore_command(source, lost.at, needs_etcd=True)
            return fragment("{}{}{} {}", restore, self._cluster_options, self._copy_options, arguments(selection(lost)))

        for earlier in (part for lost in state.passed_over for part in _with_bindings_apart(lost)):
            names = escaped(summary(earlier.objects)) + " (later changes may be missing)" * earlier.is_before_gap
            yield advice(
                "an earlier deletion removed {}; if that was unintentional, run `{}`", names, restoring(earlier)
            )
        if (lost := state.newer) and lost.objects:
            command = fragment("{}{}", restoring(lost), options("--overwrite", selection(lost)))
            names = escaped(summary(lost.objects))
            yield advice(
                "this restore point does not contain the latest version of {}; to restore that version, run `{}` afterwards",
                names,
                command,
            )


def _with_bindings_apart(lost: LostObjects) -> list[LostObjects]:
    """Split the lost objects into two groups if necessary, so that role bindings and webhook configurations outside a
    lost namespace get a separate command.
    """
    ordinary = [obj for obj in lost.objects if not requires_name(obj.identity)]
    apart = set(uncovered(lost.objects, ordinary))
    if not (ordinary and apart):
        return [lost]
    return [
        replace(lost, objects=tuple(obj for obj in lost.objects if obj.identity not in apart)),
        replace(lost, objects=tuple(obj for obj in lost.objects if obj.identity in apart)),
    ]


def _is_state_before(state: WholeState, at: str) -> bool:
    """Check whether an `--at` value selects the restore point `state`, or the restore point before the first deletion
    of the whole incident.
    """
    names = (state.at, state.whole_accident.at if state.whole_accident else "")
    return any(is_same_revision(name, at) for name in names if name)


def _recent_sources(choice: StateChoice) -> set[str]:
    states = (choice.likely, *choice.alternatives, *choice.other_versions)
    return {one.recent_source for state in states for one in (state, state.newer, *state.passed_over) if one}


def _gap_text(gap: Gap, now: datetime) -> str:
    length = span_text(max((gap.until or now) - gap.since, timedelta(seconds=1)))
    return escaped(
        f"up to {length} of changes after {moment_text(gap.since, now)} UTC may be missing because {gap.why}"
    )


def _warn_of_other_states(choice: StateChoice, reporting: Reporter) -> None:
    """Warn that other restore points could also be the intended one, if an object was deleted more than once or older
    backups could not be searched. Read-only commands use this warning instead of prompting the user to choose.
    """
    _warn_if_unsearched(choice, reporting)
    if choice.deleted_twice is not None:
        lines = map(_describe, choice.alternatives)
        reporting.warn("\n  ".join([f"{_question(choice)}; use --at to select one of these restore points:", *lines]))


def _ask_for_state(choice: StateChoice, caller: Caller, command: Callable[[WholeState], Command]) -> WholeState:
    """Return the restore point, prompting the user if there are several. Raises `SourceUnclear` in non-interactive
    mode; a dry run only warns.
    """
    _warn_if_unsearched(choice, caller.reporter)
    lines, question = [_describe(state) for state in choice.alternatives], _question(choice)
    if choice.other_versions:
        caller.reporter.note(
            "\n  ".join(["use --at to select a different version:", *map(_describe, choice.other_versions)])
        )
    if not lines:
        return choice.likely
    if caller.dry_run:
        caller.reporter.warn("\n  ".join([f"{question}; without --at, the restore will prompt you to choose:", *lines]))
        return choice.likely
    if caller.choose is None:
        raise errors.SourceUnclear(
            question,
            why="\n".join(lines),
            next_step=advice(
                "run the command for the restore point that you want (add --dry-run to preview the changes):"
                + "\n`{}`" * len(lines),
                *map(command, choice.alternatives),
            ),
        )
    return choice.alternatives[caller.choose(question, lines)]


def _question(choice: StateChoice) -> str:
    if choice.deleted_twice is None:
        return "there are several possible restore points"
    return escaped(f"the object {choice.deleted_twice} was deleted more than once, and its versions differ")


def _warn_if_unsearched(choice: StateChoice, reporting: Reporter) -> None:
    if choice.unsearched:
        reporting.warn(f"older backups could not be searched for other versions of these objects: {choice.unsearched}")


def _in_short(state: WholeState, now: datetime) -> str:
    if state.accident and not state.gap:
        when = f" ({moment_text(state.accident_time, now)} UTC)" if state.accident_time else ""
        return escaped(f"the state just before {state.accident}{when}")
    if state.time is not None:
        place = f"the change archive at {moment_text(state.time, now, seconds=True)} UTC"
    else:
        place = (
            "etcd's revision history"
            if state.recent_source
            else f"the backup from {moment_text(state.backup_time, now)} UTC"
        )
    return escaped(f"{place}: the last saved state before {state.accident}") if state.accident else place


def _describe(state: WholeState) -> str:
    place = f"the backup from {state.backup_time:%Y-%m-%d %H:%M:%S}Z"
    if state.recent_source:
        place = "etcd's revision history"
    elif state.time is not None:
        place = f"the change archive at {state.time:%Y-%m-%d %H:%M:%S}Z"
    elif "@" in state.at:
        place = f"the revision history in {place}"
    last = "the last saved state" if state.gap else "the last state"
    why = f"{last} before {state.accident}" if state.accident else "the latest state"
    version = "" if state.version is None else f"\n    contains {escaped(_version_text(state.version))}"
    name: str = fragment("--at {}", state.at)
    if state.file:
        name = "SOURCE " + fragment(
            "{}{}", state.recent_source or state.file, options("--at", filter(None, [state.at]))
        )
    return escaped(f"{place} ({name}): {why}") + version


def _version_text(version: Version) -> str:
    """Describe an object version, listing the fields that differ but not their values, which may be secret."""
    obj = version.object
    written = last_write(obj.json) or text(obj.json, "metadata", "creationTimestamp")
    when = written.replace("T", " ") or f"revision {obj.mod_revision}"
    fields = ", ".join(version.fields[:_MOST_FIELDS]) + " and more" * (len(version.fields) > _MOST_FIELDS)
    return f"{obj.identity.name} as of {when}" + (f", which differs in {fields}" if fields else "")
