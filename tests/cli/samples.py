"""Commands that exist only for the tests of the frame: an own one, one with etcd's exit statuses, and their table."""

import click

from backstay import errors
from backstay.cli.app import build_root
from backstay.cli.command_groups import etcd_command
from backstay.cli.command_table import CommandRow, Section
from backstay.cli.context import Call, own_command
from backstay.cli.options.shared import EtcdFormat, connection_options, etcd_output_option, switch_option
from backstay.resolve.connection_options import ConnectionSettings

SUMMARIES = {"snapshot": "Save, check and restore snapshots"}
TABLE = (
    CommandRow("look", Section.INSPECT, "Look at what was given", "tests.cli.samples"),
    CommandRow("snapshot status", Section.SNAPSHOTS, "Do as etcd does", "tests.cli.sample_etcd"),
)


def root() -> click.Group:
    """A command tree over the samples."""
    return build_root(TABLE, SUMMARIES)


def fail(how: str) -> None:
    """Go wrong in the way that `how` names."""
    match how:
        case "declared":
            raise errors.TrailerMismatch("wrong hash", where="a.db", why="expected 1\ngot 2")
        case "credentials":
            raise errors.CredentialsUnreadable("cannot read ca.crt")
        case "contradiction":
            raise click.UsageError("--a and --b contradict each other")
        case "interrupt":
            raise KeyboardInterrupt
        case "full":
            raise OSError(28, "No space left on device", "target.db")
        case "absent":
            raise FileNotFoundError(2, "No such file or directory", "absent.db")
        case "defect":
            raise RuntimeError("boom")
        case "pipe":
            raise BrokenPipeError(32, "Broken pipe")


@own_command(examples="backstay look here --yes", changes=True, asks=True)
@connection_options
@switch_option("--hex", help="Show bytes as hex.")
@click.option("--fail", "how", default="")
@click.argument("source")
def command(call: Call, *, source: str, how: str, hex: bool, connection: ConnectionSettings) -> int | None:
    """Look at SOURCE."""
    fail(how)
    call.reporting.note("looking", source=source)
    click.echo(
        f"{source} {call.output.value} hex={hex} yes={call.yes} dry_run={call.dry_run} quiet={call.reporting.quiet}"
    )
    click.echo(f"{connection.endpoints} {connection.user} {connection.command_timeout_seconds}")
    return 3 if how == "warnings" else None


@etcd_command(examples="backstay snapshot status FILE", failure=5, interrupted=5)
@connection_options
@etcd_output_option()
@switch_option("--skip-hash-check", help="Do not check.")
@click.option("--fail", "how", default="")
@click.argument("file")
def etcd_sample(
    *, file: str, how: str, skip_hash_check: bool, connection: ConnectionSettings, output: EtcdFormat
) -> None:
    """Do as etcd does with FILE."""
    fail(how)
    click.echo(f"{file} {output.value} {skip_hash_check} {connection.endpoints}")
