"""What the commands for all copies of a backup say in the same way."""

from __future__ import annotations

from collections.abc import Callable, Collection

from backstay.backups.all_copies.backups import Backup, BackupCopy
from backstay.cli.context import Call
from backstay.cli.options.shared import Format
from backstay.cli.output.backups import point_plain
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.times import time_plain
from backstay.errors import ExitStatus
from backstay.resolve.all_copies import AllCopies


def copy_plain(copy: BackupCopy) -> dict[str, Plain]:
    """A backup in one place, for JSON and YAML. A plain file has only some of the fields."""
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
    """The id of `backup` in each of these places, for JSON and YAML."""
    return [{"name": copy.place, "id": copy.id} for copy in backup.copies if copy.place in places]


def warn_of_failures(copies: AllCopies, reporting: Reporting, effect: str, *, again: str = "") -> ExitStatus:
    """Warn of each place that has failed, with the `effect` of that. The command `again` makes up for it."""
    for name, problem in copies.failures.items():
        step = f"; when that is mended, run `{again}`" if again else ""
        reporting.warn(f"{name} {effect}: {problem}{step}", code=problem.kind.code)
    return ExitStatus.WARNINGS if copies.failures else ExitStatus.OK


def show_of_first(call: Call, copies: AllCopies, data: object, table: Callable[[], str]) -> None:
    """Print a list. Scripts rely on the first place alone: `data` is about that one, and only its failure is an error."""
    failure = copies.failures.get(copies.names[0])
    if failure is None or call.output is Format.TABLE:
        call.show(data, table)
    for name, problem in copies.failures.items():
        if problem is not failure:
            call.reporting.warn(f"{name} is not listed: {problem}", code=problem.kind.code)
    if failure is not None:
        raise failure
