"""The types used to define `doctor`'s checks and rules. A check turns facts into findings, and a rule defines a cause,
its layer in the dependency chain and the advice.

Advice takes one of four forms, none of which should cause harm if the diagnosis is wrong:

* `Command`: a command to run, such as one that starts a service, or a backstay command that shows a plan and can be
  rolled back
* `Repair`: changes that `doctor --fix` previews, applies, verifies and can usually undo
* `Decision`: something the operator must decide or do, usually with a read-only command
* `Unknown`: a deciding fact that could not be determined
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
    """A `doctor` check. `name` is the value accepted by `--only` and `--skip`. A check reports everything it finds and
    never raises an exception.
    """

    name: str
    subject: str
    examine: Examine


class Decision(NamedTuple):
    """A task that the operator must carry out manually, and a command that displays the relevant information. If
    `doctor` could not determine a fact that the task depends on, `unknown` describes that fact.
    """

    task: str
    inspect_command: Command = NO_COMMAND
    unknown: Unknown | None = None


type Advice = Command | Repair | Decision | Unknown
type Adviser = Callable[[Facts, Finding], Advice]


@dataclass(frozen=True, slots=True)
class Rule:
    """A rule that identifies the cause of a failure. `link` is the layer in which the failure occurs, on the request
    path from kubectl down to the host.

    The rule applies if the checks reported at least one finding in `proven_by` and all findings in `needs`, and the
    `when` condition holds.

    `explains` lists other findings that have the same cause. `summary` defaults to the first sentence of the finding's
    description.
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
    """Return a decorator that turns a function into a `Check`."""
    return lambda examine: Check(name, subject, examine)


def rule(link: Link, cause: str, *proven_by: FindingKind, **details: Unpack[_Details]) -> Callable[[Adviser], Rule]:
    """Return a decorator that turns an advice function into a `Rule`. The function receives the facts and the finding
    that confirms the cause.
    """
    return lambda advise: Rule(link, cause, proven_by, advise, **details)


def manual(
    link: Link,
    cause: str,
    *proven_by: FindingKind,
    inspect_command: Callable[[Facts], Command],
    **details: Unpack[_Details],
) -> Rule:
    """Create a rule whose advice is for the operator to apply the finding's remedy manually."""
    return Rule(link, cause, proven_by, lambda facts, proof: Decision(proof.remedy, inspect_command(facts)), **details)
