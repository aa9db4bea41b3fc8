"""`backstay run`: back up one cluster whenever a backup is due, or check once with --once."""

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
    help="Check once, make a backup if one is due, and exit. Use this option in a systemd timer or a CronJob.",
)
@click.option(
    "--test",
    "tests",
    is_flag=True,
    help="Save a backup to every repository now, verify it, restore the same data into a temporary directory, and exit.",
)
@click.option(
    "--now", "is_requested", is_flag=True, help="Make a backup in every repository now, even if none is due, and exit."
)
@click.option(
    "--cluster",
    default="",
    metavar="NAME",
    help="The name of the cluster in backstay.toml; needed if the file has several clusters.",
)
@click.option(
    "--signing-key",
    multiple=True,
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="A file with the keys that sign backups; needed if the state directory has no signing.key. "
    "The environment variable BACKSTAY_SIGNING_KEY can contain the path of the file, or the keys themselves.",
)
@click.option(
    "--scratch",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="The directory for the temporary snapshot of etcd.",
)
@click.option(
    "--metrics-file",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="Write metrics for node_exporter to FILE after every run, instead of into `metrics_dir` of backstay.toml.",
)
@click.option(
    "--push-to",
    default="",
    metavar="URL",
    help="The address of a Pushgateway, which gets the metrics; can also be set in BACKSTAY_PUSH_TO, or as `push_to` in "
    "backstay.toml.",
)
@click.option(
    "--etcd",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="The etcd program that tests restored backups; by default the etcd of this host.",
)
@click.option(
    "--scale",
    type=click.FloatRange(1),
    default=1.0,
    hidden=True,
    help="For demonstrations: divide all waiting times by this number.",
)
@click.option("--unit-failed", is_flag=True, hidden=True, help="For systemd: only send the alert about a failed unit.")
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
    """Back up a cluster of backstay.toml whenever a backup is due. The command keeps running and checks every minute; with
    --once it checks once and ends, for a timer.

    Without --identity, it saves one snapshot to every repository where a backup is due, verifies backups, and marks old
    ones for deletion. With `maintain = true` in backstay.toml, it also drills a new backup each day, and deletes what
    was marked a day ago. If backstay.toml sets `archive`, it stores every change within seconds, unless --once is given. With
    --identity it makes no backups: it tests existing ones, merges their files to save space, and deletes expired ones.

    If a namespace or a CustomResourceDefinition was deleted, an extra backup saves its last state for seven days.
    Every five minutes, it also looks at etcd itself, and sends an alert if a disk fills, for example.

    The exit status is 3 when only some repositories got their backup, 8 when none did, 12 when etcd could not be read, and
    75 while this host is still busy with an earlier run.

    For one backup without backstay.toml, use `backstay backup`. `backstay deploy` starts this command for you.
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
            "the address of the Pushgateway on the command line contains a user name or password",
            where="--push-to",
            why="by default, every user of this host can read the command lines of running programs",
            next_step="remove --push-to, and set the address in the environment variable BACKSTAY_PUSH_TO",
        )
    return address or environment.get("BACKSTAY_PUSH_TO", "")
