"""Represents backup storage that could not be read.

A recovery can proceed without that storage. However, its contents are unknown, so backstay cannot report that the
cluster is healthy or that no backup exists.
"""

from typing import NamedTuple

from backstay import errors
from backstay.recover.sources.candidate import Kind
from backstay.recover.sources.reader import Reader

ETCD_SERVES = "etcd is available, but its data was not compared with those backups"
NO_OTHER_SOURCE = "no other source has usable data"


class UnreadStorage(NamedTuple):
    """The name of an unreadable storage location and the fields of its error, in a form that can be sent to the
    administrator's machine.
    """

    name: str
    code: str
    what: str
    where: str
    why: str
    next_step: str

    def error(self, consequence: str) -> errors.BackstayError:
        """Return the storage error with `consequence` appended to its explanation."""
        why = "\n".join(filter(None, (self.why, consequence)))
        kind = errors.error_class(self.code)
        return kind(f"{self.name} could not be read: {self.what}", where=self.where, why=why, next_step=self.next_step)


def first_unread_storage(reader: Reader) -> UnreadStorage | None:
    """Return the first location whose backups could not be listed, or None. `SourceNotFound` is ignored because such a
    location contains no backups.
    """
    for location in (one for one in reader.candidates if one.kind is Kind.LOCATION and not one.id):
        problem = reader.attempt(location)
        if isinstance(problem, errors.BackstayError) and not isinstance(problem, errors.SourceNotFound):
            return UnreadStorage(
                name=location.name,
                code=problem.kind.code,
                what=problem.what,
                where=problem.where,
                why=problem.why,
                next_step=problem.next_step,
            )
    return None
