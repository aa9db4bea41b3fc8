"""Helpers for scalability tests: a repository with many backups, and a way to measure work in interpreter steps.

The backups have real manifests but one-byte placeholder data files. Each lineage has 12 backups, with merge, retention
hold and verification records:

    LargeRepository(lineages=4).repository()

Step counts do not depend on the speed or load of the machine.
"""

import hashlib
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import timedelta
from types import FrameType
from typing import Any

from backstay.crypto.object_encryption import SALT_SIZE, ObjectClass
from backstay.repository import object_names
from backstay.repository.lineage.maintenance_changes import Merge, Row
from backstay.repository.lineage.manifest import (
    BACKUP,
    FileFacts,
    HashFacts,
    Manifest,
    PointFacts,
    RunReference,
    SlotReference,
    encode_manifest,
    seal_facts,
)
from backstay.repository.notes.verification_results import Fact, PointFact, put_fact
from backstay.repository.repository import Repository, new_epoch
from backstay.repository.retention.holds import put_hold, release_hold
from tests.support.backups.sample_repository import BEGIN, SampleRepository

POINTS = 12
"""The number of backups per lineage."""


class LargeRepository(SampleRepository):
    """A repository with many backups. Each lineage has its own cluster and encryption key, and its backups are 15
    minutes apart.
    """

    def __init__(self, *, lineages: int) -> None:
        super().__init__()
        self.opened = self.repository(readable=False)
        for number in range(lineages):
            self._add_lineage(number)
        self.now = BEGIN + timedelta(days=60)

    def _add_lineage(self, number: int) -> None:
        repository, lineage, cluster = self.opened, f"{number + 1:016x}", f"cluster-{number}"
        epoch = new_epoch(BEGIN, self.entropy)
        slots = []
        for recipient in repository.trust.recipients:
            name = object_names.slot(epoch.id, recipient.id, recipient.type)
            self.store.put(name, b"slot")
            slots.append(SlotReference(name, 4, hashlib.sha256(b"slot").hexdigest()))
        sealed = seal_facts(_FACTS, repository.id, epoch, self.entropy(SALT_SIZE))
        base, entries = self._run(lineage, ObjectClass.BASE), self._run(lineage, ObjectClass.ENTRIES)
        chain: list[RunReference] = []
        previous, points = "", []
        for sequence in range(1, POINTS + 1):
            chain.append(self._run(lineage, ObjectClass.STATE))
            self.now = BEGIN + timedelta(minutes=15 * sequence)
            point = Manifest(
                lineage, sequence, previous, None, BACKUP, cluster, self.now, 1, (base, *chain[-8:], entries), tuple(slots), sealed
            )  # fmt: skip
            previous = self._put(point)
            points.append(point)
        merged = self._run(lineage, ObjectClass.MERGED)
        merge = Merge((Row(merged.name, (chain[3].name, chain[4].name)),))
        self._put(
            Manifest(
                lineage, POINTS + 1, previous, None, "merge", cluster, self.now, 1, (merged,), (), b"", change=merge
            )
        )
        hold = put_hold(repository, points[:2], "a reason", None, self.writer, now=self.now, entropy=self.entropy)
        release_hold(repository, hold, "another", self.writer, now=self.now, entropy=self.entropy)
        known = tuple(PointFact(lineage, point.sequence, "intact", "intact") for point in points)
        put_fact(repository, Fact(self.now, "test", known), self.writer, self.entropy)

    def _run(self, lineage: str, kind: ObjectClass) -> RunReference:
        name = object_names.run(lineage, kind, BEGIN, self.entropy(8), self.entropy(32).hex())
        self.store.put(name, b"r")
        return RunReference(kind, name, 1)

    def _put(self, manifest: Manifest) -> str:
        data = encode_manifest(manifest, self.opened.id, self.writer)
        self.store.put(manifest.where, data)
        return hashlib.sha256(data).hexdigest()


_FACTS = PointFacts(
    9, 1, True, 0, 3, 3, "0" * 64, "0" * 64, "0" * 64, FileFacts("0" * 64, 4096, 4096, 0), HashFacts(0, 9, 1), {}
)


_COUNTED = re.compile(
    r"<string>|backstay/(?:jobs|policy)/|repository/(?:retention|notes)/|lineage/(?:catalogue|point_states)\.py"
)
"""The source files whose bytecode is counted. `<string>` matches generated dataclass methods, mainly comparisons."""


@dataclass(slots=True)
class StepCounts:
    """The number of bytecode instructions executed."""

    steps: int = 0


@contextmanager
def counted() -> Iterator[StepCounts]:
    """Count the bytecode instructions that the block executes in the modules matched by `_COUNTED`. The count excludes
    the initial reading of the repository's metadata files.

    Any active tracer, such as a debugger or coverage tool, is suspended during the block.
    """
    work, before = StepCounts(), sys.gettrace()

    def trace(frame: FrameType, event: str, _: Any) -> Callable[..., Any] | None:
        if event == "call" and not _COUNTED.search(frame.f_code.co_filename):
            return None
        frame.f_trace_lines, frame.f_trace_opcodes = False, True
        work.steps += event == "opcode"
        return trace

    # Python emits opcode events only if a frame requested them before tracing started.
    sys._getframe().f_trace_opcodes = True
    sys.settrace(trace)
    try:
        yield work
    finally:
        sys.settrace(before)


def growth(act: Callable[[LargeRepository, Repository], object]) -> float:
    """Measure how an operation (`act`) scales. Return the factor by which its work grows when the number of backups is
    quadrupled.
    """
    few, many = _crowds()
    steps = []
    for crowd in (few, few, many):  # Include a warm-up run because Python skips some opcode events the first time.
        repository = crowd.repository()
        with counted() as work:
            act(crowd, repository)
        steps.append(work.steps)
    return steps[2] / steps[1]


_made: list[LargeRepository] = []


def _crowds() -> list[LargeRepository]:
    if not _made:
        _made.extend((LargeRepository(lineages=5), LargeRepository(lineages=20)))
    return _made
