"""`backstay status`: compare the state of each cluster with what backstay.toml promises."""

from pathlib import Path

import click

from backstay.backups.agent.status import worst_status
from backstay.backups.agent.status_summary import worst_first
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import chosen_files
from backstay.cli.output.status import status_text
from backstay.cli.output.status_fields import as_plain
lazy from backstay.backups.agent.metrics import exposition, status_samples
lazy from backstay.backups.agent.metrics_export import write_textfile
lazy from backstay.cli.commands.console.site import write_status
lazy from backstay.cli.commands.status_hosts import show_hosts
lazy from backstay.cli.options.hosts import hosts_option
lazy from backstay.cli.output.repository_status import repository_statuses
lazy from backstay.durable import LocalDisk
lazy from backstay.jobs.status.configured import configured_statuses


@repository_command(
    examples="""
    backstay status
    backstay status --cluster payments-fra -o json | jq '.[0].rpo'
    backstay status s3://bucket/etcd
    backstay status --hosts cp1,cp2,cp3
    backstay status --html backups.html
    backstay status --config clusters/    # every configuration in a directory
    """
)
@click.option("--cluster", default="", metavar="NAME", help="Only this cluster.")
@hosts_option
@click.option(
    "--scale",
    type=click.FloatRange(1),
    default=1.0,
    hidden=True,
    help="For demonstrations: time runs this many times faster.",
)
@click.option(
    "--html",
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="Also write this status to FILE as a web page.",
)
@click.option(
    "--metrics-file",
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="Also write this status to FILE as metrics for node_exporter, on a host that watches many clusters.",
)
@click.argument("repository", required=False, default="", metavar="[REPO]")
def command(
    call: RepositoryCall,
    *,
    cluster: str,
    host_names: str | None,
    scale: float,
    html: Path | None,
    metrics_file: Path | None,
) -> int:
    """Show whether the backups of each cluster in backstay.toml are recent, and tested.

    The first line says OK, or what is wrong. Then follow how much would be lost now (RPO), how long the last drill took (RTO),
    and the state of each repository. -v adds advice, and the next step for every problem.
    With REPO, it shows the clusters in that repository, or directory of plain files; those that backstay.toml lacks have the RPO
    that their last run recorded.
    --config also takes a directory of configurations. Of several clusters, the worst comes first.
    With --hosts, it asks each host, because only a host knows its own runs and its own member.

    The command reads the repositories, so it works on any host that reaches them. The exit status is that of the worst
    problem: 6 for a forged or replaced repository, 4 for a failed verification, 5 for a missed RPO or RTO or no backup at all,
    8 if no repository answers, and 3 for smaller problems. Problems of etcd itself and undelivered alerts are shown, but do not
    change the exit status.

    `backstay report` shows the past.

    For the health of etcd itself, use `backstay doctor`; for a snapshot file, `backstay snapshot status`.
    """
    if host_names is not None:
        return show_hosts(call, host_names, cluster)
    if call.location:
        statuses = repository_statuses(call.location, cluster, call.access, call.reporting)
    else:
        statuses = configured_statuses(chosen_files(call.access.config), cluster, scale, call.access, call.reporting)
    if html is not None:
        words = ("status", *((call.location,) if call.location else ()))
        write_status(html, statuses, call.location or "", cluster, call.access, call.reporting, words)
    if metrics_file is not None:
        samples = (sample for status in worst_first(statuses) for sample in status_samples(status))
        write_textfile(LocalDisk(), metrics_file, exposition(samples))
    call.show(
        [as_plain(status) for status in statuses],
        lambda: status_text(statuses, verbose=call.reporting.verbose),
    )
    return worst_status(statuses)
