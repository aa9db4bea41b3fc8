"""The `backstay run` command, which backs up a cluster whenever a backup is due. With --once, it checks once and exits."""

from collections.abc import Mapping
from functools import partial
from pathlib import Path

import click

from backstay import errors
from backstay.cli import invocation
from backstay.cli.commands.run.reports import show_plan, show_result
from backstay.cli.context import Call, own_command
from backstay.cli.options.repository import repository_options
from backstay.cli.options.shared import ask_password, connection_options
from backstay.daemon.options import RunOptions
from backstay.daemon.single_run import load_run, run_once
from backstay.errors import ExitStatus
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.repositories import Access
from backstay.runtime.malloc import keep_small_blocks
lazy from backstay.daemon.service import serve


@own_command(
    examples="""
    backstay run --cluster payments-fra
    backstay run --once --cluster payments-fra
    backstay run --now --cluster payments-fra
    backstay run --once --cluster payments-fra --metrics-file /var/lib/node_exporter/backstay.prom
    backstay run --once --cluster payments-fra --identity operator.key
    backstay run --once --cluster payments-fra --dry-run -o json
    # after an installation: save, verify and restore a backup now
    backstay run --test --cluster payments-fra
    """,
    changes=True,
)
@connection_options
@repository_options
@click.option(
    "--once",
    is_flag=True,
    help="Check once, take a backup if one is due, and exit. Use this option in a systemd timer or a CronJob.",
)
@click.option(
    "--test",
    "tests",
    is_flag=True,
    help="Take a backup to every repository now, verify it, run a restore test in a temporary directory, and exit.",
)
@click.option(
    "--now", "is_requested", is_flag=True, help="Back up to every repository now, even if no backup is due, and exit."
)
@click.option(
    "--cluster",
    default="",
    metavar="NAME",
    help="The name of the cluster in backstay.toml; required if the file defines several clusters.",
)
@click.option(
    "--signing-key",
    multiple=True,
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="A file containing the keys that sign backups. Required if signing.key is not in backstay's state "
    "directory. Alternatively, set BACKSTAY_SIGNING_KEY to the file's path or contents.",
)
@click.option(
    "--scratch",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="The directory for the temporary etcd snapshot.",
)
@click.option(
    "--metrics-file",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="Write node_exporter metrics to FILE after every run; overrides `metrics_dir` in backstay.toml.",
)
@click.option(
    "--push-to",
    default="",
    metavar="URL",
    help="The URL of a Pushgateway to send metrics to; can also be set with BACKSTAY_PUSH_TO or `push_to` in backstay.toml.",
)
@click.option(
    "--etcd",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="The etcd binary to use for restore tests. Default: this host's etcd.",
)
@click.option(
    "--scale",
    type=click.FloatRange(1),
    default=1.0,
    hidden=True,
    help="Divide all wait times by this factor, for demonstrations.",
)
@click.option(
    "--unit-failed",
    is_flag=True,
    hidden=True,
    help="Send an alert that a systemd unit has failed, without taking a backup. Intended to be run by systemd.",
)
def command(
    call: Call,
    *,
    once: bool,
    tests: bool,
    is_requested: bool,
    cluster: str,
    signing_key: tuple[Path, ...],
    scratch: Path | None,
    metrics_file: Path | None,
    push_to: str,
    etcd: Path | None,
    scale: float,
    unit_failed: bool,
    connection: ConnectionSettings,
    access: Access,
) -> int:
    """Take scheduled backups of a cluster defined in backstay.toml. The command runs continuously and checks every minute whether a
    backup is due. With --once, it checks once and exits, for use in a timer.

    By default, the command saves a snapshot to every repository in which a backup is due, verifies backups, and marks
    expired ones for deletion. With `maintain = true` in backstay.toml, it also runs a daily restore test on a new
    backup and deletes backups that were marked a day ago. If backstay.toml sets `archive`, it archives every change
    within seconds, unless --once is given.

    With --identity, the command performs maintenance instead of taking backups: it tests existing backups, merges their
    data files to save space, and deletes expired ones.

    When a namespace or a CustomResourceDefinition is deleted, an extra backup preserves its last state for seven days. The command
    also checks the health of etcd every five minutes and sends an alert if, for example, a disk is filling up.

    The exit status is 3 if the backup was stored in only some of the repositories, 8 if it was not stored in any, 12 if etcd could
    not be read, and 75 if a previous run is still in progress on this host.

    For a one-off backup without backstay.toml, use `backstay backup`. `backstay deploy` runs this command for you.
    """
    options = RunOptions(
        cluster=cluster,
        connection=connection,
        access=access,
        signing_keys=signing_key,
        scratch=scratch,
        metrics_file=metrics_file,
        push_to=_gateway(push_to, access.environment),
        etcd=etcd,
        scale=scale,
        is_test=tests,
        is_requested=is_requested,
        is_dry_run=call.dry_run,
        ask_password=ask_password,
        keep_log=invocation.current().log.keep,
    )
    if unit_failed:
        return load_run(options, call.reporting).report_failed_unit()
    keep_small_blocks()
    if call.dry_run:
        show_plan(call, load_run(options, call.reporting).plan())
    elif once or tests or is_requested:
        return run_once(load_run(options, call.reporting), partial(show_result, call))
    else:
        serve(options, partial(show_result, call), call.reporting, call.clock)
    return ExitStatus.OK


def _gateway(address: str, environment: Mapping[str, str]) -> str:
    if "@" in address:
        raise errors.Usage(
            "the Pushgateway URL on the command line contains a user name or password",
            where="--push-to",
            why="by default, every user on this host can see the command lines of running processes",
            next_step="remove --push-to and set the URL in the BACKSTAY_PUSH_TO environment variable",
        )
    return address or environment.get("BACKSTAY_PUSH_TO", "")
