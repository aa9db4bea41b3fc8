"""Output helpers shared by the commands that operate on all repositories."""

import textwrap
from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple

from backstay.backups.all_copies.backups import Backup, BackupCopy
from backstay.cli.context import Call
from backstay.cli.options.repository import RepositoryCall
from backstay.cli.options.shared import Format
from backstay.cli.output.backups import point_plain
from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.times import time_plain
from backstay.errors import ExitStatus
lazy from backstay.cli.output.json_yaml import Plain
lazy from backstay.jobs.backup.all_copies import AllCopies


def copy_plain(copy: BackupCopy) -> dict[str, Plain]:
    """Convert a backup in one destination to plain data for JSON and YAML output. Plain snapshot files have only a
    subset of the fields.
    """
    if copy.manifest is not None:
        return point_plain(copy.manifest, copy.facts, copy.verified, copy.tags)
    return {
        "id": copy.id,
        "time": time_plain(copy.time),
        "cluster": copy.cluster,
        "stored_bytes": copy.size,
        "revision": copy.revision,
        "tags": [*copy.tags],
    }


def copies_plain(backup: Backup, places: Collection[str]) -> list[Plain]:
    """Return the ID of `backup` in each of the given destinations, for JSON and YAML output."""
    return [{"name": copy.place, "id": copy.id} for copy in backup.copies if copy.place in places]


def warn_of_failures(copies: AllCopies, reporting: Reporting, effect: str, *, again: str = "") -> ExitStatus:
    """Print a warning for each destination that failed, and return the exit status. `effect` describes the consequence,
    and `again` is the command to retry with.
    """
    for name, problem in copies.failures.items():
        step = f"; after fixing this, run `{again}`" if again else ""
        reporting.warn(f"{name} {effect}: {problem}{step}", code=problem.kind.code)
    return ExitStatus.WARNINGS if copies.failures else ExitStatus.OK


class KeyCommandResult(NamedTuple):
    """The result of a key management command in one repository, as structured data and as text."""

    data: dict[str, Plain]
    text: str
    status: ExitStatus = ExitStatus.OK


def show_outcomes(call: RepositoryCall, copies: AllCopies, outcomes: Mapping[str, KeyCommandResult]) -> ExitStatus:
    """Print a command's result for each repository, and return the exit status.

    If the user did not specify a repository, the JSON output lists all results under `repositories` and repeats the
    first result at the top level.
    """
    first = next(iter(outcomes.values()))
    if call.location:
        call.show(first.data, lambda: first.text)
    else:
        each: list[Plain] = [{"name": name, **outcome.data} for name, outcome in outcomes.items()]
        texts = (_under_name(name, outcome.text) for name, outcome in outcomes.items())
        call.show({**first.data, "repositories": each}, lambda: "\n".join(texts))
    for name, problem in copies.failures.items():
        step = problem.next_step and f"; {problem.next_step}"
        call.reporting.warn(f"{name} was skipped: {problem}{step}. Then run this command again", code=problem.kind.code)
    return ExitStatus.WARNINGS if copies.failures else max(outcome.status for outcome in outcomes.values())


def _under_name(name: str, text: str) -> str:
    return f"{name}:\n{textwrap.indent(text, '  ')}" if "\n" in text else paragraph(f"{name}: {text}")


def show_of_first(call: Call, copies: AllCopies, data: object, table: Callable[[], str]) -> None:
    """Print a listing of several backup destinations. The machine-readable output (`data`) contains only the first
    destination, for compatibility with scripts.

    Raise an error if the first destination could not be read. If another destination could not be read, only print a
    warning.
    """
    failure = copies.failures.get(copies.names[0])
    if failure is None or call.output is Format.TABLE:
        call.show(data, table)
    for name, problem in copies.failures.items():
        if problem is not failure:
            call.reporting.warn(f"{name} is not listed: {problem}", code=problem.kind.code)
    if failure is not None:
        raise failure
