"""Apply a repair and verify the result.

* Refuse to proceed if a component that has to be restarted might not start again.
* Record the steps and everything they overwrite. If they affect etcd, also record its keys and, if it is healthy, save
  a snapshot.
* Run the steps.
* If etcd is affected, wait and compare its keys.
* Undo the steps if one of them failed, if etcd is in a worse state than before, or if the repaired component does not
  work and there is no other explanation.

Each step is written to the journal before it starts, so if the process is killed, the next one can finish the repair.
"""

import contextlib
import hashlib
import logging
import os
import tempfile
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import partial
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.cluster.start_timeouts import between_starts
from backstay.doctor.diagnosis import Diagnosis, repair_for
from backstay.doctor.facts import Facts, StoredFacts
from backstay.doctor.probes import members
from backstay.doctor.repairs import journal as journals
from backstay.doctor.repairs.etcd_start import (
    has_other_reason,
    has_start_failed,
    is_up,
    waits_for_other_host,
    why_api_server_fails,
)
from backstay.doctor.repairs.journal import KnownKeys, RepairJournal
from backstay.doctor.repairs.steps import Machine, RenewKubeletCertificate, Repair, Restart, Step
from backstay.errors import BackstayError
from backstay.errors.suggest import advice
from backstay.etcd.client import Client
from backstay.host.api_server_readiness import Refusals
from backstay.host.logs import Log
from backstay.recover.lock import exclusive
from backstay.recover.states import IN_ROLLBACK, Event
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll
from backstay.snapshot.opened import open_store
from backstay.snapshot.save.member_choice import running_source
from backstay.snapshot.save.save import save
from backstay.sources import Selection, Source
from backstay.sources.open import open_direct
from backstay.sources.stored import StoredSource
from backstay.telemetry import Progress
from backstay.text.plural import counted
from backstay.text.values import Revision

_log = logging.getLogger(__name__)

START_SECONDS = 240.0
"""The time allowed for etcd and the API server to start, which matches the kubelet's startup probes."""
FIRST_PAUSE_SECONDS = 5.0
LONGEST_PAUSE_SECONDS = 30.0
"""The maximum interval between full diagnoses while waiting for etcd. In between, etcd is only polled for readiness. A
failure must appear in two consecutive diagnoses.
"""

_POLL_SECONDS = 0.5
_SNAPSHOT = "snapshot"


class RepairResult(StrEnum):
    """The final state of a repair or its undo."""

    REPAIRED = "repaired"
    APPLIED = "applied"
    """The changes were kept, but the repaired component does not work yet, usually for an unrelated reason."""
    UNDONE = "undone"
    NOT_UNDONE = "not-undone"
    """The undo was incomplete: a step could not be reverted, or etcd was serving requests before the repair and no longer is."""

    @property
    def is_undo(self) -> bool:
        return self in (RepairResult.UNDONE, RepairResult.NOT_UNDONE)


class RepairReport(NamedTuple):
    """The outcome of applying or undoing a repair. The `proof` field describes what was observed afterwards."""

    state: RepairResult
    proof: str
    journal: Path


class Plan(NamedTuple):
    """A repair and the `Executor` method that applies, resumes or undoes it."""

    repair: Repair
    carry_out: Callable[[Executor], RepairReport]


@dataclass(frozen=True, slots=True)
class Executor:
    """The executor that applies and undoes repairs on one host.

    `examine` is a callback that reruns the diagnosis. `has_driver` is true if a cluster-wide command has already locked
    this host. On a host with several etcd instances, `data_dir` selects one, and only that instance's repairs are
    resumed or undone.
    """

    machine: Machine
    examine: Callable[[], tuple[Facts, Diagnosis]]
    progress: Progress
    has_driver: bool = False
    data_dir: Path | None = None

    def plan(self, facts: Facts, diagnosis: Diagnosis, *, cause: str, is_unattended: bool) -> Plan | None:
        """Return the plan for `--fix`. An interrupted repair takes priority, because it has already been confirmed and
        must be finished first.
        """
        if facts.open_repair:
            return Plan(self.last().repair, Executor.resume)
        repair = repair_for(diagnosis, facts, cause=cause, is_unattended=is_unattended)
        return Plan(repair, partial(Executor.fix, repair=repair, facts=facts)) if repair is not None else None

    def fix(self, repair: Repair, facts: Facts) -> RepairReport:
        """Apply a repair. Raise `RepairRefused` or `StartPrevented` if a precondition is not met. These checks and the
        snapshot come first, so their errors leave the host unchanged.
        """
        with self._lock_journals(repair) as directory:
            for step in repair.steps:
                step.require_unchanged()
                step.require_possible(self.machine)
            self._require_restartable(repair.steps)
            keys = self._keys_before(repair, facts) if repair.affects_etcd else None
            journal = journals.create(
                directory,
                repair,
                served=facts.serves,
                keys=keys,
                data_dir=self.data_dir and (repair.keys_from or self.data_dir),
                disk=self.machine.disk,
                clock=self.machine.clock,
            )
            return self._run(journal)

    def resume(self) -> RepairReport:
        """Finish an interrupted repair or undo."""
        with exclusive(self.machine.host, self.machine.disk, has_driver=self.has_driver):
            journal = self.last()
            if journal.state in IN_ROLLBACK:
                return self._undo(journal, "finished the interrupted undo")
            return self._run(journal)

    def undo(self) -> RepairReport:
        """Undo the last repair. This may raise `StartPrevented` if a component might not restart, or `RepairRefused` if
        a rewritten file has since changed.
        """
        with exclusive(self.machine.host, self.machine.disk, has_driver=self.has_driver):
            journal = self.last()
            if not journal.is_open:
                self._require_restartable(journal.repair.steps)
            return self._undo(journal, "all files changed by the repair have been restored")

    def undo_warning(self, facts: Facts) -> str:
        """Describe how undoing the last repair would affect the writes made since then. Return an empty string if they
        would not be affected.
        """
        journal = self.last()
        if journal.switches_data is False or not any(isinstance(step, Restart) for step in journal.repair.steps):
            return ""
        if journal.revision is None or facts.revision is None:
            writes = "an unknown number of writes"
        else:
            writes = counted(max(0, facts.revision - journal.revision), "write")
        condition = (
            "The repair switched etcd to different data, so"
            if journal.switches_data
            else "If the repair switched etcd to different data, then"
        )
        return (
            f"etcd has stored {writes} since the repair. {condition} undoing the repair will switch etcd back to its "
            "previous data. The current data, including the new writes, will no longer be served, but its files will "
            f"remain in {facts.data_dir}"
        )

    def last(self) -> RepairJournal:
        """Return the journal of the latest repair that has not been undone. Raise `RepairRefused` if there is none."""
        if (
            journal := journals.newest(self.machine.host, self.machine.disk, self.machine.clock, self.data_dir)
        ) is None:
            raise errors.RepairRefused(
                "there is no repair to undo on this host",
                where=str(self.machine.host.path(journals.DIRECTORY)),
                next_step=advice(
                    "if you ran this command without sudo, retry with sudo. To undo `backstay recover` rather than "
                    "`doctor --fix`, run `sudo backstay recover --rollback`"
                ),
            )
        return journal

    @contextlib.contextmanager
    def _lock_journals(self, repair: Repair) -> Iterator[Path]:
        """Lock the host for a repair and yield the directory for the repair journal.

        A user who connects to etcd from another machine may not be allowed to write to /var/lib. So that this user can
        still run a repair that is marked as safe, the lock is then skipped and the journal is kept in a temporary
        directory.
        """
        directory = self.machine.host.path(journals.DIRECTORY)
        existing = next(path for path in (directory, *directory.parents) if os.path.exists(path))
        if repair.is_safe and not os.access(existing, os.W_OK):
            with tempfile.TemporaryDirectory(prefix="backstay-repair-") as temporary:
                yield Path(temporary)
        else:
            with exclusive(self.machine.host, self.machine.disk, has_driver=self.has_driver):
                yield directory

    def _require_restartable(self, steps: Sequence[Step]) -> None:
        """Verify that the affected components can be restarted. This is checked before the first change, because the
        kubelet stops a pod as soon as its manifest changes.
        """
        for step in steps:
            if isinstance(step, RenewKubeletCertificate):
                # While the kubelet's certificate is expired, the check could fail for restarts that will work after the
                # renewal. Each remaining restart is therefore checked when it runs.
                return
            if isinstance(step, Restart):
                step.require_restartable(self.machine)

    def _run(self, journal: RepairJournal) -> RepairReport:
        repair, began = journal.repair, self.machine.clock.now()
        self._save_snapshot(journal)
        for number, step in enumerate(repair.steps, start=1):
            if not journal.has_step("done", number):
                self.progress.begin(str(step), None)
                journal.add("began", step=str(number))
                try:
                    step.apply(self.machine)
                except (BackstayError, OSError) as problem:
                    journal.add("failed", step=str(number), why=str(problem))
                    return self._undo(journal, f"step {number} failed: {problem}")
                journal.add("done", step=str(number))
        verdict = RepairResult.REPAIRED
        proof = "all steps completed"
        revision = None
        if repair.affects_etcd:
            facts, diagnosis = self._wait_for_etcd(journal)
            revision = facts.revision
            verdict, proof = self._judge(journal, facts)
            if waits_for_other_host(facts, diagnosis):
                verdict, proof = (
                    RepairResult.APPLIED,
                    "etcd is running, but the certificates on the other hosts still need to be fixed",
                )
            elif not facts.serves and isinstance(facts.log, Log) and (error := facts.log.error_since(began)):
                proof += f"; last etcd error: {error}"
            elif (
                verdict is RepairResult.REPAIRED and repair.restarts_api_server and (why := why_api_server_fails(facts))
            ):
                verdict = RepairResult.APPLIED
                proof = f"etcd is accepting requests, but the API server is not ready: {why}"
            is_in_doubt = verdict is RepairResult.APPLIED and repair.has_way_back
            if is_in_doubt and not has_other_reason(facts, diagnosis, repair, began):
                verdict = RepairResult.UNDONE
        _log.info("repair `%s`: %s", repair.title, proof)
        if verdict is RepairResult.UNDONE:
            return self._undo(journal, proof)
        journal.advance(Event.FINISH, state=verdict, proof=proof, revision=revision)
        return RepairReport(state=verdict, proof=proof, journal=journal.path)

    def _save_snapshot(self, journal: RepairJournal) -> None:
        """Save a snapshot before a repair that affects an etcd that is serving requests.

        If the snapshot fails, only a repair that is marked as safe continues. Such a repair preserves all keys, and the
        disk may be too full for a snapshot.
        """
        path = journal.path.with_name("before.db")
        machine = self.machine
        if not (journal.served and journal.repair.affects_etcd) or journal.has_step("done", _SNAPSHOT):
            return
        try:
            with running_source(machine.cluster, clock=machine.clock, with_others=False) as member:
                save(path, member.source, disk=machine.disk, clock=machine.clock, progress=self.progress, replaces=True)
        except BackstayError as problem:
            journal.add("failed", step=_SNAPSHOT, why=str(problem))
            if not journal.repair.is_safe:
                journal.advance(Event.END_ROLLBACK)
                raise
        journal.add("done", step=_SNAPSHOT)

    def _undo(self, journal: RepairJournal, why: str) -> RepairReport:
        """Revert the steps in reverse order. Components are restarted last, so that they use the restored files."""
        begun = {
            number: step
            for number, step in enumerate(journal.repair.steps, start=1)
            if journal.has_step("began", number)
        }
        for step in begun.values():
            step.require_unchanged()
        if journal.state not in IN_ROLLBACK:
            journal.advance(Event.BEGIN_ROLLBACK, why=why)

        changes = [number for number in reversed(begun) if not isinstance(begun[number], Restart)]
        restarts = [number for number in reversed(begun) if isinstance(begun[number], Restart)]
        remaining = []
        for number in (*changes, *restarts):
            step = begun[number]
            if not step.can_be_undone:
                remaining.append(f"`{step}` cannot be undone")
            elif not journal.has_step("undone", number):
                self.progress.begin(f"undoing: {step}", None)
                try:
                    step.undo(self.machine)
                except errors.StartPrevented as problem:
                    remaining.append(problem.what)
                else:
                    journal.add("undone", step=str(number))
        journal.advance(Event.END_ROLLBACK)

        if journal.served and journal.repair.affects_etcd and not self._wait_for_etcd(journal)[0].serves:
            remaining.insert(0, "etcd is not accepting requests after the undo")
        if remaining:
            return RepairReport(state=RepairResult.NOT_UNDONE, proof="; ".join([*remaining, why]), journal=journal.path)
        return RepairReport(state=RepairResult.UNDONE, proof=why, journal=journal.path)

    def _judge(self, journal: RepairJournal, facts: Facts) -> tuple[RepairResult, str]:
        """Assess a repair by comparing etcd's state before and after it. If the result is `UNDONE`, the caller normally
        rolls it back.
        """
        before = journal.known_keys
        if not facts.serves and journal.served:
            return RepairResult.UNDONE, "etcd was accepting requests before the repair, but is no longer accepting them"
        if not facts.serves:
            return RepairResult.APPLIED, "etcd is not accepting requests yet"
        if before is None:
            return (
                RepairResult.REPAIRED,
                "etcd is accepting requests; its keys could not be read before the repair, so backstay could not "
                "check whether the repair changed them",
            )
        if (facts.revision or 0) < before.revision:
            proof = f"etcd was at revision {before.revision} before the repair, but is only at revision {facts.revision} now"
            return RepairResult.UNDONE, proof
        try:
            with self._open_live(facts) as source:
                after = _keys_of(source, before.revision)
        except BackstayError as problem:
            # The revision has since been compacted, or this user is not allowed to read keys.
            proof = (
                f"etcd is accepting requests at revision {facts.revision}; its keys were not compared: {problem.what}"
            )
            return RepairResult.REPAIRED, proof
        if after != before:
            proof = f"the repair changed the keys at revision {before.revision} ({after.keys} keys now, {before.keys} before)"
            return RepairResult.UNDONE, proof
        proof = f"etcd is accepting requests, and its {counted(after.keys, 'key')} at revision {after.revision} did not change"
        return RepairResult.REPAIRED, proof

    def _wait_for_etcd(self, journal: RepairJournal) -> tuple[Facts, Diagnosis]:
        """Wait until etcd is up or has clearly failed to start, and return the facts and diagnosis. Full diagnoses slow
        down the startup, so the interval between them increases.
        """
        clock = self.machine.clock
        since = clock.now()
        options = self.machine.options
        pause = FIRST_PAUSE_SECONDS
        examine_at = clock.monotonic() + pause
        failures_in_a_row = 0
        refusals = Refusals()
        self.progress.begin("waiting for etcd", None)
        for _ in poll(clock, timeout=START_SECONDS, interval=_POLL_SECONDS):
            is_due = clock.monotonic() >= examine_at
            if not is_due and (options is None or not members.ask(options, clock).serves):
                continue
            facts, diagnosis = self.examine()
            refusals.record(facts.api_server.ready if facts.api_server else None, clock.monotonic())
            if has_start_failed(facts, diagnosis, since, has_served=journal.served):
                failures_in_a_row += 1
                pause = FIRST_PAUSE_SECONDS
            else:
                failures_in_a_row = 0
                pause = FIRST_PAUSE_SECONDS if refusals.may_end else min(2 * pause, LONGEST_PAUSE_SECONDS)
            has_ended = failures_in_a_row == 2 or waits_for_other_host(facts, diagnosis)
            if (
                is_up(facts, diagnosis, awaits_api_server=journal.repair.restarts_api_server) and not refusals.may_end
            ) or has_ended:
                return facts, diagnosis
            options = None if facts.serves else facts.options
            examine_at = clock.monotonic() + pause
        return self.examine()

    def _keys_before(self, repair: Repair, facts: Facts) -> KnownKeys | None:
        """Summarise the keys before the repair, using the best available source. A database file may be missing the
        latest WAL entries, which etcd applies at startup.
        """
        self.progress.begin("reading the keys", None)
        with contextlib.suppress(BackstayError, OSError):
            if repair.keys_from is not None:
                return _keys_in(repair.keys_from / "member" / "snap" / "db", self.machine.clock)
            if facts.serves:
                with self._open_live(facts) as source:
                    return _keys_of(source, source.revision)
            if isinstance(facts.stored, StoredFacts) and facts.stored.revision:
                return _keys_in(facts.stored.path, self.machine.clock)
        return None

    def _open_live(self, facts: Facts) -> Source:
        options = replace(self.machine, options=facts.options).cluster
        serving = [health.endpoint for health in facts.live.healths if not health.problem] if facts.live else []
        return open_direct("live", connect=lambda: Client(options.only(serving[0]), clock=self.machine.clock))


def _keys_in(database: Path, clock: Clock) -> KnownKeys:
    """Summarise the keys in a database file. An unresponsive etcd may still be running on the file, so the result is
    discarded if the file changes during the read.
    """

    def read() -> KnownKeys:
        written = database.stat().st_mtime_ns
        with StoredSource(open_store(database, refuse_in_use=False)) as source:
            keys = _keys_of(source, source.revision)
        if database.stat().st_mtime_ns != written:
            raise errors.SourceChanged("etcd wrote to the database while the keys were being read", where=str(database))
        return keys

    return between_starts(read, clock)


def _keys_of(source: Source, revision: int) -> KnownKeys:
    digest = hashlib.sha256()
    count = 0
    for entry in source.keys(Selection(), Revision(revision), sizes=False):
        digest.update(b"%d %d %b" % (entry.mod_revision, len(entry.key), entry.key))
        count += 1
    return KnownKeys(revision=revision, keys=count, digest=digest.hexdigest())
