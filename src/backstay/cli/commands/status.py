"""`backstay status`: compare the state of each cluster with what backstay.toml promises."""

from __future__ import annotations

from pathlib import Path

import click

from backstay.backups.agent.destination import Verified
from backstay.backups.agent.etcd_health import EtcdHealth
from backstay.backups.agent.problems import Problem
from backstay.backups.agent.status import ClusterStatus, CopyStatus, worst_status
from backstay.backups.agent.status_summary import worst_first
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import chosen_files
from backstay.cli.output.backups import time_plain
from backstay.cli.output.deletions import summary_plain
from backstay.cli.output.findings import findings_plain
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.repository_status import repository_statuses
from backstay.cli.output.status import status_text


@repository_command(
    examples="""
    backstay status
    backstay status --cluster payments-fra -o json | jq '.[0].rpo'
    backstay status s3://bucket/etcd
    backstay status --html backups.html
    backstay status --config clusters/    # every configuration in a directory
    """
)
@click.option("--cluster", default="", metavar="NAME", help="Only this cluster.")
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
def command(call: RepositoryCall, *, cluster: str, scale: float, html: Path | None, metrics_file: Path | None) -> int:
    """Show whether the backups of each cluster in backstay.toml are recent, and tested.

    The first line says OK, or what is wrong. Then follow how much would be lost now (RPO), how long the last drill took (RTO),
    and the state of each repository. -v adds advice, and the next step for every problem.
    With REPO, it shows the clusters in that repository, or directory of plain files; those that backstay.toml lacks have the RPO
    that their last run recorded.
    --config also takes a directory of configurations. Of several clusters, the worst comes first.

    The command reads the repositories, so it works on any host that reaches them. The exit status is that of the worst
    problem: 6 for a forged or replaced repository, 4 for a failed verification, 5 for a missed RPO or RTO or no backup at all,
    8 if no repository answers, and 3 for smaller problems. Problems of etcd itself and undelivered alerts are shown, but do not
    change the exit status.

    `backstay report` shows the past.

    For the health of etcd itself, use `backstay doctor`; for a snapshot file, `backstay snapshot status`.
    """
    if call.location:
        statuses = repository_statuses(call.location, cluster, call.access, call.reporting)
    else:
        from backstay.resolve.status.configured import configured_statuses

        statuses = configured_statuses(chosen_files(call.access.config), cluster, scale, call.access, call.reporting)
    if html is not None:
        from backstay.cli.commands.console.site import write_status

        words = ("status", *((call.location,) if call.location else ()))
        write_status(html, statuses, call.location or "", cluster, call.access, call.reporting, words)
    if metrics_file is not None:
        from backstay.backups.agent.metrics import exposition, status_samples
        from backstay.backups.agent.metrics_export import write_textfile
        from backstay.durable import LocalDisk

        samples = (sample for status in worst_first(statuses) for sample in status_samples(status))
        write_textfile(LocalDisk(), metrics_file, exposition(samples))
    call.show(
        [as_plain(status) for status in statuses],
        lambda: status_text(statuses, verbose=call.reporting.verbose),
    )
    return worst_status(statuses)


def as_plain(cluster: ClusterStatus) -> dict[str, Plain]:
    """The state of a cluster for JSON and YAML; keys are stable."""
    promise, rebuilt, lost = cluster.promised, cluster.rebuilt, cluster.lost_now
    return {
        "cluster": cluster.cluster,
        **({"config": cluster.config} if cluster.config else {}),
        "retired": None if cluster.retired is None else time_plain(cluster.retired.time),
        "now": time_plain(cluster.now),
        "changes": {
            "until": None if cluster.archived is None else time_plain(cluster.archived),
            "paused": {name: report.paused for name, report in cluster.kept_changes.items() if report.paused},
        },
        "rpo": {
            "promised_seconds": None if cluster.rpo is None else cluster.rpo.total_seconds(),
            "now_seconds": None if lost is None else round(lost.total_seconds(), 3),
        },
        "rto": {
            "promised_seconds": None if promise is None else promise.rto.total_seconds(),
            "measured_seconds": None if rebuilt is None else rebuilt.seconds,
            "measured_by": verified_plain(rebuilt),
        },
        "last_point": None if cluster.newest is None else time_plain(cluster.newest),
        "next_run": None if cluster.next_start is None else time_plain(cluster.next_start),
        "running": cluster.is_running,
        "missing": list(cluster.missing),
        "copies": [_copy_plain(copy) for copy in cluster.copies],
        "findings": findings_plain(cluster.findings),
        "etcd": None if cluster.etcd is None else _etcd_plain(cluster.etcd),
        "deletions": summary_plain(cluster.deletions),
        "has_alert": cluster.has_alert,
        "undelivered_alerts": [
            {"receiver": one.receiver, "time": time_plain(one.time), "why": one.why} for one in cluster.undelivered
        ],
        "exit_status": int(cluster.exit_status),
    }


def verified_plain(verified: Verified | None) -> dict[str, Plain] | None:
    """A verification with its backup, date and software."""
    if verified is None:
        return None
    return {
        "point": verified.point,
        "level": verified.level,
        "time": time_plain(verified.time),
        "engine": verified.engine,
        "seconds": verified.seconds,
    }


def _etcd_plain(health: EtcdHealth) -> dict[str, Plain]:
    return {
        "checked": time_plain(health.checked),
        "problems": list(map(_problem_plain, health.problems)),
        "pending": list(map(_problem_plain, health.pending)),
    }


def _problem_plain(problem: Problem) -> Plain:
    return {"code": problem.code, "evidence": problem.evidence, "remedy": str(problem.remedy)}


def _copy_plain(copy: CopyStatus) -> dict[str, Plain]:
    state = copy.state
    result: dict[str, Plain] = {
        "name": copy.name,
        "form": copy.form,
        "location": copy.location,
        "site": copy.place.site,
        "system": copy.place.system,
        "object_store": copy.place.object_store,
        "assessment": None if state is None else {**state.assessment.as_json()},
        "problem": None if copy.failure is None else {"code": copy.failure.kind.code, "what": str(copy.failure)},
        "runs": [
            {
                "started": time_plain(run.started),
                "ended": time_plain(run.ended),
                "good": run.good,
                "problem": run.problem or None,
            }
            for run in copy.runs
        ],
    }
    if state is None:
        return result
    return {
        **result,
        "point": state.point or None,
        "newest": None if state.newest is None else time_plain(state.newest),
        "verified": verified_plain(state.verified),
        "rebuilt": verified_plain(state.rebuilt),
        "points": state.points,
        "points_disputed": state.disputed,
        "archived": None if state.archived is None else time_plain(state.archived),
        "key_used": None if state.key_used is None else time_plain(state.key_used),
        "encrypted_with": list(state.store_keys),
    }
