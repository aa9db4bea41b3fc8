"""The base class and metadata types for errors, and the catalogue of all declared errors."""

from dataclasses import dataclass
from enum import Enum, IntEnum
from typing import Any, ClassVar

from backstay.errors.suggest import advice


class ExitStatus(IntEnum):
    """The exit statuses of backstay's own commands. These values are a stable API."""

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
    """The party that must act to resolve an error."""

    YOU = "you"
    CLUSTER = "the cluster"
    STORAGE = "the storage"
    BACKSTAY = "backstay"


@dataclass(frozen=True, slots=True)
class ErrorKind:
    """The declaration of a kind of error.

    `backstay explain` prints `meaning` and `next_step`. `next_step` is a template that is expanded by `advice`.
    """

    code: str
    exit_status: ExitStatus
    side: Side
    meaning: str
    next_step: str
    retryable: bool = False


class BackstayError(Exception):
    """The base class for backstay errors, which record what went wrong, where, why, and what to do next.

    Each subclass sets or inherits `kind`, which defines the error code and exit status. `details` is shown with
    `--debug` and in JSON output.
    """

    kind: ClassVar[ErrorKind]

    def __init_subclass__(cls) -> None:
        """Register a subclass that defines its own `kind` in the catalogue. Raises `ValueError` if the error code is
        already in use.
        """
        if "kind" not in vars(cls):
            return
        if cls.kind.code in _classes:
            raise ValueError(f"error code {cls.kind.code!r} is declared twice")
        _classes[cls.kind.code] = cls

    def __init__(
        self, what: str = "", *, where: str = "", why: str = "", next_step: str = "", details: str = ""
    ) -> None:
        """Create the error. If `next_step` is given, it overrides the default from the catalogue."""
        super().__init__(what)
        self.what = what
        self.where = where
        self.why = why
        self.next_step = next_step or advice(self.kind.next_step)
        self.details = details

    def restated(
        self, what: str, *, where: str = "", why: str = "", next_step: str = "", details: str = ""
    ) -> BackstayError:
        """Return an error with the same code and a new message."""
        return error_class(self.kind.code)(what, where=where, why=why, next_step=next_step, details=details)

    def __str__(self) -> str:
        text = self.what
        if self.where:
            text += f" ({self.where})"
        if self.why:
            text += f": {self.why}"
        return text

    def __reduce__(self) -> tuple[Any, ...]:
        """Support copying and pickling without calling `__init__`, whose signature differs between subclasses."""
        return _blank, (type(self),), {"args": self.args, **vars(self)}


def _blank(declared: type[BackstayError]) -> BackstayError:
    return declared.__new__(declared)


_classes: dict[str, type[BackstayError]] = {}


def catalogue() -> dict[str, ErrorKind]:
    """Return all declared errors keyed by code, in declaration order."""
    return {code: declared.kind for code, declared in _classes.items()}


def error_class(code: str) -> type[BackstayError]:
    """Return the class that declares `code`. Raises `KeyError` for an unknown code."""
    return _classes[code]
