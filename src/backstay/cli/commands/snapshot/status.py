"""The `backstay snapshot status` command, which prints a snapshot's statistics in the same format as etcd's tools."""

from dataclasses import replace
from pathlib import Path

import click

from backstay import errors
from backstay.cli.command_groups import etcd_command
from backstay.cli.options.packed_snapshots import downloading, unpacking_options
from backstay.cli.options.shared import EtcdFormat, etcd_output_option, reporting_options
from backstay.cli.output.reporter import Reporting
from backstay.errors.suggest import OWN, suggest
from backstay.snapshot.inspect import inspect
from backstay.snapshot.opened import Unpacking, open_store, refuse_living
from backstay.snapshot.opened.file_type import last_resort, other_copy
from backstay.snapshot.status import DIALECTS, NEWEST, Dialect, Status, damage_of, doubts_about, status_of
lazy from backstay.cli.output import etcd_tables
lazy from backstay.cli.output.json_yaml import etcd_json, yaml_text
lazy from backstay.cli.output.terminal import terminal_text
lazy from backstay.snapshot.opened.downloads import shown

_SHOWN = 10
HEADER = ("HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION")


@etcd_command(
    failure=1,
    examples="\n    backstay snapshot status backup.db\n    backstay snapshot status backup.db -w table\n    # match "
    "the output of etcdutl 3.5, which counts keys differently\n    backstay snapshot status backup.db -w json --as "
    "3.5\n    ",
)
@etcd_output_option()
@reporting_options
@click.option(
    "--as",
    "release",
    type=click.Choice(list(DIALECTS)),
    default=NEWEST.release,
    help=f"Print the same output as etcdutl or etcdctl from the specified etcd version. Default: {NEWEST.release}.",
)
@unpacking_options
@click.argument("file", type=click.Path(readable=False), metavar="FILE")
@downloading("file", chooses=True)
def status(*, file: Path, release: str, unpacking: Unpacking, output: EtcdFormat, reporting: Reporting) -> None:
    """Print the hash, revision, key count, size and version of the snapshot FILE.

    The command also checks the file's pages, records and revisions, as well as its SHA-256 checksum if present. If the file is
    corrupt, the command reports an error instead of the statistics; use `backstay snapshot verify` to list all problems.

    To check the status of scheduled backups, use `backstay status`.
    """
    # Suppress JSON progress events, because etcdutl does not write to stderr with `-w json` and scripts may read both
    # streams.
    progress = replace(reporting, json_phases=False).watch()
    try:
        with open_store(file, refuse_in_use=False, unpacking=replace(unpacking, progress=progress)) as store:
            inspection = inspect(store, progress=progress)
    finally:
        progress.finish()
    damage = damage_of(inspection)
    if damage:
        refuse_living(file)
        lines = [str(finding) for finding in damage[:_SHOWN]]
        if len(damage) > _SHOWN:
            lines.append(f"... and {len(damage) - _SHOWN} more")
        raise errors.SnapshotInvalid(
            f"snapshot file integrity check failed. {len(damage)} errors found.",
            where=shown(file),
            why="\n".join(lines),
            next_step=f"run `{suggest(OWN, 'backstay snapshot verify {}', file)}` for all findings, and {other_copy(file.name)}; "
            + last_resort(file),
        )
    dialect = DIALECTS[release]
    click.echo(terminal_text(rendered(status_of(inspection, dialect), dialect, output)))
    if inspection.contents.sealed_with and output not in (EtcdFormat.JSON, EtcdFormat.YAML):
        reporting.note(
            f"the values are encrypted with the following keys: {', '.join(inspection.contents.sealed_with)}. Do not "
            "delete these keys from the key file or KMS, because they are required for decryption"
        )
    for doubt in doubts_about(inspection):
        reporting.warn(f"{doubt.code}: {doubt.subject}: {doubt.evidence}", code=doubt.code)


def rendered(status: Status, dialect: Dialect, output: EtcdFormat) -> str:
    """Format a snapshot's status in one of etcd's output formats."""
    if output is EtcdFormat.JSON:
        return etcd_json(status.as_json())
    if output is EtcdFormat.YAML:
        return yaml_text(status.as_json())
    if output is EtcdFormat.FIELDS:
        return etcd_tables.fields(status.as_fields())
    row = status.as_row()
    if output is EtcdFormat.TABLE:
        return etcd_tables.table(HEADER[: len(row)], [row], etcd_tables.style_of(dialect.release))
    return etcd_tables.simple(row)
