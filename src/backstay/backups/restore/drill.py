"""Implement `backstay drill`, which restores a snapshot into a scratch directory, starts a real etcd on it, and
compares etcd's contents with the snapshot.

A single-member drill normally uses an anonymous database file (see `DrillDisk`), which is not left behind if the
process is killed. If a comparison could not be made, the report states this and the verification level is lower than
`drilled`.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.plain.file_names import record_name
from backstay.backups.plain.metadata_file import LONGEST_BYTES, hash_when_saved
from backstay.backups.restore.drill_times import DrillTimes, remember_times
from backstay.backups.restore.drilled_files import remember_drilled
from backstay.backups.restore.server_check import ServerAnswer, ask, count_restored, unasked
from backstay.cluster.etcd_binary import HOW_TO_GET_ETCD, EtcdProgram
from backstay.cluster.quarantine import MORE_MEMORY, quarantined
from backstay.durable import Disk, require_room, scratch_directory, scratch_place
from backstay.durable.nameless_file import DrillDisk
from backstay.durable.room import LOG_FILE_BYTES, MOVE_SCRATCH
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.formats.hashkv import HashKV
from backstay.runtime.clock import Clock
from backstay.runtime.malloc import give_memory_back
from backstay.runtime.memory import available_memory
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.hash import hash_kv_of
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.opened.downloads import shown
from backstay.snapshot.restore import Changes, RestorePlan, RestoreResult, Target
from backstay.snapshot.restore.plan import encryption_notice
from backstay.telemetry import Progress
from backstay.text.values import Revision, size_text
lazy from backstay.cluster.local.rehearsal import rehearsed

MEMBER_NAME = "default"


class Restored(NamedTuple):
    """A data directory restored for a drill. `checksums` lists the checksums against which the source was verified."""

    plan: RestorePlan
    result: RestoreResult
    checksums: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class DrillOptions:
    """The options for a drill (a restore test).

    If `program` is None, the file is restored and verified without starting a server. `user` and `password` are
    required if etcd authentication is enabled. If `members` is greater than 1, the other members join the restored one
    and all are checked. In that case, a corrupt file is reported as a failed check instead of raising an error.
    """

    source: Path
    program: EtcdProgram | None
    scratch: Path | None = None
    skip_hash_check: bool = False
    user: str = ""
    password: str = ""
    unpacking: Unpacking | None = None
    members: int = 1
    state_directory: Path | None = None
    """The directory in which this host records drill timings and the checksums of the tested data."""
    restore: Callable[[Target, Disk], Restored] | None = None
    """A function that writes and verifies the data directory, used when the source is not a file."""


@dataclass(frozen=True, slots=True)
class Phase:
    """The name and duration of one phase of a drill."""

    name: str
    seconds: float


@dataclass(frozen=True, slots=True)
class DrillReport:
    """The result of a drill, matching the fields of the JSON output. `level` is `drilled` only if a real server
    returned the expected data.
    """

    source: str
    began: datetime
    passed: bool | None
    """Whether the drill passed, or None if no differences were found but no server was queried."""
    level: str
    revision: int
    keys: int
    resources: Mapping[str, int]
    server: str
    phases: tuple[Phase, ...]
    seconds: float
    comparisons: tuple[ServerAnswer, ...]
    notes: tuple[str, ...]
    members: int = 1
    encrypted_with: tuple[str, ...] = ()
    """The names of the encryption keys that `backstay serve` used to encrypt the values."""


def drill(options: DrillOptions, *, disk: Disk, clock: Clock, progress: Progress) -> DrillReport:
    """Run a restore test of `options.source`. Most errors from the restore and `quarantined` are propagated."""
    began, watch = clock.now(), _Stopwatch(clock)
    if options.members == 1:
        return _drill(options, began, watch, disk, clock, progress)
    try:
        return _drill(options, began, watch, disk, clock, progress)
    except BackstayError as problem:
        if problem.kind not in _CHECKS:
            raise
        found = "different" if isinstance(problem, errors.TrailerMismatch) else problem.why or problem.what
        failed = ServerAnswer(_CHECKS[problem.kind], "the original value", found)
        return DrillReport(
            shown(options.source), began, False, "listed", 0, 0, {}, "", tuple(watch.phases), watch.total, (failed,), (),
            options.members,
        )  # fmt: skip


_ETCD_MEMORY_BYTES = 64 << 20
_INDEX_BYTES_PER_KEY = 400
_CHECKS = {
    errors.TrailerMismatch.kind: "SHA-256 of the file",
    errors.SnapshotInvalid.kind: "pages and records of the file",
    errors.FormatInvalid.kind: "the format of the file",
    errors.RestoreUnproven.kind: "the restored database",
    errors.MembersDisagree.kind: "consistency between members",
}
"""Maps each error kind to the name of the check that raises it."""


def _drill(
    options: DrillOptions, began: datetime, watch: _Stopwatch, disk: Disk, clock: Clock, progress: Progress
) -> DrillReport:
    with scratch_directory(options.scratch or scratch_place(), in_clear=True) as scratch, DrillDisk() as nameless:
        _require_room_for_servers(options, scratch, 0)
        data_dir = scratch / "data"
        data_disk = nameless if options.members == 1 else disk
        (plan, result, checksums), source_hash = _restore(options, data_dir, data_disk, progress, watch)
        _require_room_for_servers(options, scratch, result.database_size)
        with watch.phase("count"):
            resources = count_restored(data_dir)
        give_memory_back()  # Free memory before etcd starts.
        comparisons: tuple[ServerAnswer, ...] = ()
        notes: tuple[str, ...] = ()
        recorded = _recorded(options.source, source_hash) if source_hash is not None else ()
        if not all(answer.agrees for answer in recorded):
            notes = ("etcd was not started because the restored file differs from the original backup",)
        elif options.program is not None and options.members > 1:
            comparisons, notes = _ask_several(options, scratch, result, resources, disk, clock, progress, watch)
        elif options.program is not None:
            progress.begin("testing with a real etcd", None)
            comparisons, notes = _ask(options, data_dir, scratch, result, resources, clock, watch)
        else:
            notes = (
                "the restored file was verified (structure, records and HashKV) but could not be tested with "
                "etcd, because no etcd binary was found. backstay searched the PATH, running processes and trusted "
                "container images. Searching images requires root",
                f"to install etcd, {HOW_TO_GET_ETCD}",
            )
    if plan.encrypted_with:
        notes += (
            encryption_notice(plan.encrypted_with),
            "the restore test did not check that you still have the encryption configuration needed to decrypt the values",
        )
    passed = all(answer.agrees for answer in (*recorded, *comparisons))
    answered = any(comparison.answered is not None for comparison in comparisons)
    if passed and answered and options.program is not None and options.state_directory is not None:
        for checksum in checksums:
            remember_drilled(options.state_directory, checksum, options.program, disk)
        if options.members == 1:
            remember_times(options.state_directory, _times(watch, result), disk)
    return DrillReport(
        source=shown(options.source),
        began=began,
        passed=passed and (answered or None),
        level="drilled" if passed and answered else "rebuilt" if passed else "listed",
        revision=plan.revision_after,
        keys=sum(resources.values()),
        resources=resources,
        server=_server(options),
        phases=tuple(watch.phases),
        seconds=watch.total,
        comparisons=(*recorded, *comparisons),
        notes=notes,
        members=options.members,
        encrypted_with=plan.encrypted_with,
    )


def _require_room_for_servers(options: DrillOptions, scratch: Path, database_bytes: int) -> None:
    """Raise an error if there is not enough disk space for the drill's servers, because etcd does not check this
    itself. The restored member allocates one WAL file, and each additional member needs two WAL files and a database.
    """
    if options.program is not None:
        needed = LOG_FILE_BYTES + (options.members - 1) * (2 * LOG_FILE_BYTES + database_bytes)
        require_room(scratch, needed, "the drill", next_step=MOVE_SCRATCH, can_wait=True)


def _require_memory(keys: int) -> None:
    """Raise `MemoryExhausted` if there is not enough memory for etcd's in-memory key index. Database pages are not
    counted because the kernel can evict them.
    """
    needed = _ETCD_MEMORY_BYTES + _INDEX_BYTES_PER_KEY * keys
    available = available_memory()
    if 0 < available < needed:
        raise errors.MemoryExhausted(
            "not enough memory to start etcd for the restore test",
            why=f"about {size_text(needed)} is required, but only {size_text(available)} is available",
            next_step=MORE_MEMORY,
        )


def _times(watch: _Stopwatch, result: RestoreResult) -> DrillTimes:
    seconds = {phase.name: phase.seconds for phase in watch.phases}
    return DrillTimes(
        size=result.database_size,
        restore=seconds["restore"] + seconds["count"],
        start=seconds["start"],
        compare=seconds["compare"],
    )


def _recorded(source: Path, found: HashKV) -> tuple[ServerAnswer, ...]:
    """Compare `found` with the HashKV that `snapshot rotate` recorded in the backup's metadata file. Return an empty
    tuple if no HashKV was recorded.
    """
    try:
        with source.with_name(record_name(source.name)).open("rb") as file:
            saved = hash_when_saved(file.read(LONGEST_BYTES), source.name)
    except OSError:
        return ()
    if saved is None:
        return ()
    predicted, answered = (f"{value} at revision {at}" for value, at in (saved, (found.hash, found.revision)))
    return (ServerAnswer("HashKV of the file, compared with its .json metadata", predicted, answered),)


def _server(options: DrillOptions) -> str:
    if options.program is None:
        return ""
    return options.program.title + (f" with {options.members} members" if options.members > 1 else "")


def _restore(
    options: DrillOptions, data_dir: Path, disk: Disk, progress: Progress, watch: _Stopwatch
) -> tuple[Restored, HashKV | None]:
    cluster = snapshot_restore.new_cluster()
    targets = (Target(MEMBER_NAME, data_dir),)
    if options.restore is not None:
        watch.add("check", 0.0)  # The records are checked during the restore phase.
        with watch.phase("restore"):
            return options.restore(targets[0], disk), None
    with snapshot_restore.open_source(
        options.source, skip_hash_check=options.skip_hash_check, unpacking=options.unpacking
    ) as store:
        with watch.phase("check"):
            facts = snapshot_restore.examine(store, skip_hash_check=options.skip_hash_check, progress=progress)
            held = hash_kv_of(store, Revision(0)) if options.members > 1 else None
        plan = snapshot_restore.make_plan(facts, Changes(), cluster, targets)
        with watch.phase("restore"):
            result = snapshot_restore.restore(store, plan, cluster, targets, disk=disk, progress=progress)
            return Restored(plan, result, (facts.sha256,)), held


def _ask(
    options: DrillOptions,
    data_dir: Path,
    scratch: Path,
    result: RestoreResult,
    resources: Mapping[str, int],
    clock: Clock,
    watch: _Stopwatch,
) -> tuple[tuple[ServerAnswer, ...], tuple[str, ...]]:
    """Start etcd and compare its contents with the restored data. If authentication fails, return a note instead of comparing."""
    assert options.program is not None
    _require_memory(sum(resources.values()))
    with quarantined(options.program, data_dir, scratch / "etcd.log", clock, name=MEMBER_NAME) as etcd:
        watch.add("start", etcd.seconds_to_ready)
        reached = _with_user(etcd.options, options)
        try:
            with watch.phase("compare"), Client(reached, clock=clock) as client:
                answered = ask(client, result, resources)
        except (errors.PermissionDenied, errors.AuthenticationFailed) as problem:
            return unasked(result, resources), (
                f"the server requires authentication ({problem.why or problem.what}); specify --user to compare its data",
            )
    hash_kv, keys, *by_resource = answered
    return (hash_kv, keys, *(answer for answer in by_resource if not answer.agrees)), ()


def _ask_several(
    options: DrillOptions,
    scratch: Path,
    result: RestoreResult,
    resources: Mapping[str, int],
    disk: Disk,
    clock: Clock,
    progress: Progress,
    watch: _Stopwatch,
) -> tuple[tuple[ServerAnswer, ...], tuple[str, ...]]:
    """Join additional members to the restored one and compare each member's contents with the restored data."""
    assert options.program is not None
    begun = clock.monotonic()
    answers: list[ServerAnswer] = []
    with rehearsed(
        options.program, scratch / "data", scratch / "cluster", options.members,
        user=options.user, password=options.password, disk=disk, clock=clock, progress=progress,
    ) as cluster:  # fmt: skip
        watch.add("join", clock.monotonic() - begun)
        with watch.phase("compare"):
            for member in cluster.members:
                progress.begin(f"asking {member.name}", None)
                reached = cluster.options(member, user=options.user, password=options.password)
                with Client(reached, clock=clock) as client:
                    hash_kv, keys, *by_resource = ask(client, result, resources)
                differing = [answer for answer in by_resource if not answer.agrees]
                answers += [
                    replace(answer, what=f"{answer.what}, member {member.number}")
                    for answer in (hash_kv, keys, *differing)
                ]
    return tuple(answers), ()


def _with_user(reached: ConnectionOptions, options: DrillOptions) -> ConnectionOptions:
    if not options.user:
        return reached
    return replace(reached, credentials=replace(reached.credentials, user=options.user, password=options.password))


class _Stopwatch:
    """Measures the duration of each phase in seconds."""

    def __init__(self, clock: Clock) -> None:
        self.phases: list[Phase] = []
        self._clock = clock
        self._begun = clock.monotonic()

    @property
    def total(self) -> float:
        return round(self._clock.monotonic() - self._begun, 3)

    def add(self, name: str, seconds: float) -> None:
        self.phases.append(Phase(name, round(seconds, 3)))

    def phase(self, name: str) -> _RunningPhase:
        return _RunningPhase(self, name, self._clock)


class _RunningPhase:
    """A context manager that records the duration of a phase, even if the block raises an exception."""

    def __init__(self, watch: _Stopwatch, name: str, clock: Clock) -> None:
        self._watch, self._name, self._clock = watch, name, clock

    def __enter__(self) -> None:
        self._begun = self._clock.monotonic()

    def __exit__(self, *_: object) -> None:
        self._watch.add(self._name, self._clock.monotonic() - self._begun)
