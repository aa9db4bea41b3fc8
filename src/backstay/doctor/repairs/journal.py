"""Record a repair on disk so that another process can finish or undo it. The format is described in
docs/formats/repair-journal.md.

Repair journals use the same line format and lock as recovery journals. They are stored in a separate directory because
released versions of `recover` reject journals with an unknown task.
"""

import contextlib
from pathlib import Path
from typing import Any, NamedTuple

from backstay.doctor.repairs.steps import Repair, step_from_json, step_to_json
from backstay.durable import Disk, LocalDisk
from backstay.durable.state_directory import REPAIR_JOURNALS
from backstay.errors import BackstayError
from backstay.host import Host
from backstay.recover import journal_lines
from backstay.recover.journal_lines import Journal
from backstay.recover.states import UNFINISHED, State
from backstay.runtime.clock import Clock
from backstay.text.typed_json import from_json, to_json

DIRECTORY = REPAIR_JOURNALS
FORMAT = 1


class KnownKeys(NamedTuple):
    """A summary of etcd's keys before a repair: the key count and a digest of the key names and revisions, as of `revision`."""

    revision: int
    keys: int
    digest: str


class RepairJournal(Journal):
    """The journal of one repair. `served` indicates whether etcd was serving requests before the repair."""

    def __init__(self, path: Path, lines: list[dict[str, Any]], disk: Disk, clock: Clock) -> None:
        super().__init__(path, lines, disk, clock)
        plan = lines[0]["plan"]
        if plan["format"] != FORMAT:
            raise ValueError(f"unsupported format {plan['format']}")
        self.repair = Repair(
            title=plan["title"], steps=tuple(map(step_from_json, plan["steps"])), is_safe=plan["is_safe"]
        )
        self.served: bool = plan["served"]
        self.known_keys = from_json(KnownKeys, plan["known_keys"]) if plan["known_keys"] else None
        self.switches_data: bool | None = plan.get("switches_data")
        """Whether the repair switches etcd to different data. None for journals written by version 0.3.0, which did not
        record this.
        """
        self.data_dir: str | None = plan.get("data_dir")
        """The data directory of the repaired etcd, if needed to identify the instance."""

    @property
    def is_open(self) -> bool:
        """Whether the repair or its undo was interrupted."""
        return self.state in UNFINISHED

    @property
    def revision(self) -> int | None:
        """etcd's revision at the end of the repair, falling back to the revision before it. None if neither is known."""
        revisions: list[int] = [line["revision"] for line in self._lines if line.get("revision")]
        if revisions:
            return revisions[-1]
        return self.known_keys.revision if self.known_keys is not None else None

    def has_step(self, kind: str, step: int | str) -> bool:
        """Check whether the journal has an entry of the given `kind` for a step, identified by number or name."""
        return any(line["kind"] == kind and line.get("step") == str(step) for line in self._lines)


def create(
    directory: Path,
    repair: Repair,
    *,
    served: bool,
    keys: KnownKeys | None,
    disk: Disk,
    clock: Clock,
    data_dir: Path | None = None,
) -> RepairJournal:
    """Create the journal for a repair in a new subdirectory of `directory`."""
    number = max((int(path.parent.name.partition("-")[0]) for path in journal_lines.paths(directory)), default=0) + 1
    plan = {
        "format": FORMAT,
        "title": repair.title,
        "steps": list(map(step_to_json, repair.steps)),
        "is_safe": repair.is_safe,
        "served": served,
        "known_keys": to_json(keys),
        "switches_data": repair.keys_from is not None or repair.moves_data,
        **({"data_dir": str(data_dir)} if data_dir else {}),
    }
    return RepairJournal.create(directory / f"{number:04}-{clock.now():%Y%m%dT%H%M%SZ}", disk, clock, plan=plan)


def newest(host: Host, disk: Disk, clock: Clock, data_dir: Path | None = None) -> RepairJournal | None:
    """Return the journal of the latest repair that has not been undone, ignoring repairs of etcd instances other than
    `data_dir`. Raise `FormatInvalid` or `OSError` if a journal cannot be read.
    """
    for path in journal_lines.paths(host.path(DIRECTORY), newest_first=True):
        journal = RepairJournal.open(path, disk, clock)
        if journal.state is not State.ROLLED_BACK and (data_dir is None or journal.data_dir in (None, str(data_dir))):
            return journal
    return None


def open_title(host: Host, clock: Clock, data_dir: Path | None = None) -> str:
    """Return the title of an interrupted repair, or an empty string if there is none or the journals cannot be read."""
    with contextlib.suppress(BackstayError, OSError):
        if (journal := newest(host, LocalDisk(), clock, data_dir)) is not None and journal.is_open:
            return journal.repair.title
    return ""
