"""The `backstay status --hosts` command, which collects the backup status from each host. The results of a host's
scheduled runs and the health of its etcd member are visible only on that host.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from backstay import errors
from backstay.backups.agent.status import worst_exit_status, worst_status
from backstay.backups.agent.status_summary import needs_attention, overall_summary
from backstay.cli.context import Call
from backstay.cli.options.hosts import connected_hosts, refuse_other_options
from backstay.cli.output.status import status_text
from backstay.cli.output.status_fields import as_plain
from backstay.cli.output.tables import columns, printable
from backstay.errors import BackstayError, ExitStatus
from backstay.errors.suggest import OWN, Command, suggest
from backstay.jobs.status.configured import configured_statuses
from backstay.remote.session import Session
from backstay.resolve.repositories import Access
from backstay.runtime import file_status
from backstay.runtime.machine import SYSTEM_CONFIGURATION
from backstay.text.plural import enumerated, plural


@dataclass(frozen=True, slots=True, kw_only=True)
class HostStatus:
    """The backup status reported by one host. `problem` summarises what needs attention there, and is empty if nothing does."""

    host: str
    problem: str
    exit_status: int
    text: str = ""
    clusters: str = "[]"
    """The JSON output of `backstay status` on the host."""
    has_setup: bool = True


def read_status(session: Session, name: str, cluster: str, verbose: bool) -> HostStatus:
    """Return the backup status according to the host's backstay.toml. This function runs on the remote host."""
    file = session.host.path(SYSTEM_CONFIGURATION)
    if not file_status.exists(file):
        return HostStatus(
            host=name, problem="not configured; no backup timer", exit_status=ExitStatus.WARNINGS, has_setup=False
        )
    statuses = configured_statuses([file], cluster, 1.0, Access.from_arguments((), session.environment), session)
    return HostStatus(
        host=name,
        problem="; ".join(overall_summary(status) for status in statuses if needs_attention(status)),
        exit_status=worst_status(statuses),
        text=status_text(statuses, verbose=verbose),
        clusters=json.dumps([as_plain(status) for status in statuses]),
    )


def show_hosts(call: Call, host_names: str, cluster: str) -> int:
    """Print the status of the hosts and return the exit status.

    Print the full status of one host, preferably one with a problem. If any host has a problem, also print a row for
    each host. With -v, print the full status of every host.
    """
    refuse_other_options(("--cluster",))
    verbose = call.reporting.verbose
    with call.progress() as progress, connected_hosts(call, host_names, progress) as hosts:
        answered = hosts.attempt(lambda host: host.call(read_status, host.name, cluster, verbose))
        answers: Mapping[str, HostStatus | BackstayError] = {**hosts.unreachable, **answered}
    rows = [_row_of(name, answers[name]) for name in hosts.names]
    if not any(row.has_setup for row in rows):
        raise errors.ConfigurationNotFound(
            f"{SYSTEM_CONFIGURATION} was not found on any of these hosts", where=", ".join(hosts.names)
        )
    data = [{"host": row.host, "problem": row.problem or None, "clusters": json.loads(row.clusters)} for row in rows]
    call.show(data, lambda: _text(rows, hosts.option, verbose=verbose))
    return worst_exit_status(ExitStatus(row.exit_status) for row in rows)


def _row_of(name: str, answer: HostStatus | BackstayError) -> HostStatus:
    if isinstance(answer, HostStatus):
        return answer
    text = printable(f"{answer}\nNEXT: {answer.next_step}")
    return HostStatus(host=name, problem=f"unknown: {answer.what}", exit_status=ExitStatus.WARNINGS, text=text)


def _text(rows: Sequence[HostStatus], hosts_option: Command, *, verbose: bool) -> str:
    failing = [row for row in rows if row.problem]
    headline = f"{len(failing)} of {len(rows)} hosts {plural(len(failing), 'has', 'have')} a problem."
    table = columns(("HOST", "PROBLEM"), [(row.host, row.problem or "none") for row in rows])
    parts = [headline, table] if failing else []
    if lacking := [row.host for row in rows if not row.has_setup]:
        deploy = suggest(OWN, "backstay deploy systemd {} --start", hosts_option)
        parts.append(f"To add {enumerated(lacking)} to the hosts that take backups, run: {deploy}")
    with_text = [row for row in rows if row.text]
    worst = [row for row in with_text if row.problem] or with_text
    if verbose or failing:
        parts += [f"On {row.host}:\n{row.text}" for row in (with_text if verbose else worst[:1])]
    else:
        parts += [
            worst[0].text,
            f"The status above was reported by {worst[0].host}. None of the hosts report a problem.",
        ]
    return "\n\n".join(parts)
