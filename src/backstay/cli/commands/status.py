"""The `backstay status` command, which compares each cluster's backups with the objectives in backstay.toml."""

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
@click.option("--cluster", default="", metavar="NAME", help="Show only this cluster.")
@hosts_option
@click.option(
    "--scale",
    type=click.FloatRange(1),
    default=1.0,
    hidden=True,
    help="Speed up the clock by this factor, for demonstrations.",
)
@click.option(
    "--html",
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="Also write the status to FILE as an HTML page.",
)
@click.option(
    "--metrics-file",
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="Also write the status to FILE as node_exporter metrics, for use on a host that monitors many clusters.",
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
    """Show whether the backups of each cluster in backstay.toml are up to date and have been tested.

    The first line reports OK or describes the problem. It is followed by the amount of data currently at risk (RPO), the duration
    of the last restore test (RTO), and the state of each repository. Use -v to show recommendations and the next step for every
    problem.

    If REPO is given, the command shows the clusters in that repository or directory of plain files. Clusters that are not in
    backstay.toml are checked against the RPO recorded by their last run. --config also accepts a directory of configuration
    files. Multiple clusters are sorted by severity, worst first.

    Some information is available only on the host itself, such as the results of its runs and the state of its etcd member. Use
    --hosts to collect this information from each host.

    The command reads the repositories, so it works on any host that can access them. The exit status reflects the most severe
    problem: 6 for a forged or replaced repository, 4 for a failed verification, 5 if the RPO or RTO is exceeded or there are no
    backups, 8 if no repository is reachable, and 3 for minor problems. Problems with etcd itself and undelivered alerts are shown
    but do not affect the exit status.

    To see the backup history, use `backstay report`.

    To check the health of etcd itself, use `backstay doctor`; to inspect a snapshot file, use `backstay snapshot status`.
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
