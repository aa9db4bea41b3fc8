"""The parts of an error, and the catalogue of all declared errors."""

from __future__ import annotations

from enum import Enum, IntEnum

from backstay.runtime.quick_dataclass import dataclass


class ExitStatus(IntEnum):
    """Exit statuses of backstay's own commands; stable API."""

    OK = 0
    ERROR = 1
    USAGE = 2
    WARNINGS = 3
    VERIFICATION_FAILED = 4
    NOT_RESTORABLE = 5
    TAMPERED = 6
    KEY_OR_PERMISSION = 7
    STORAGE = 8
    REFUSED = 9
    NO_REPOSITORY = 10
    LEASE_HELD = 11
    SOURCE_UNREACHABLE = 12
    TRANSIENT = 75
    INTERRUPTED = 130


class Side(Enum):
    """Who has to act."""

    YOU = "you"
    CLUSTER = "the cluster"
    STORAGE = "the storage"
    BACKSTAY = "backstay"


@dataclass(frozen=True, slots=True)
class ErrorKind:
    """One declared error. `meaning` and `next_step` are what `backstay explain` prints."""

    code: str
    exit_status: ExitStatus
    side: Side
    meaning: str
    next_step: str
    retryable: bool = False

    @property
    def class_name(self) -> str:
        """The name of the class of these errors: `BlobExists` for the code `blob-exists`."""
        return self.code.title().replace("-", "")

    def error(
        self, what: str, *, where: str = "", why: str = "", next_step: str = "", details: str = ""
    ) -> BackstayError:
        """An error of this kind. If `next_step` is given, it replaces the general next step from the catalogue."""
        return BackstayError(self, what, where=where, why=why, next_step=next_step or self.next_step, details=details)


class BackstayError(Exception):
    """An error that was raised: `what` went wrong, `where`, `why`, and the next step. `kind` has the code and the exit status.

    `details` are shown with --debug, and are always part of the JSON output. However it was made, an error is also an instance
    of its kind's class, so `except errors.BlobExists` catches exactly the errors whose kind is `BLOB_EXISTS`.
    """

    def __init__(
        self, kind: ErrorKind, what: str, *, where: str = "", why: str = "", next_step: str = "", details: str = ""
    ) -> None:
        super().__init__(what)
        self.__class__ = class_of(kind, type(self))
        self.kind = kind
        self.what = what
        self.where = where
        self.why = why
        self.next_step = next_step or kind.next_step
        self.details = details

    def __str__(self) -> str:
        text = self.what
        if self.where:
            text += f" ({self.where})"
        if self.why:
            text += f": {self.why}"
        return text


_catalogue: dict[str, ErrorKind] = {}
_classes: dict[tuple[str, type[BackstayError]], type[BackstayError]] = {}


def class_of(kind: ErrorKind, base: type[BackstayError] = BackstayError) -> type[BackstayError]:
    """The class of this kind's errors; for a `base` such as `FormatError`, a class that derives from both.

    Classes are made on first use, because making all of them would slow the start of every command.
    """
    if (known := _classes.get((kind.code, base))) is not None:
        return known
    if base is BackstayError:
        made = type(kind.class_name, (base,), {"__module__": "backstay.errors", "__doc__": kind.meaning})
    elif issubclass(base, class_of(kind)):
        made = base
    else:
        made = type(base.__name__, (base, class_of(kind)), {"__module__": base.__module__, "__doc__": base.__doc__})
    return _classes.setdefault((kind.code, base), made)  # of two threads, both get the first one's class


def declare(
    code: str,
    exit_status: ExitStatus,
    side: Side,
    meaning: str,
    next_step: str,
    *,
    retryable: bool = False,
) -> ErrorKind:
    """Add one error to the catalogue. Raises `ValueError` if another error has the same code."""
    kind = ErrorKind(code, exit_status, side, meaning, next_step, retryable)
    if code in _catalogue:
        raise ValueError(f"error code {code!r} is declared twice")
    _catalogue[code] = kind
    return kind


def catalogue() -> dict[str, ErrorKind]:
    """Every declared error by its code, in the order of declaration."""
    return dict(_catalogue)
