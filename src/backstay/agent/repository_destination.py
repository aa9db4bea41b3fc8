"""A copy in a repository.

An agent opens it without an identity, makes points, and verifies them up to `intact`. If it maintains, it also drills a point of
today and deletes old points. A maintainer opens it with an identity, so it can rebuild all points and merge runs too.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING

from backstay import __version__, errors
from backstay.agent.destination import (
    POINTS_DISPUTED,
    Care,
    CopyState,
    MaintenanceResult,
    OwnMaintenance,
    Stored,
    Verified,
)
from backstay.agent.objectives import OVERDUE_AFTER, REBUILD_EVERY
from backstay.agent.repository_state import Heads, copy_state_of, newest_time, read_heads
from backstay.agent.scheduled_retention import Done, mark, merge, recall, sweep
from backstay.backup import create as create_backup
from backstay.backup.archive.root_backup import expect_archive
from backstay.backup.create import BackupOptions
from backstay.backup.host_state import WriterState
from backstay.crypto.signatures import SigningKey
from backstay.errors.findings import Finding, Severity
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.policy.retention.policy import Policy
from backstay.policy.three_two_one import CopyStorage
from backstay.policy.verification import Checked, due, oldest
from backstay.repository.archive.timeline import Timeline
from backstay.repository.lineage.catalogue import Catalogue, read_catalogue, readable_facts
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.recipient_proofs import last_proven, read_proofs
from backstay.repository.notes.verification_results import (
    DRILLED,
    LEVELS,
    Fact,
    PointFact,
    newest_by_point,
    put_fact,
    rank,
    read_facts,
)
from backstay.repository.points.damage import damaged_points
from backstay.repository.points.name_conflicts import NAME_SHARED, conflicting_clusters
from backstay.repository.points.store_keys import newest_store_keys
from backstay.repository.repository import Documents, Entropy, Repository
from backstay.repository.retention.break_holds import break_findings
from backstay.restore.verify import Drill, RepositoryVerification, verify
from backstay.retention.object_lock import extend, lock
from backstay.retention.other_copies import Opened, held_elsewhere
from backstay.retention.policy_check import disputed_points, marks_of, overdue_points
from backstay.runtime.clock import Clock
from backstay.runtime.quick_dataclass import dataclass
from backstay.runtime.workers import outcome
from backstay.snapshot.opened import open_file
from backstay.snapshot.verify import Level
from backstay.telemetry import Progress, SilentProgress
from backstay.text.plural import counted

if TYPE_CHECKING:  # only a run that reads a running cluster loads it
    from backstay.backup.live_snapshot import ReadCluster

REBUILT = str(Level.REBUILT)
_PART_BYTES = 1 << 30
"""How many bytes are verified before the result is stored, so that an interrupted run keeps most of its work."""


@dataclass(frozen=True, slots=True)
class Tools:
    """The tools of a copy. `drill` starts a real etcd on a point; None if no etcd is installed."""

    clock: Clock
    entropy: Entropy
    spill: Path
    progress: Progress
    drill: Drill | None = None


@dataclass(frozen=True, slots=True)
class RepositoryCopy:
    """A configured copy.

    `opened` opens the repository, with or without identities. No point stays unverified for longer than `within`. With `lock`,
    objects are locked for as long as `retention` may need them. If there are `others`, a point is deleted only if one of these
    repositories has it too, or if it is older than `promised`.
    """

    name: str
    place: CopyStorage
    cluster: str
    retention: Policy
    within: timedelta
    opened: Callable[[], AbstractContextManager[Repository]]
    state_of: Callable[[Repository], WriterState]
    tools: Tools
    lock: bool = False
    others: tuple[Opened, ...] = ()
    promised: timedelta = timedelta(0)
    has_archive: bool = False
    documents: Documents | None = None
    """The manifests and notes that this run has read so far. Each step lists them again, but fetches only the new ones."""
    max_key_loss: float = MAX_KEY_LOSS

    @contextmanager
    def open(self) -> Iterator[OpenRepositoryCopy]:
        """Open the repository. Raises the errors of opening a repository."""
        with self.opened() as repository:
            repository.documents = self.documents
            state = self.state_of(repository)
            yield OpenRepositoryCopy(self, repository, state)

    open_for_maintenance = open


class OpenRepositoryCopy:
    """An open repository."""

    def __init__(self, copy: RepositoryCopy, repository: Repository, state: WriterState) -> None:
        self._copy, self._repository, self._state = copy, repository, state

    def newest(self, now: datetime) -> datetime | None:
        """Only backups of this host's own history count: those in its lineage, or else those with its signature."""
        cluster = self._copy.cluster
        lineage = self._state.lineage(cluster)
        heads = read_heads(self._repository, now, cluster, lineage).newest
        if not lineage:
            own_key = self._state.signing_key().public if self._state.has_signing_key() else ""
            heads = tuple(head for head in heads if head.writer == own_key)
        return newest_time(Heads(heads), now)

    def breaks(self) -> tuple[Finding, ...]:
        """The breaks about which nobody has decided."""
        return tuple(break_findings(self._repository, self._copy.name, self._copy.cluster))

    def store(self, source: ReadCluster, taken: datetime) -> Stored:
        tools = self._copy.tools
        self._state.pin(self._repository.description.root)
        if self._copy.has_archive:
            expect_archive(self._state.directory, self._copy.cluster)
        with open_file(source.path) as store:
            report = create_backup.run(
                self._repository,
                store,
                BackupOptions(
                    self._copy.cluster,
                    source.described,
                    max_key_loss=self._copy.max_key_loss,
                    companions=source.companions,
                ),
                self._state,
                clock=tools.clock,
                entropy=tools.entropy,
                spill=source.scratch,
                progress=SilentProgress(),
                proven=source.saved.hash_kv,
                taken=taken,
                computing=source.computing,
            )
        base = report.point.base_reason
        note = f"a full backup, because {base}" if base else ""
        locked: tuple[Finding, ...] = ()
        if self._copy.lock:
            locked = lock(self._repository, report.point.manifest, report.point.new_runs, self._copy.retention)
        return Stored(
            report.point.manifest.id,
            report.point.new_bytes,
            note,
            (*source.findings, *report.findings, *locked, *self.breaks()),
        )

    def care(self, now: datetime, last: datetime | None) -> Care:
        """Verify new points, and those with the oldest verification, up to `intact`. Mark old points if this host may maintain."""
        catalogue, facts = read_catalogue(self._repository), read_facts(self._repository)
        kept = self._kept_but_leaving(catalogue, facts, now)
        if recalled := self._recalled(catalogue, kept, self._state.signing_key()):
            catalogue = read_catalogue(self._repository)
        points = self._points(catalogue)
        level = str(Level.INTACT)
        checked = _checked(points, facts, level)
        last_round = last if last is not None else _last_round(facts, level)
        chosen = {point.id for point in checked if point.verified is None}
        chosen |= set(due(checked, now, within=self._copy.within, last_round=last_round))
        parts, learned = list[RepositoryVerification](), list[Fact]()
        for part in _parts([point for point in points if point.id in chosen]):
            parts.append(self._verify(catalogue, part, Level.INTACT, now))
            learned += self._fact(parts[-1], level, now)
        verified = RepositoryVerification(
            tuple(point for part in parts for point in part.points),
            tuple(dict.fromkeys(finding for part in parts for finding in part.findings)),
        )
        care = self._care_of(verified, catalogue, kept, [*facts, *learned], level, now, last)
        marked = self._marked(catalogue, [*facts, *learned], self._state.signing_key(), now)
        locked = self._locked_longer(points, now)
        return replace(
            care, removed=marked.count, recalled=recalled, findings=(*care.findings, *marked.findings, *locked)
        )

    def maintain_own(self, point: str, now: datetime) -> OwnMaintenance:
        """Drill `point`, which this host has made today, unless it is empty. Then delete old points. Needs no identity."""
        self._state.lend_epochs(self._repository)
        catalogue = read_catalogue(self._repository)
        drilled = outcome(lambda: self._drilled(catalogue, point, now))
        result = OwnMaintenance(drill_failure=drilled) if isinstance(drilled, errors.BackstayError) else drilled
        key, tools = self._state.signing_key(), self._copy.tools
        if not self._may_maintain(key):
            return result
        # While new backups do not restore, an old one may be the last that does.
        if result.drilled is None and self._has_failed_drill(catalogue, now):
            marked = (manifest.id for manifest in catalogue.expired if manifest.cluster == self._copy.cluster)
            return replace(result, waiting=tuple((name, "until a test restore has passed again") for name in marked))
        swept = outcome(lambda: sweep(
            self._repository, self._copy.retention, key, cluster=self._copy.cluster, clock=tools.clock,
            progress=tools.progress, state=self._state, copied=self._copied(catalogue),
        ))  # fmt: skip
        if isinstance(swept, errors.BackstayError):
            return replace(result, delete_failure=swept)
        return replace(result, deleted=swept.points, freed_bytes=swept.freed_bytes, waiting=swept.waiting)

    def archived(self) -> datetime | None:
        """The archive restores every change up to this time; None without an archive."""
        self._state.lend_epochs(self._repository)
        return Timeline(self._repository, self._points(read_catalogue(self._repository))).archive_end().time

    def state(self, now: datetime) -> CopyState:
        self._state.lend_epochs(self._repository)
        catalogue = read_catalogue(self._repository).require_sound()
        facts, points = read_facts(self._repository), self._points(catalogue)
        disputed = len(self._disputed(catalogue, self._kept_but_leaving(catalogue, facts, now)))
        shared, best = conflicting_clusters(self._repository, points), newest_by_point(facts)
        end = Timeline(self._repository, points).archive_end()
        return replace(
            copy_state_of(points, facts, now), points=len(points), disputed=disputed, name_conflict=shared,
            archived=end.time, archive_gap=end.problem, overdue=len(self._overdue(catalogue, facts)),
            damaged=tuple(point.id for point in damaged_points(self._repository, points)),
            oldest=min((point.time for point in points), default=None),
            store_keys=newest_store_keys(self._repository, points), breaks=self.breaks(),
            is_encrypted=self._repository.is_sealed, key_used=self._last_key_use(),
            listed=tuple((point.id, point.time, best[point.id][1].level if point.id in best else "") for point in points),
        )  # fmt: skip

    def _last_key_use(self) -> datetime | None:
        tested = last_proven(read_proofs(self._repository)).values()
        return max(filter(None, (self._state.last_key_use(), *tested)), default=None)

    def maintain(self, now: datetime, *, rebuild: bool, within: timedelta) -> MaintenanceResult:
        """Rebuild the newest point, verify others with the identity, merge runs, and delete old points."""
        tools = self._copy.tools
        catalogue, facts = read_catalogue(self._repository), list(read_facts(self._repository))
        points = self._points(catalogue)
        rebuilt = RepositoryVerification((), ())
        if rebuild and points:
            rebuilt = self._rebuilt(catalogue, points[-1])
            facts += self._fact(rebuilt, DRILLED if tools.drill is not None else REBUILT, now)
        level = str(Level.AUTHENTIC)
        checked = _checked(points, facts, level)
        chosen = set(due(checked, now, within=within, last_round=_last_round(facts[:-1] if rebuild else facts, level)))
        verified = self._verify(
            catalogue, [manifest for manifest in points if manifest.id in chosen], Level.AUTHENTIC, now
        )
        facts += self._fact(verified, level, now)
        kept = self._kept_but_leaving(catalogue, facts, now)
        care = self._care_of(verified, catalogue, kept, facts, level, now, None)
        levels = dict(care.levels)
        for point in rebuilt.points:
            if rank(point.level) >= rank(REBUILT):
                levels |= {name: now for name in (REBUILT, point.level)}
        care = replace(
            care,
            verified=care.verified + len(rebuilt.points),
            levels=levels,
            rebuilt_seconds=next(
                (verification.seconds for verification in rebuilt.points if verification.milliseconds is not None), None
            ),
            findings=tuple(dict.fromkeys((*rebuilt.all_findings, *care.findings))),
        )
        locked = self._locked_longer(points, now)
        self._state.maintainer.settle(self._repository)
        key = self._state.maintaining_key()
        if self._recalled(catalogue, kept, key):
            catalogue = read_catalogue(self._repository)
        # If every writer may maintain, the agents mark old points.
        marked = self._marked(catalogue, facts, key, now) if self._repository.trust.has_roles else Done()
        merged = merge(
            self._repository, key, cluster=self._copy.cluster, clock=tools.clock,
            entropy=tools.entropy, spill=tools.spill, progress=tools.progress,
            epoch=self._state.epoch(self._repository, now, tools.entropy), state=self._state,
        )  # fmt: skip
        swept = sweep(
            self._repository, self._copy.retention, key, cluster=self._copy.cluster, clock=tools.clock,
            progress=tools.progress, state=self._state, copied=self._copied(catalogue),
        )  # fmt: skip
        return MaintenanceResult(
            care,
            merged.count,
            swept.count,
            swept.freed_bytes,
            tuple(dict.fromkeys((*care.findings, *locked, *marked.findings, *merged.findings, *swept.findings))),
        )

    def _rebuilt(self, catalogue: Catalogue, point: Manifest) -> RepositoryVerification:
        tools = self._copy.tools
        return verify(
            self._repository, catalogue, [point], Level.REBUILT, spill=tools.spill, entropy=tools.entropy,
            progress=tools.progress, drill=tools.drill, clock=tools.clock,
        )  # fmt: skip

    def _drilled(self, catalogue: Catalogue, name: str, now: datetime) -> OwnMaintenance:
        point = next((manifest for manifest in catalogue.points if manifest.id == name), None)
        if point is None or readable_facts(self._repository, point) is None:  # the day of its key has just ended
            return OwnMaintenance()
        rebuilt = self._rebuilt(catalogue, point)
        facts = self._fact(rebuilt, REBUILT if self._copy.tools.drill is None else DRILLED, now)
        # A host without an etcd program, or without the password of the restored etcd, has proven all that it can.
        found = tuple(
            finding if finding.severity is Severity.ERROR else replace(finding, severity=Severity.NOTE)
            for verified in rebuilt.points
            for finding in verified.findings
        )
        result = OwnMaintenance(findings=found)
        if result.has_failed_drill or not facts:
            return result
        (verified,) = rebuilt.points
        return replace(result, drilled=Verified(name, verified.level, now, facts[0].engine, verified.seconds))

    def _has_failed_drill(self, catalogue: Catalogue, now: datetime) -> bool:
        state = copy_state_of(self._points(catalogue), read_facts(self._repository), now)
        return state.failed_drill is not None

    def _may_maintain(self, key: SigningKey) -> bool:
        writer = self._repository.trust.writer(key.public)
        return writer is not None and writer.maintains

    def _recalled(self, catalogue: Catalogue, kept: Sequence[Manifest], key: SigningKey) -> int:
        """Bring back those of the `kept` points that this host has marked under a shorter policy. Returns their number."""
        own = marks_of(catalogue, self._state.own_marks())
        marked_here = [point for point in kept if point.id in own]
        if not marked_here or not self._may_maintain(key):
            return 0
        return recall(self._repository, catalogue, marked_here, key, clock=self._copy.tools.clock).count

    def _marked(self, catalogue: Catalogue, facts: Sequence[Fact], key: SigningKey, now: datetime) -> Done:
        if not self._may_maintain(key):
            return Done()
        return mark(
            self._repository,
            catalogue,
            facts,
            self._copy.retention,
            key,
            cluster=self._copy.cluster,
            now=now,
            state=self._state,
            copied=self._copied(catalogue),
        )

    def _disputed(self, catalogue: Catalogue, kept: Sequence[Manifest]) -> tuple[Manifest, ...]:
        """Those of the `kept` points that somebody else has marked or listed as deleted."""
        own, staying = marks_of(catalogue, self._state.own_marks()), {point.id for point in catalogue.points}
        return tuple(point for point in kept if point.id not in own and point.id not in staying)

    def _overdue(self, catalogue: Catalogue, facts: Sequence[Fact]) -> Sequence[Manifest]:
        copy, after = self._copy, OVERDUE_AFTER * REBUILD_EVERY
        overdue = overdue_points(self._repository, catalogue, facts, copy.retention, after, cluster=copy.cluster)
        copied = self._copied(catalogue) if overdue else None
        return [point for point in overdue if copied is None or point.id in copied]

    def _kept_but_leaving(self, catalogue: Catalogue, facts: Sequence[Fact], now: datetime) -> tuple[Manifest, ...]:
        """The points that are marked or listed as deleted, although the tier keeps them."""
        return disputed_points(
            self._repository, catalogue, facts, self._copy.retention, now, cluster=self._copy.cluster
        )

    def _copied(self, catalogue: Catalogue) -> Collection[str] | None:
        """The points that another repository has too. None if points may be deleted without another copy."""
        others = self._copy.others
        every = (*catalogue.points, *catalogue.expired, *catalogue.swept)
        own = [manifest for manifest in every if manifest.cluster == self._copy.cluster]
        return held_elsewhere(own, others, promised=self._copy.promised) if others else None

    def _locked_longer(self, points: Sequence[Manifest], now: datetime) -> tuple[Finding, ...]:
        return extend(self._repository, points, self._copy.retention, now=now) if self._copy.lock else ()

    def _points(self, catalogue: Catalogue) -> list[Manifest]:
        return [point for point in catalogue.points if point.cluster == self._copy.cluster]

    def _verify(
        self, catalogue: Catalogue, points: Sequence[Manifest], level: Level, now: datetime
    ) -> RepositoryVerification:
        tools = self._copy.tools
        return verify(
            self._repository, catalogue, points, level,
            spill=tools.spill, entropy=tools.entropy, progress=SilentProgress(),
        )  # fmt: skip

    def _fact(self, verified: RepositoryVerification, wanted: str, now: datetime) -> list[Fact]:
        """Store the results as a fact if this host has a trusted key. Returns the stored facts."""
        if not verified.points or not self._state.has_signing_key():
            return []
        servers = sorted({point.server for point in verified.points if point.server})
        fact = Fact(
            now,
            ", ".join([f"backstay {__version__}", *servers]),
            tuple(
                PointFact(
                    point.manifest.lineage,
                    point.manifest.sequence,
                    point.level,
                    point.tried(wanted),
                    point.milliseconds,
                )
                for point in verified.points
            ),
        )
        put_fact(self._repository, fact, self._state.signing_key(), self._copy.tools.entropy)
        return [fact]

    def _care_of(
        self,
        verified: RepositoryVerification,
        catalogue: Catalogue,
        kept: Sequence[Manifest],
        facts: Sequence[Fact],
        level: str,
        now: datetime,
        last: datetime | None,
    ) -> Care:
        since = last or now - REBUILD_EVERY
        # Any host may mark what the policy no longer keeps. Other marks are disputed.
        marks = (commit for lineage in catalogue.lineages for commit in lineage.states.marks.values())
        marked = sum(commit.time >= since and commit.cluster == self._copy.cluster for commit in marks)
        points, disputed = self._points(catalogue), self._disputed(catalogue, kept)
        found = [POINTS_DISPUTED.at(self._copy.name, _some(disputed))] if disputed else []
        if shared := conflicting_clusters(self._repository, points):
            found.append(NAME_SHARED.at(self._copy.name, shared))
        reached = {point.level for point in verified.points}
        best = max((rank(reached_level) for reached_level in reached), default=-1)
        return Care(
            verified=len(verified.points),
            findings=(*verified.all_findings, *found),
            levels={name: now for name in LEVELS[: best + 1]} if best >= rank(level) else {},
            waiting_since=oldest(_checked(points, facts, level)),
            points=len(points),
            disputed=len(disputed),
            marked_here=max(0, marked - len(disputed)),
        )


def _parts(points: Sequence[Manifest]) -> Iterator[list[Manifest]]:
    """Divide the points into parts of about `_PART_BYTES`. Each part has its own stored result. There is at least one part."""
    part, seen, size = list[Manifest](), set[str](), 0
    for point in points:
        part.append(point)
        size += sum(run.size for run in point.runs if run.name not in seen)
        seen |= {run.name for run in point.runs}
        if size >= _PART_BYTES:
            yield part
            part, seen, size = [], set(), 0
    if part or not points:
        yield part


def _some(points: Sequence[Manifest]) -> str:
    """The number of points and the id of the first, as text."""
    return f"{counted(len(points), 'backup')}: {points[0].id}{', ...' if len(points) > 1 else ''}"


def _checked(points: Sequence[Manifest], facts: Sequence[Fact], level: str) -> list[Checked]:
    """The points with the time at which each last reached `level`."""
    last: dict[str, datetime] = {}
    for fact in facts:
        for point in fact.points:
            if rank(point.level) >= rank(level):
                last[point.point] = fact.time
    return [Checked(manifest.id, manifest.time, last.get(manifest.id)) for manifest in points]


def _last_round(facts: Sequence[Fact], level: str) -> datetime | None:
    rounds = [fact.time for fact in facts if any(rank(point.wanted) == rank(level) for point in fact.points)]
    return max(rounds, default=None)
