"""The `backstay snapshot verify` command, which verifies a snapshot to a given level and reports all checks and findings."""

from dataclasses import replace
from pathlib import Path

import click

from backstay.cli.context import Call, own_command
from backstay.cli.options.packed_snapshots import downloading, unpacking_options
from backstay.cli.options.shared import Format
from backstay.cli.output.findings import exit_status, findings_plain, findings_table
from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.tables import columns, pairs, printable
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding, Severity, worst
from backstay.errors.suggest import OWN, suggest
from backstay.resolve.folders import needs_choice
from backstay.snapshot.opened import Unpacking, open_store, refuse_living
from backstay.snapshot.opened.downloads import shown, typed
from backstay.snapshot.opened.file_type import last_resort
from backstay.snapshot.verification_level import Level
from backstay.snapshot.verify import Check, Verification, verify
from backstay.text.plural import counted
from backstay.text.values import compaction_text, size_text
lazy from backstay.cli.output.folder import show_verified
lazy from backstay.cli.output.json_yaml import Plain
lazy from backstay.findings.etcd_files import FILE_TRUNCATED

LEVELS = {str(level): level for level in Level if level is not Level.NONE}


@own_command(
    examples="\n    backstay snapshot verify backup.db\n    backstay snapshot verify /backup/etcd    # every file in "
    "the directory\n    backstay snapshot verify backup.db --level rebuilt\n    backstay snapshot verify backup.db -o "
    "json | jq -r .reached\n    # also check whether this etcd version can lose writes\n    backstay snapshot verify "
    "copied.db --etcd-version 3.5.1\n    "
)
@click.option(
    "--level",
    type=click.Choice(list(LEVELS)),
    default=str(Level.COHERENT),
    help=f"The verification level, from the list above. Default: {Level.COHERENT}.",
)
@click.option("--etcd-version", default="", metavar="VERSION", help="The etcd version that wrote FILE, if known.")
@unpacking_options
@click.argument("file", type=click.Path(readable=False), metavar="FILE|DIR")
@click.argument("more", type=click.Path(readable=False), metavar="[FILE|DIR]...", nargs=-1)
@downloading("file")
def command(
    call: Call, *, file: Path, more: tuple[str, ...], level: str, etcd_version: str, unpacking: Unpacking
) -> int:
    """Verify FILE (a snapshot, database file or data directory) and print the verification level that it reaches.

    \b
    listed     the file exists and is readable
    intact     the file is complete, and all its pages and keys are valid
    authentic  the trailing SHA-256 checksum is correct
    coherent   it is an etcd database with valid records and no missing revisions
    rebuilt    a new file built from its records has the same content

    On a terminal, a valid file produces a single line of output; with -v or when the output is piped, every check is listed. If
    you specify multiple files or a directory of files, the command prints one row per file and flags files from a different
    cluster.

    The exit status is 0 if there are no problems, 3 if there are warnings and 4 if verification fails.

    To verify a repository, use `backstay verify`; to test the file with a real etcd, use `backstay drill`.
    """
    if more or needs_choice(file):
        return show_verified(call, [file, *map(Path, more)], unpacking, LEVELS[level], etcd_version)
    return verify_file(call, file, unpacking, LEVELS[level], etcd_version)


def verify_file(call: Call, file: Path, unpacking: Unpacking, level: Level, etcd_version: str = "") -> int:
    """Verify a snapshot file or data directory, print the report and return the exit status."""
    with (
        call.progress() as progress,
        open_store(file, refuse_in_use=False, unpacking=replace(unpacking, progress=progress)) as store,
    ):
        verification = verify(store, level, etcd_version=etcd_version, progress=progress)
    if worst(verification.findings) is Severity.ERROR:
        refuse_living(file)
    is_brief = not call.reporting.shows_rows and exit_status(verification.findings) is ExitStatus.OK
    is_brief = is_brief and verification.reached >= verification.wanted
    text = one_line if is_brief else as_text
    if _truncations(verification) and not call.reporting.verbose:
        text = _truncated_text
    call.show(as_data(file, verification), lambda: text(file, verification))
    if call.output is Format.TABLE and worst(verification.findings) is Severity.ERROR:
        call.reporting.note(f"Do not restore this file. Use another backup; {last_resort(typed(file))}")
    return exit_status(verification.findings)


def as_data(file: Path, verification: Verification) -> dict[str, Plain]:
    """Return the verification report as plain data for JSON and YAML output. The field names are stable."""
    inspection = verification.inspection
    kv = inspection.hash_kv
    return {
        "file": shown(file),
        "wanted": str(verification.wanted),
        "reached": str(verification.reached),
        "revision": inspection.current_revision,
        "compact_revision": inspection.compact_revision,
        "records": inspection.records.record_count,
        "keys": inspection.records.key_count,
        "file_size": inspection.file_size,
        "data_size": inspection.data_size,
        "hash": inspection.hash,
        "hash_kv": None if kv is None else kv.hash,
        "trailer": inspection.trailer.value,
        "checks": [
            {
                "level": str(check.level),
                "check": check.name,
                "looked_at": check.looked_at,
                "result": result_of(check),
                "findings": findings_plain(check.findings),
            }
            for check in verification.checks
        ],
    }


def as_text(file: Path, verification: Verification) -> str:
    """Format the full verification report as text."""
    inspection = verification.inspection
    head = pairs(
        [
            ("File", f"{shown(file)} ({size_text(inspection.file_size)})"),
            ("Level", f"{verification.reached}" + _short_of(verification)),
            ("Revision", f"{inspection.current_revision} ({compaction_text(inspection.compact_revision)})"),
            ("Keys", f"{inspection.records.key_count} in {inspection.records.record_count} records"),
        ]
    )
    rows = [(str(check.level), check.name, result_of(check), check.looked_at) for check in verification.checks]
    table = columns(("LEVEL", "CHECK", "RESULT", "DETAILS"), rows)
    parts = [head, table, findings_table(verification.findings), verdict(file, verification)]
    return "\n\n".join(part for part in parts if part)


def _truncations(verification: Verification) -> list[Finding]:
    return [
        finding
        for finding in verification.findings
        if finding.code == FILE_TRUNCATED.code and finding.severity is Severity.ERROR
    ]


def _truncated_text(file: Path, verification: Verification) -> str:
    """Format the report for a truncated file. Other findings are omitted because they may be a consequence of the truncation."""
    sentence = f"DAMAGED: {shown(file)} is truncated; do not restore it. Use -v to show all checks."
    return f"{findings_table(_truncations(verification))}\n\n{paragraph(printable(sentence))}"


def one_line(file: Path, verification: Verification) -> str:
    """Format a one-line report for a valid file. The verification level is included if it is not the default."""
    inspection = verification.inspection
    facts = f"{counted(inspection.records.key_count, 'key')}, revision {inspection.current_revision}"
    if verification.wanted is not Level.COHERENT:
        facts += f", verified to level `{verification.wanted}`"
    return printable(f"GOOD: {shown(file)} ({facts})")


def verdict(file: Path, verification: Verification) -> str:
    """Return a one-sentence summary of the verification result."""
    severity = worst(verification.findings)
    if severity is Severity.ERROR:
        return paragraph(f"DAMAGED: do not restore {shown(file)} until you have reviewed the errors above.")
    if severity is Severity.WARNING:
        return paragraph(f"USABLE, with warnings: review them before you restore {shown(file)}.")
    return paragraph(
        f"GOOD: all checks passed. To test a restore into a real etcd, run `{suggest(OWN, 'backstay drill {}', typed(file))}`."
    )


def result_of(check: Check) -> str:
    """Return the result of a check: `passed`, `note`, `warning`, `error` or `impossible`."""
    severity = worst(check.findings)
    if severity is not None:
        return str(severity)
    return "passed" if check.is_possible else "impossible"


def _short_of(verification: Verification) -> str:
    return "" if verification.reached >= verification.wanted else f", not {verification.wanted}"
