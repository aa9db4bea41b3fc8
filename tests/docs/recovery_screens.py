"""The screens of `recover` that need a kubelet or three hosts. The plans and the report are made up; their texts are real."""

from pathlib import Path

from backstay.cli.commands.recover import host_reports, reports
from backstay.recover import RecoverReport
from backstay.recover.bootstrap.lost_changes import nothing
from backstay.recover.sources.choice import NO_OTHER_HOSTS
from backstay.recover.sources.rows import SourceRow
from backstay.remote.recovery.plan import BEST_SOURCE, Action, ClusterPlan, PlannedHost, PlannedSource
from backstay.text.notices import Routine, notice_fields

_ID = "20261229T160004Z"
_DATA = "/var/lib/etcd"
_KEPT = f"{_DATA}.before-recover-{_ID}"
_SOURCE = SourceRow(
    name=f"near@0b75a26ef298fc3e-1 + the WAL in {_DATA}",
    kind="backup and log",
    options="--from near --at 0b75a26ef298fc3e-1 --roll-forward",
    time="2026-12-29T15:58:10+00:00",
    revision=487,
    keys=321,
    repository="near",
    backup_time="2026-12-29T02:00:04+00:00",
    added_log=_DATA,
)


def report() -> str:
    """One host has lost nothing, and has made new backups."""
    recovered = RecoverReport(
        id=_ID,
        snapshot=_SOURCE.name,
        source=_SOURCE,
        data_directory=_DATA,
        cluster_name="cp1",
        seconds_to_ready=4.2,
        seconds={},
        revision_before=487,
        revision_after=1_000_000_487,
        keys=321,
        resources={},
        proof="quarantine",
        comparisons=(),
        notes=(),
        loss=nothing(Path(_KEPT)),
        lost_nothing=True,
        kept=(_KEPT,),
        reminders=(),
        journal=f"/var/lib/backstay/recover/{_ID}/journal.jsonl",
        backups=("near@5d1f0b75a26ef298-1", "far@26ef298fc3e5d1f0-1"),
    )
    return reports.report_text(recovered, in_full=False)


def bootstrap() -> str:
    """All three databases are damaged, and one host has a warning."""
    source = PlannedSource(
        options=BEST_SOURCE,
        row=_SOURCE,
        revision=487,
        is_complete=True,
        why_incomplete="",
        elsewhere=NO_OTHER_HOSTS,
        needs_secrets=False,
    )
    notices = (
        Routine("cp2: the TTL of 3 leases starts counting down again as soon as etcd starts"),
        "cp3: could not verify the version of the pause image; pods may not start until the container runtime "
        "has pulled the required version",
    )
    hosts = _hosts(*(("data is corrupt", action) for action in (Action.JOIN, Action.BOOTSTRAP, Action.JOIN)))
    situation = "no etcd member is serving requests"
    return _question(ClusterPlan(id=_ID, hosts=hosts, source=source, situation=situation, **notice_fields(notices)))


def join() -> str:
    """One of three databases is damaged."""
    hosts = _hosts(("serves", Action.KEEP), ("data is corrupt", Action.JOIN), ("serves", Action.KEEP))
    return _question(ClusterPlan(id=_ID, hosts=hosts, situation="the cluster is running without cp2"))


def _hosts(*rows: tuple[str, Action]) -> tuple[PlannedHost, ...]:
    return tuple(
        PlannedHost(host=f"cp{number}", member=f"cp{number}", state=state, action=action)
        for number, (state, action) in enumerate(rows, 1)
    )


def _question(plan: ClusterPlan) -> str:
    return f"{host_reports.plan_text(plan, in_full=False)}\n\n{reports.question('Recover', in_full=False)} [y/N]:"
