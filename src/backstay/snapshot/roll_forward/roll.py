"""Roll a backup forward by verifying a WAL and replaying it on top of the backup. The result is cross-checked, and is
written as a snapshot while the replay runs.

The three public functions share most of their arguments:
* `backup`: an open snapshot file
* `adopt_log`: whether to apply uncommitted WAL entries too, unless corruption follows them
* `archive`: the change archive's records from after the backup, in order

Each function may raise `RollForwardUnproven`, `SourceChanged` or, if the backup is corrupt, `FormatError`.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from pathlib import Path

from backstay.durable import Disk, DurableFile, Held, LocalDisk, durable_file, translated
from backstay.durable.nameless_file import NamelessFile
from backstay.formats import bbolt, mvcc, schema
from backstay.formats.mvcc import Record
from backstay.formats.requests import is_compaction
from backstay.snapshot.canonical import (
    Bucket,
    CanonicalFile,
    Element,
    SnapshotFile,
    build_canonical,
    build_in_any_order,
)
from backstay.snapshot.opened import OpenedStore
from backstay.snapshot.opened.data_directory import lost_passwords
from backstay.snapshot.opened.open import open_nameless
from backstay.snapshot.restore.source_check import SourceDigest
from backstay.snapshot.roll_forward.member_log import MemberLog
from backstay.snapshot.roll_forward.proof import check_first_write, check_member, prove, unproven
from backstay.snapshot.roll_forward.report import Ending, RollForward
from backstay.snapshot.roll_forward.witnesses import DatabaseWitness, Disagreement, Witness
from backstay.store.base import Base
from backstay.store.compaction import surviving
from backstay.telemetry import Progress, SilentProgress
from backstay.text.plural import counted


def plan(
    backup: OpenedStore,
    log: MemberLog,
    *,
    adopt_log: bool = False,
    archive: Iterable[Record] = (),
    progress: Progress | None = None,
) -> RollForward:
    """Perform a dry run of `save`, with all consistency checks but without writing a file or verifying the backup's SHA-256."""
    roll = _Roll(backup, log, adopt_log, archive, progress or SilentProgress())
    deque(roll.new_elements(), maxlen=0)
    return roll.report()


def save(
    backup: OpenedStore,
    log: MemberLog,
    target: Path,
    *,
    disk: Disk,
    adopt_log: bool = False,
    archive: Iterable[Record] = (),
    skip_hash_check: bool = False,
    progress: Progress | None = None,
) -> RollForward:
    """Roll the backup forward and write the resulting snapshot to `target`. May also raise `TrailerMismatch` or the
    errors of `durable_file`.
    """
    roll = _Roll(backup, log, adopt_log, archive, progress or SilentProgress(), skip_hash_check=skip_hash_check)
    with durable_file(disk, target) as file:
        return roll.write(file, target, is_scratch=False)


def open_rolled(
    backup: OpenedStore,
    log: MemberLog,
    directory: Path,
    *,
    adopt_log: bool = False,
    archive: Iterable[Record] = (),
    skip_hash_check: bool = False,
    progress: Progress | None = None,
) -> tuple[OpenedStore, RollForward]:
    """Apply the later changes to the backup and write the result to an anonymous file in `directory`. Return the opened
    snapshot and a report. The file exists until the caller closes it.
    """
    roll = _Roll(backup, log, adopt_log, archive, progress or SilentProgress(), skip_hash_check=skip_hash_check)
    with translated(directory), NamelessFile(directory) as nameless:
        nameless.move_to_disk()  # The final size is unknown, so do not keep the file in memory.
        rolled = roll.write(DurableFile(LocalDisk(), Held(directory, nameless.fileno())), directory, is_scratch=True)
        return open_nameless(nameless.fileno()), rolled


class _Roll:
    """One attempt to roll a backup forward by replaying a member's WAL on top of it. The constructor verifies that the
    WAL continues from the backup, and `new_elements` cross-checks the replayed records.
    """

    def __init__(
        self,
        backup: OpenedStore,
        log: MemberLog,
        adopt_log: bool,
        archive: Iterable[Record],
        progress: Progress,
        *,
        skip_hash_check: bool = True,
    ) -> None:
        # Verify the backup's checksum first. The result gets a new SHA-256, which would otherwise hide corruption in
        # the backup.
        if not skip_hash_check and backup.trailer is not None:
            with SourceDigest(backup) as digest:
                digest.require()
        self._backup, self._log, self._progress = backup, log, progress
        self._proof = prove(backup, log, progress)
        self._state, self._stretch = self._proof.state, self._proof.stretch
        self._start = self._state.consistent_index
        # Do not adopt uncommitted entries from a corrupt WAL, because the unreadable part may show that a new leader
        # replaced them.
        self._is_adopted = adopt_log and not self._stretch.damage
        self._archive = archive
        self._ahead = ""
        """A message for the user if the member's database or the change archive has newer records than the WAL. Empty
        otherwise.
        """

    def new_elements(self) -> Iterator[Element]:
        """Yield the records that the WAL adds. They are valid only if the iteration completes without an error."""
        state, stretch, last = self._state, self._stretch, self._stretch.last_index
        witnesses = self._witnesses()
        elements = self._with_first_write_checked(
            state.elements(last, last if self._is_adopted else stretch.commit, self._progress)
        )
        try:
            for witness in witnesses:
                self._progress.begin(f"comparing the backup with {witness.name}", None)
                deque(witness.checked(self._backup.all_elements()), maxlen=0)
                elements = witness.checked(elements)
            self._progress.begin("replaying the WAL", stretch.size(range(self._start + 1, last + 1)))
            yield from elements
            for witness in witnesses:
                if newest := witness.finish(state.revision, state.consistent_index):
                    self._ahead = f"{witness.name} has revisions up to {newest}"
        except Disagreement as disagreement:
            raise unproven(self._log, f"the backup and the WAL may not belong together: {disagreement}") from None
        if state.consistent_index == self._log.stretches.highest_index:
            check_member(state, self._log)
        self._log.require_unchanged()
        self._backup.require_unchanged()

    def _witnesses(self) -> list[Witness]:
        compact_revision, remains = self._backup.compact_revision, self._log.remains
        witnesses = [Witness.of_archive(self._archive, compact_revision)]
        if remains is not None:
            is_final = not self._is_adopted or self._state.cluster.is_single
            logged = range(self._proof.logged_after + 1, mvcc.MAX_REVISION if is_final else self._backup.revision + 1)
            witnesses.append(DatabaseWitness(remains, compact_revision, logged))
        return [witness for witness in witnesses if not witness.is_silent]

    def _with_first_write_checked(self, elements: Iterator[Element]) -> Iterator[Element]:
        for key, value in elements:
            is_first = mvcc.decode_revision(key).main == self._backup.revision + 1
            if is_first:
                check_first_write(self._proof, self._log, self._start, value)
            yield key, value
            if not is_first:
                break
        yield from elements

    def write(self, file: DurableFile, where: Path, *, is_scratch: bool) -> RollForward:
        """Write the snapshot to `file`. `where` is the snapshot's path or, for a scratch file, its directory."""
        later = range(self._start + 1, self._stretch.last_index + 1)
        page_size = self._backup.database.page_size
        with translated(where, needed_bytes=self._backup.file_size + self._stretch.size(later)):
            snapshot = SnapshotFile(file, page_size)
            if any(map(is_compaction, self._stretch.first_bytes(later))):
                built = self._build_compacted(snapshot, where if is_scratch else where.parent)
            else:
                built = build_in_any_order(self._buckets(), page_size=page_size, sink=snapshot.add)
            self._progress.begin("verifying the new file", None)
            snapshot.finish(built, where, is_scratch=is_scratch)
        return self.report()

    def _build_compacted(self, snapshot: SnapshotFile, directory: Path) -> CanonicalFile:
        """Build the database and compact it to the cluster's compaction revision, because the uncompacted database
        could exceed etcd's quota.

        The uncompacted database is written to a temporary file first, because all changes must be replayed before it is
        known which records to keep.
        """
        page_size = self._backup.database.page_size
        with NamelessFile(directory) as nameless:
            nameless.write(bytes(2 * page_size))
            built = bbolt.build(self._buckets(), nameless.writelines, page_size=page_size, in_any_order=True)
            nameless.seek(0)
            nameless.write(built.meta_pages)
            with open_nameless(nameless.fileno()) as whole:
                self._progress.begin("compacting", None)
                records = surviving(Base(whole.database), whole.compact_revision)
                return build_canonical(whole.entries(), records, page_size=page_size, sink=snapshot.add)

    def _buckets(self) -> Iterator[Bucket]:
        """Yield the buckets, starting with `key` because the others are known only after the last entry has been applied."""
        records = self._backup.all_elements()
        records.more = self.new_elements()
        yield schema.KEY, records
        for name in sorted({*schema.BUCKETS, *self._backup.bucket_names()} - {schema.KEY}):
            yield name, self._state.bucket_items(name)

    def report(self) -> RollForward:
        """Return the roll-forward report. Call this after `new_elements` has been exhausted."""
        state = self._state
        ending, why = self._ending()
        return RollForward(
            backup_revision=self._backup.revision,
            backup_index=self._start,
            revision=state.revision,
            last_index=state.consistent_index,
            last_term=state.term,
            writes=state.revision - self._backup.revision,
            records=state.added_records,
            ending=ending,
            is_complete=not why,
            why=why,
            left_out=max(0, self._log.highest_index - state.consistent_index),
            notes=tuple(f"{finding.sentence}; {finding.remedy}" for finding in lost_passwords(state)),
        )

    def _ending(self) -> tuple[Ending, str]:
        stretch, highest, following = self._stretch, self._log.highest_index, self._state.consistent_index + 1
        if self._state.unusable:
            return Ending.UNUSABLE, f"entry {following} of {highest} was not applied because {self._state.unusable}"
        if stretch.damage:
            return Ending.DAMAGED, f"the WAL is unusable after entry {following - 1}: {stretch.damage}"
        # Empty entries are not counted as writes, because every new leader appends one.
        if rest := sum(bool(stretch.entry(index).data) for index in range(following, stretch.last_index + 1)):
            what = counted(rest, "entry", "entries")
            return (
                Ending.UNCOMMITTED,
                f"this member has no record of whether the cluster committed the last {what} in the WAL (see --adopt-log)",
            )
        if highest > stretch.last_index or self._ahead:
            evidence = self._ahead or f"the member had reached entry {highest}"
            return Ending.ENDS_EARLY, f"the WAL ends at entry {stretch.last_index}, but {evidence}"
        return Ending.TORN if self._log.stretches.is_torn else Ending.END, ""
