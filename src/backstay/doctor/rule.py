"""The types of a subject. A check turns facts into findings; a rule names a cause, its link in the chain, and the advice.

Advice has one of four forms, none of which can do harm if the diagnosis is wrong:

    Command     starts a service, is a distribution's documented step, or is a command of backstay with a plan and a way back
    Repair      changes that `doctor --fix` shows, carries out, proves and can undo
    Decision    what a person must decide or do, with a command that only reads
    Unknown     the fact that decides could not be found out
"""

from collections.abc import Callable, Iterable
from dataclasses import KW_ONLY, dataclass
from typing import NamedTuple, TypedDict, Unpack

from backstay.doctor.chain import Link, Role
from backstay.doctor.facts import Facts
from backstay.doctor.repairs.steps import Repair
from backstay.errors.findings import Finding, FindingKind
from backstay.errors.suggest import NO_COMMAND, Command
from backstay.errors.unknown import Unknown

type Examine = Callable[[Facts], Iterable[Finding]]


class Check(NamedTuple):
    """`name` is the value for --only and --skip. A check reports everything that it finds, and never raises."""

    name: str
    subject: str
    examine: Examine


class Decision(NamedTuple):
    """What a person must do, and a command that shows what they need for it. `unknown` is a fact on which it depends."""

    task: str
    inspect_command: Command = NO_COMMAND
    unknown: Unknown | None = None


type Advice = Command | Repair | Decision | Unknown
type Adviser = Callable[[Facts, Finding], Advice]


@dataclass(frozen=True, slots=True)
class Rule:
    """A cause in one `link`, proven by one finding of `proven_by` together with all of `needs`, `when` the facts fit.

    It also `explains` further findings. Without a `summary`, the first sentence of the finding's meaning is the summary.
    """

    link: Link
    cause: str
    proven_by: tuple[FindingKind, ...]
    advise: Adviser
    _: KW_ONLY
    role: Role | Callable[[Facts, Finding], Role] = Role.CAUSE
    summary: Callable[[Facts], str] | None = None
    needs: tuple[FindingKind, ...] = ()
    when: Callable[[Facts], bool] | None = None
    explains: tuple[FindingKind, ...] = ()


class _Details(TypedDict, total=False):
    """The optional fields of `Rule`."""

    role: Role | Callable[[Facts, Finding], Role]
    summary: Callable[[Facts], str]
    needs: tuple[FindingKind, ...]
    when: Callable[[Facts], bool]
    explains: tuple[FindingKind, ...]


def check(name: str, subject: str) -> Callable[[Examine], Check]:
    """Make a function a check."""
    return lambda examine: Check(name, subject, examine)


def rule(link: Link, cause: str, *proven_by: FindingKind, **details: Unpack[_Details]) -> Callable[[Adviser], Rule]:
    """Make a function the advice of a rule. It gets the facts, and the finding that proves the cause."""
    return lambda advise: Rule(link, cause, proven_by, advise, **details)


def manual(
    link: Link,
    cause: str,
    *proven_by: FindingKind,
    inspect_command: Callable[[Facts], Command],
    **details: Unpack[_Details],
) -> Rule:
    """A rule whose advice is the remedy of its finding, which a person carries out."""
    return Rule(link, cause, proven_by, lambda facts, proof: Decision(proof.remedy, inspect_command(facts)), **details)
