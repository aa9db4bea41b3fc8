"""Carries out a repair, and proves it.

1. Record the steps with all that they overwrite, and the keys that etcd has. If etcd serves, save a snapshot too.
2. Run the steps.
3. Wait for etcd, and compare its keys with the recorded ones.
4. Undo the steps if one of them has failed, or if etcd is worse off than before.

Each step is in the journal before it begins, so a process that is killed leaves a repair that the next one can finish.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.doctor.diagnosis import Diagnosis
from backstay.doctor.facts import Facts, StoredFacts
from backstay.doctor.probes import members
from backstay.doctor.repairs import journal as journals
from backstay.doctor.repairs.etcd_start import is_in_vain, is_up
from backstay.doctor.repairs.journal import KnownKeys, RepairJournal
from backstay.doctor.repairs.steps import Machine, Repair, Restart
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.recover.journal import exclusive
from backstay.snapshot.opened import open_store
from backstay.snapshot.save.member_choice import running_source
from backstay.snapshot.save.save import save
from backstay.sources import Selection, Source
from backstay.sources.open import open_direct
from backstay.sources.stored import StoredSource
from backstay.telemetry import Progress
from backstay.text.plural import counted
from backstay.text.values import Revision

START_SECONDS = 240.0
"""For etcd and the API server to start. The kubelet's startup probes allow them as long."""
FIRST_PAUSE_SECONDS, LONGEST_PAUSE_SECONDS = 5.0, 30.0
"""Between two examinations. In between, etcd is only asked whether it serves. A failure counts if two in a row show it."""

REPAIRED, APPLIED, UNDONE = "repaired", "applied", "undone"
_POLL_SECONDS = 0.5
_SNAPSHOT = "snapshot"


class Outcome(NamedTuple):
    """`state` is `applied` if the steps are kept although etcd does not serve yet. `proof` says what was seen afterwards."""

    state: str
    proof: str
    journal: Path


@dataclass(frozen=True, slots=True)
class Executor:
    """Repairs one host. `examine` runs doctor again."""

    machine: Machine
    examine: Callable[[], tuple[Facts, Diagnosis]]
    progress: Progress

    def fix(self, repair: Repair, facts: Facts) -> Outcome:
        """Carry out a new repair. Raises `REPAIR_REFUSED`, and the errors of the snapshot; then nothing has changed."""
        with self._directory(repair) as directory:
            for step in repair.steps:
                step.require_unchanged()
            keys = self._keys_before(repair, facts) if repair.affects_etcd else None
            disk, clock = self.machine.disk, self.machine.clock
            return self._run(journals.create(directory, repair, facts.serves, keys, disk, clock))

    def resume(self) -> Outcome:
        """Finish an interrupted repair, or its interrupted undo."""
        with exclusive(self.machine.host, self.machine.disk):
            journal = self.last()
            return (
                self._undo(journal, "the interrupted undo is finished")
                if journal.has("rolling-back")
                else self._run(journal)
            )

    def undo(self) -> Outcome:
        """Take the last repair back. Raises `REPAIR_REFUSED` if somebody has changed one of its files since."""
        with exclusive(self.machine.host, self.machine.disk):
            return self._undo(self.last(), "every file of the repair is as before")

    def last(self) -> RepairJournal:
        """The newest repair that was not undone. Raises `REPAIR_REFUSED` if there is none."""
        if (journal := journals.newest(self.machine.host, self.machine.disk, self.machine.clock)) is None:
            raise errors.REPAIR_REFUSED.error(
                "this host has no repair to undo",
                where=str(self.machine.host.path(journals.DIRECTORY)),
                next_step="if you did not use sudo, try again with it. To undo `backstay recover` instead of `doctor --fix`, run "
                "`sudo backstay recover --rollback`",
            )
        return journal

    @contextlib.contextmanager
    def _directory(self, repair: Repair) -> Iterator[Path]:
        """A safe repair also works for a user who reaches etcd from another machine, and may not write to /var/lib."""
        directory = self.machine.host.path(journals.DIRECTORY)
        if repair.is_safe and not os.access(next(filter(os.path.exists, (directory, *directory.parents))), os.W_OK):
            with tempfile.TemporaryDirectory(prefix="backstay-repair-") as temporary:
                yield Path(temporary)
        else:
            with exclusive(self.machine.host, self.machine.disk):
                yield directory

    def _run(self, journal: RepairJournal) -> Outcome:
        repair = journal.repair
        self._save_snapshot(journal)
        for number, step in enumerate(repair.steps, start=1):
            if not journal.has_step("done", number):
                self.progress.begin(str(step), None)
                journal.add("began", step=str(number))
                try:
                    step.apply(self.machine)
                except (BackstayError, OSError) as problem:
                    journal.add("failed", step=str(number), why=str(problem))
                    return self._undo(journal, f"step {number} has failed: {problem}")
                journal.add("done", step=str(number))
        state, proof = self._prove(journal) if repair.affects_etcd else (REPAIRED, "all steps are done")
        if state == UNDONE:
            return self._undo(journal, proof)
        journal.add("finished", state=state, proof=proof)
        return Outcome(state, proof, journal.path)

    def _save_snapshot(self, journal: RepairJournal) -> None:
        """A safe repair goes on without the snapshot, because it keeps every key, and the disk may have no space for one."""
        path, machine = journal.path.with_name("before.db"), self.machine
        if not (journal.served and journal.repair.affects_etcd) or journal.has_step("done", _SNAPSHOT):
            return
        try:
            with running_source(machine.cluster, clock=machine.clock, with_others=False) as member:
                save(path, member.source, disk=machine.disk, clock=machine.clock, progress=self.progress, replaces=True)
        except BackstayError as problem:
            journal.add("failed", step=_SNAPSHOT, why=str(problem))
            if not journal.repair.is_safe:
                journal.add("rolled-back")
                raise
        journal.add("done", step=_SNAPSHOT)

    def _undo(self, journal: RepairJournal, why: str) -> Outcome:
        """Put back what the steps have changed, last step first. Programs restart at the end, with the old files."""
        begun = [pair for pair in enumerate(journal.repair.steps, start=1) if journal.has_step("began", pair[0])]
        steps = sorted(reversed(begun), key=lambda pair: isinstance(pair[1], Restart))
        for _, step in steps:
            step.require_unchanged()
        if not journal.has("rolling-back"):
            journal.add("rolling-back", why=why)
        for number, step in steps:
            if not journal.has_step("undone", number):
                self.progress.begin(f"undoing: {step}", None)
                step.undo(self.machine)
                journal.add("undone", step=str(number))
        journal.add("rolled-back")
        if journal.served and journal.repair.affects_etcd:
            self._wait(journal)
        return Outcome(UNDONE, why, journal.path)

    def _prove(self, journal: RepairJournal) -> tuple[str, str]:
        facts, before = self._wait(journal), journal.known_keys
        if not facts.serves:
            return (
                (UNDONE, "etcd served before the repair, but not after it")
                if journal.served
                else (APPLIED, "etcd does not serve yet")
            )
        if before is None:
            return REPAIRED, "etcd serves; its keys could not be read before the repair"
        if (facts.revision or 0) < before.revision:
            return (
                UNDONE,
                f"etcd had the revision {before.revision} before the repair, but only {facts.revision} after it",
            )
        try:
            with self._live(facts) as source:
                after = _keys_of(source, before.revision)
        except BackstayError as problem:  # compacted in the meantime, or this user may not read keys
            return REPAIRED, f"etcd serves at revision {facts.revision}; its keys were not compared: {problem.what}"
        if after != before:
            return (
                UNDONE,
                f"etcd has other keys at revision {before.revision} than before: {after.keys}, and not {before.keys}",
            )
        return (
            REPAIRED,
            f"etcd serves, and has the same {counted(after.keys, 'key')} at revision {after.revision} as before",
        )

    def _wait(self, journal: RepairJournal) -> Facts:
        """The facts as soon as etcd is up, or will not come up. A full examination slows the start, so they become rarer."""
        clock, options = self.machine.clock, self.machine.options
        since, deadline = clock.now(), clock.monotonic() + START_SECONDS
        pause, has_failed, serves = FIRST_PAUSE_SECONDS, False, False
        self.progress.begin("waiting for etcd", None)
        while True:
            until = min(clock.monotonic() + pause, deadline)
            while clock.monotonic() < until and (serves or options is None or not members.ask(options, clock).serves):
                clock.sleep(_POLL_SECONDS)
            facts, diagnosis = self.examine()
            had_failed, has_failed = has_failed, is_in_vain(facts, diagnosis, since, has_served=journal.served)
            if is_up(facts, diagnosis) or (had_failed and has_failed) or clock.monotonic() >= deadline:
                return facts
            options, serves = facts.options, facts.serves
            pause = FIRST_PAUSE_SECONDS if has_failed else min(2 * pause, LONGEST_PAUSE_SECONDS)

    def _keys_before(self, repair: Repair, facts: Facts) -> KnownKeys | None:
        """The keys of the best copy. A database may lack the newest entries of its log, which etcd applies at its start."""
        self.progress.begin("reading the keys", None)
        with contextlib.suppress(BackstayError, OSError):
            if repair.keys_from is not None:
                return _keys_in(repair.keys_from / "member" / "snap" / "db")
            if facts.serves:
                with self._live(facts) as source:
                    return _keys_of(source, source.revision)
            if isinstance(facts.stored, StoredFacts) and facts.stored.revision:
                return _keys_in(facts.stored.path)
        return None

    def _live(self, facts: Facts) -> Source:
        options = replace(self.machine, options=facts.options).cluster
        serving = [health.endpoint for health in facts.live.healths if not health.problem] if facts.live else []
        return open_direct("live", connect=lambda: Client(options.only(serving[0]), clock=self.machine.clock))


def _keys_in(database: Path) -> KnownKeys | None:
    """An etcd that serves nobody may still run on this file. If it has written meanwhile, what was read proves nothing."""
    written = database.stat().st_mtime_ns
    with StoredSource(open_store(database, refuse_in_use=False)) as source:
        keys = _keys_of(source, source.revision)
    return keys if database.stat().st_mtime_ns == written else None


def _keys_of(source: Source, revision: int) -> KnownKeys:
    digest, count = hashlib.sha256(), 0
    for entry in source.keys(Selection(), Revision(revision), sizes=False):
        digest.update(b"%d %d %b" % (entry.mod_revision, len(entry.key), entry.key))
        count += 1
    return KnownKeys(revision, count, digest.hexdigest())
