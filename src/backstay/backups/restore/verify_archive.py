"""Verify the change archive, which stores the writes made between one backup and the next."""

from collections.abc import Sequence

from backstay.errors.findings import Finding
from backstay.findings.repositories import ARCHIVE_DAMAGED, ARCHIVE_UNREAD
from backstay.repository.archive.batches import require_content
from backstay.repository.archive.timeline import Timeline
from backstay.repository.lineage.catalogue import DAMAGE
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.write_offs import written_off
from backstay.repository.repository import Repository


def archive_findings(repository: Repository, points: Sequence[Manifest]) -> Sequence[Finding]:
    """Read the archive batches that follow the backups in `points`, and return findings for corrupt or unreadable
    batches. Batches that a repair has already recorded as permanently lost are not reported.
    """
    timeline = Timeline(repository, points)
    batches = [batch for window in timeline.windows for batch in window.batches]
    problems = list(timeline.damage)
    for batch in batches:
        try:
            require_content(batch)
        except DAMAGE as problem:
            if batch.reader.name not in written_off(repository).files:
                problems.append(problem)
    found = [ARCHIVE_DAMAGED.at(problem.where or "archive", str(problem)) for problem in problems]
    if timeline.missing_key is not None:
        found.append(ARCHIVE_UNREAD.at(timeline.missing_key.where or "archive", str(timeline.missing_key)))
    return found
