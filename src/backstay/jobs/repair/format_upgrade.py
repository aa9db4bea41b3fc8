"""Switches a repository to the newest format (docs/decisions/0098-formats-that-can-grow.md).

The switch is one new trust document. So it happens wholly or not at all, replaces no file, and works under object lock. Every
release reads the trust documents before anything else, so a release that does not support the format stops there.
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
    """A host that may write to the repository, and the time of its newest backup there."""

    writer: TrustedWriter
    last_backup: datetime | None


@dataclass(frozen=True, slots=True, kw_only=True)
class FormatUpgrade:
    """The plan of a switch from the format `before` to the format `after`, which the `hosts` must support."""

    location: str
    before: int
    after: int
    hosts: tuple[WritingHost, ...]

    @property
    def is_needed(self) -> bool:
        """Whether the repository has an older format."""
        return self.before < self.after


def plan_upgrade(repository: Repository, access: Access) -> FormatUpgrade:
    """The plan for `repository`. Raises `Usage` for a copy, and the damage of the catalogue.

    That damage may be a lost trust document. The new one would take its number, and hide that a revocation is gone.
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
    """Upgrade the repository to the newest format. Raises the errors of `put_trust`.

    The document repeats the time of the one before it, so it has the same bytes wherever it is made. Only the host that makes a
    copy knows it as one: if another host switches both the copy and its original, they must still be equal.
    """
    put_trust(repository, root, now=repository.trust.time)
    remember_trust(access, repository)
