"""`backstay status`: compare the state of each cluster with what backstay.toml promises, and list the copies of its backups."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path

import click

from backstay.agent.destination import Verified
from backstay.agent.objectives import Promised
from backstay.agent.status import ClusterStatus, CopyStatus
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import chosen_files
from backstay.cli.output.backups import time_plain
from backstay.cli.output.findings import findings_plain, findings_table
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.repository_status import repository_statuses
from backstay.cli.output.tables import columns, pairs
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, suggest
from backstay.text.values import span_text

_ORDER = (
    ExitStatus.TAMPERED, ExitStatus.VERIFICATION_FAILED, ExitStatus.NOT_RESTORABLE, ExitStatus.STORAGE,
    ExitStatus.WARNINGS,
)  # fmt: skip
"""The exit statuses, the worst first."""
_MOST_IN_FULL = 5
"""If there are more clusters than this, each cluster gets only one line."""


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
    help="Also write this status to FILE as a web page, for mails and audits.",
)
@click.argument("repository", required=False, default="", metavar="[REPO]")
def command(call: RepositoryCall, *, cluster: str, scale: float, html: Path | None) -> int:
    """Show whether the backups of each cluster in backstay.toml are recent, and tested.

    For each cluster, it shows how much would be lost now (RPO), how long a restore takes (RTO), and the state of each repository.
    With REPO, it shows the clusters in that repository, and checks no RPO or RTO. --config also takes a directory of
    configurations. If there are many clusters, each gets one line, and the worst comes first.

    The command reads the storages, so it works on any host that reaches them. The exit status is that of the worst
    problem: 6 for a forged or replaced repository, 4 for a failed verification, 5 for a missed RPO or RTO or no backup at all,
    8 if no storage answers, and 3 for smaller problems.

    For the health of etcd itself, use `backstay doctor`; for a snapshot file, `backstay snapshot status`.
    """
    if call.location:
        statuses = repository_statuses(call.location, cluster, call.access, call.reporting)
    else:
        from backstay.resolve.configured_status import configured_statuses

        statuses = configured_statuses(chosen_files(call.access.config), cluster, scale, call.access, call.reporting)
    if html is not None:
        from backstay.cli.commands.console.site import write_report

        words = ("status", *((call.location,) if call.location else ()))
        write_report(html, call.location or "", cluster, call.access, call.reporting, words)
    call.show(
        [as_plain(status) for status in statuses],
        lambda: _lines(statuses) if len(statuses) > _MOST_IN_FULL else _in_full(statuses),
    )
    found = {status.exit_status for status in statuses}
    return next((status for status in _ORDER if status in found), ExitStatus.OK)


def _in_full(statuses: Sequence[ClusterStatus]) -> str:
    return "\n\n".join(as_text(status) for status in statuses) or "No backups yet."


def _lines(statuses: Sequence[ClusterStatus]) -> str:
    """One line for each cluster, the worst first. The last line names the option that shows everything about one cluster."""
    ordered = sorted(statuses, key=lambda status: (_sort_key(status), status.cluster))
    rows = [
        (
            status.cluster,
            "-" if status.lost_now is None else span_text(status.lost_now),
            "-" if status.newest is None else time_plain(status.newest),
            next((str(found) for found in sorted(status.findings, key=lambda one: -one.severity)), "good"),
        )
        for status in ordered
    ]
    table = columns(("CLUSTER", "LOST NOW", "LAST BACKUP", "STATE"), rows)
    return f"{table}\n\nTo see everything about one cluster, add --cluster NAME."


def _sort_key(cluster: ClusterStatus) -> int:
    """The sort key that puts the worst cluster first."""
    return _ORDER.index(cluster.exit_status) if cluster.exit_status in _ORDER else len(_ORDER)


def as_plain(cluster: ClusterStatus) -> dict[str, Plain]:
    """The state of a cluster for JSON and YAML; keys are stable."""
    promise, rebuilt, lost = cluster.promised, cluster.rebuilt, cluster.lost_now
    return {
        "cluster": cluster.cluster,
        "now": time_plain(cluster.now),
        "rpo": {
            "promised_seconds": None if promise is None else promise.rpo.total_seconds(),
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


def _copy_plain(copy: CopyStatus) -> dict[str, Plain]:
    state = copy.state
    result: dict[str, Plain] = {
        "name": copy.name,
        "form": copy.form,
        "location": copy.location,
        "site": copy.place.site,
        "system": copy.place.system,
        "object_store": copy.place.object_store,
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


def as_text(cluster: ClusterStatus) -> str:
    """The state of a cluster for people."""
    promise, lost, rebuilt = cluster.promised, cluster.lost_now, cluster.rebuilt
    verified = max(
        (copy.state.verified for copy in cluster.copies if copy.state and copy.state.verified),
        key=lambda verification: verification.time,
        default=None,
    )
    rows: list[tuple[str, object]] = [
        ("Cluster", cluster.cluster),
        ("At risk", _against(lost, None if promise is None else promise.rpo, "unknown, because no backup was found")),
        ("Back within", _measured(rebuilt, promise)),
        ("Last backup", "none" if cluster.newest is None else time_plain(cluster.newest)),
        ("Last verified", "none" if verified is None else f"{verified.point}: {verified_text(verified)}"),
    ]
    if cluster.archived is not None:
        rows.append(("Archive", f"every change up to {time_plain(cluster.archived)}"))
    if encrypted := [copy for copy in cluster.copies if copy.state and copy.state.is_encrypted]:
        rows.append(("Secret key", _key_use(encrypted)))
    store_keys = sorted({name for copy in cluster.copies if copy.state for name in copy.state.store_keys})
    if store_keys:
        rows.append(("Encryption", f"`backstay serve` encrypts the values; a restore needs {' and '.join(store_keys)}"))
    if promise is not None:
        following = "as soon as `backstay run` starts" if cluster.next_start is None else time_plain(cluster.next_start)
        rows.append(("Next run", "a backup is being made now" if cluster.is_running else following))
        if not cluster.missing:  # otherwise, a finding below names what is missing
            rows.append(("Missing", "nothing; the 3-2-1 rule is met"))
    table = columns(("COPY", "FORM", "SITE", "NEWEST", "VERIFIED"), [_copy_row(copy) for copy in cluster.copies])
    found = findings_table([finding for finding in cluster.findings if finding not in cluster.breaks])
    return "\n\n".join(filter(None, (findings_table(cluster.breaks), pairs(rows), table, found)))


def _key_use(copies: Sequence[CopyStatus]) -> str:
    """Drills use the host's own key, so they do not show that anybody still has the secret key."""
    used = max((copy.state.key_used for copy in copies if copy.state and copy.state.key_used), default=None)
    if used is None:
        return f"not tested yet: `{suggest(OWN, 'backstay recipient test {} --identity FILE', copies[0].name)}`"
    return f"last opened a backup on {used:%Y-%m-%d}"


def verified_text(verified: Verified) -> str:
    """Level, date and engine in a few words."""
    return f"{verified.level} {verified.time:%Y-%m-%d} by {verified.engine}"


def _copy_row(copy: CopyStatus) -> Sequence[object]:
    state = copy.state
    if state is None:
        return (copy.name, copy.form, copy.place.site or "-", "does not answer", "?")
    newest = "-" if state.newest is None else time_plain(state.newest)
    verified = "never" if state.verified is None else verified_text(state.verified)
    return (copy.name, copy.form, copy.place.site or "-", newest, verified)


def _against(is_now: timedelta | None, wanted: timedelta | None, nothing: str) -> str:
    if is_now is None:
        return nothing
    if wanted is None:
        return f"the changes of the last {span_text(is_now)}"
    breach = ", BREACHED" if is_now > wanted else ""
    return f"the changes of the last {span_text(is_now)}; the tier allows {span_text(wanted)} (RPO){breach}"


def _measured(rebuilt: Verified | None, promise: Promised | None) -> str:
    if rebuilt is None or rebuilt.seconds is None:
        wanted = f"; the tier allows {span_text(promise.rto)} (RTO)" if promise is not None else ""
        return f"never measured{wanted}"
    took = timedelta(seconds=rebuilt.seconds)
    if promise is None:
        return f"{span_text(took)}; {verified_text(rebuilt)}"
    breach = ", BREACHED" if took > promise.rto else ""
    return f"{span_text(took)}; the tier allows {span_text(promise.rto)} (RTO){breach}; {verified_text(rebuilt)}"
