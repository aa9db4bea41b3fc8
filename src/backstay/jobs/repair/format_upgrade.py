"""Upgrades a repository to the newest format (docs/decisions/0098-formats-that-can-grow.md).

The upgrade writes a single new trust document, so it is atomic, does not replace any files and works with object lock.
Every release reads the trust documents first, so a release that does not support the new format stops at that step.
"""

from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from backstay import errors
from backstay.crypto.signatures import SigningKey
from backstay.jobs.repair.plan import is_only_copy
from backstay.repository.document_fields import NEWEST_FORMAT
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.repository import Repository
from backstay.repository.trust.documents import TrustedWriter
from backstay.repository.trust.update import put_trust
from backstay.resolve.repositories import Access, remember_trust, state_of


class WritingHost(NamedTuple):
    """A host that is authorised to write to the repository, and the time of its newest backup there."""

    writer: TrustedWriter
    last_backup: datetime | None


@dataclass(frozen=True, slots=True, kw_only=True)
class FormatUpgrade:
    """A plan to upgrade a repository from format `before` to format `after`. All `hosts` must support the new format."""

    location: str
    before: int
    after: int
    hosts: tuple[WritingHost, ...]

    @property
    def is_needed(self) -> bool:
        """Whether the repository uses an older format."""
        return self.before < self.after


def plan_upgrade(repository: Repository, access: Access) -> FormatUpgrade:
    """Plan the format upgrade of `repository`. Raises `Usage` if it needs an upgrade but is a replica.

    An error is also raised if the repository's catalogue is corrupt, because a trust document (a numbered record of the
    trusted keys) may then be missing. The upgrade would write a new trust document with the same number, and so could
    hide the loss of one that revoked a key.
    """
    last_backups = {point.writer: point.time for point in read_catalogue(repository).require_intact().points}
    writers = (writer for writer in repository.trust.writers if writer.revoked is None)
    hosts = tuple(WritingHost(writer, last_backups.get(writer.key)) for writer in writers)
    plan = FormatUpgrade(location=repository.store.location, before=repository.format, after=NEWEST_FORMAT, hosts=hosts)
    if plan.is_needed and is_only_copy(state_of(access, repository), access):
        raise errors.Usage(
            "this repository is a copy and inherits its format from the original",
            where=repository.store.location,
            why="if the copy's format is upgraded separately, the copy could diverge from the original, and you "
            "could no longer copy backups to it",
            next_step="upgrade the original, then copy it again",
        )
    return plan


def upgrade_format(repository: Repository, root: SigningKey, access: Access) -> None:
    """Upgrade the repository to the newest format. Raises the same errors as `put_trust`.

    The upgrade writes a new trust document (the signed record of who has access). It reuses the previous document's
    timestamp, so that upgrading a repository and its replica separately leaves the two byte-identical. Separate
    upgrades cannot be ruled out, because not every host can recognise a replica as one.
    """
    put_trust(repository, root, now=repository.trust.time)
    remember_trust(access, repository)
