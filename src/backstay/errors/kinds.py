"""The parts of an error, and the catalogue of all declared errors."""

from dataclasses import dataclass
from enum import Enum, IntEnum
from typing import Any, ClassVar, Self, cast

from backstay.errors.suggest import advice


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
    """One declared error. `backstay explain` prints `meaning` and `next_step`, which is a template for `advice`."""

    code: str
    exit_status: ExitStatus
    side: Side
    meaning: str
    next_step: str
    retryable: bool = False

    def error(
        self, what: str, *, where: str = "", why: str = "", next_step: str = "", details: str = ""
    ) -> BackstayError:
        """An error of this kind. If `next_step` is given, it replaces the general next step from the catalogue."""
        return _classes[self.code](what, where=where, why=why, next_step=next_step, details=details)


class BackstayError(Exception):
    """An error that was raised: `what` went wrong, `where`, `why`, and the next step.

    Each declared error is a subclass that sets `kind`, which has the code and the exit status. `details` are shown with --debug,
    and are always part of the JSON output.

    `BackstayError(kind, what)` returns an instance of the kind's class, as `OSError(errno, text)` does.
    """

    kind: ClassVar[ErrorKind]

    def __init_subclass__(cls) -> None:
        """Add a class with a kind of its own to the catalogue. Raises `ValueError` if another error has the same code."""
        if "kind" not in vars(cls):
            return
        if cls.kind.code in _classes:
            raise ValueError(f"error code {cls.kind.code!r} is declared twice")
        _classes[cls.kind.code] = cls

    def __new__(cls, *arguments: Any, **keywords: Any) -> Self:
        if cls is not BackstayError:
            return super().__new__(cls, *arguments)
        if not arguments or not isinstance(arguments[0], ErrorKind):
            raise TypeError("use the class of a declared error, such as `errors.Usage`")
        return cast(Self, super().__new__(_classes[arguments[0].code]))

    def __init__(
        self,
        kind_or_what: ErrorKind | str = "",
        /,
        what: str = "",
        *,
        where: str = "",
        why: str = "",
        next_step: str = "",
        details: str = "",
    ) -> None:
        if isinstance(kind_or_what, str):
            what = what or kind_or_what
        super().__init__(what)
        self.what = what
        self.where = where
        self.why = why
        self.next_step = next_step or advice(self.kind.next_step)
        self.details = details

    def __str__(self) -> str:
        text = self.what
        if self.where:
            text += f" ({self.where})"
        if self.why:
            text += f": {self.why}"
        return text

    def __reduce__(self) -> tuple[Any, ...]:
        """Copy and pickle without calling `__init__`, whose parameters differ between the subclasses."""
        return BackstayError.__new__, (type(self), *self.args), vars(self)


_classes: dict[str, type[BackstayError]] = {}


def catalogue() -> dict[str, ErrorKind]:
    """Every declared error by its code, in the order of declaration."""
    return {code: error_class.kind for code, error_class in _classes.items()}
