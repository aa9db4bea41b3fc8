"""The recovery steps that run on each host after the plan is confirmed. The driver can safely repeat a step, because
the host's journals record what has already been done.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import timedelta

from backstay import errors
from backstay.backups.companions.host_keys import HostKeys
from backstay.durable.room import using_reserve
from backstay.errors.suggest import advice
from backstay.jobs.recovery.backup import RecoveryBackup, back_up_recovered, record_recovery
from backstay.recover import (
    JoinOptions,
    JoinPlan,
    JoinReport,
    RecoverPlan,
    RecoverReport,
    parse_survivor,
    plan_stand_by,
)
from backstay.recover.bootstrap.old_cluster import stored
from backstay.recover.bootstrap.survivors import Survivor
from backstay.recover.host.bootstrap_guard import discard_original
from backstay.recover.host.facts import files_of
from backstay.recover.host.saved_pki import SavedPki
from backstay.recover.journal import RecoveryJournal
from backstay.recover.peers import accepts
from backstay.recover.remove_member import remove
from backstay.recover.rollback import RollbackLoss, loss_of
from backstay.recover.states import IN_ROLLBACK
from backstay.recover.votes import Answers
from backstay.remote.recovery.api_servers import ApiServerHost
from backstay.remote.recovery.encryption_keys import uninstall_keys
from backstay.remote.recovery.journal import current_journal
from backstay.remote.recovery.plan import Action, PlannedHost, PlannedSource
from backstay.remote.recovery.preview import bootstrap_options, refuse_missing_members
from backstay.remote.recovery.request import Request, source_request, this_host
from backstay.remote.recovery.tunnels import tunnels_to
from backstay.remote.session import Session
from backstay.repository.points.companions import CompanionFile
from backstay.repository.record.entries import Entry
from backstay.runtime import file_status
from backstay.text.typed_json import from_json
from backstay.verdict.membership import name_of


@dataclass(frozen=True, slots=True, kw_only=True)
class Founded:
    """The newly created cluster. Other hosts join it at `url`, and `founder` is the ID of its founding member."""

    report: RecoverReport
    url: str
    founder: str


def stop_api_server(session: Session) -> None:
    """Stop the API server and the controllers on a host that does not run etcd."""
    _api_server_host(session).stop()


def start_api_server(session: Session) -> None:
    """Restart the API server and the controllers. Then wait for the API server to become ready, unless the plan reports
    values that an API server cannot decrypt.
    """
    host = _api_server_host(session)
    host.start()
    if not current_journal(session).plan.unreadable:
        host.wait_ready()


def stand_by(session: Session, request: Request) -> Survivor:
    """Stop the control plane and vote for the founding member. The vote persists after the connection closes."""
    here, cluster = this_host(session, request), current_journal(session).plan
    (founder,) = cluster.doing(Action.BOOTSTRAP)
    recovery = here.recovery
    plan = plan_stand_by(here.facts(), recovery.moment(), session.host.root, recovery.aside(), founder=founder.member)
    return parse_survivor(recovery.stand_by(plan, Answers(gone=cluster.accounted_for)).survivor)


def install_pki(session: Session) -> None:
    """Install the backed-up control-plane files stored on this host. The control plane must be stopped."""
    pki = _saved_pki(session)
    pki.install(session.clock)
    pki.finish()


@using_reserve()
def bootstrap(session: Session, request: Request, seen: tuple[Survivor, ...]) -> Founded:
    """Create the cluster from the recovery source that the operator confirmed. Raises `SourceChanged` if that source
    has changed since, and otherwise the same errors as a single-host `recover`.
    """
    journal = current_journal(session)
    source = journal.plan.source
    assert source is not None
    if not journal.recoveries(session):
        here, asked = this_host(session, request), bootstrap_options(request, source.options, seen, is_preview=False)
        asked = replace(asked, confirmed_age=timedelta(seconds=source.age))
        wanted = source_request(here, source.options, source.elsewhere)
        wanted = replace(wanted, keeps_served_data=journal.plan.keeps_served_data)
        with here.plan_bootstrap(wanted, asked) as (plan, facts, _):
            refuse_missing_members(facts, journal.plan.accounted_for)
            _refuse_other_result(source, plan)
            confirmed = replace(
                plan, pki=journal.plan.pki, is_reinstalled=journal.plan.is_reinstalled, omissions=journal.plan.omissions
            )
            here.recovery.begin(confirmed, facts.source, facts.choice.local.fetched)
    own = journal.recoveries(session)[-1]
    if not isinstance(own.plan, RecoverPlan):
        raise _overtaken(own)
    return Founded(
        report=_finish(session, request, own, RecoverReport), url=own.plan.join_url, founder=own.plan.founder
    )


def remove_members(session: Session, request: Request) -> None:
    """Remove the members listed in the plan, using this host's running member."""
    etcd = this_host(session, request).facts().etcd
    for member in current_journal(session).plan.removed:
        session.watch().begin(f"removing member {member.name}", None)
        remove(member.id, member.name, (etcd.endpoint,), etcd.credentials, session.clock)


@using_reserve()
def join(
    session: Session,
    request: Request,
    url: str,
    founder: str,
    files: tuple[CompanionFile, ...],
    linked: tuple[str, ...],
    serving: Mapping[str, HostKeys],
) -> JoinReport:
    """Join this host to the cluster. Any hosts listed in `linked` are reached through tunnels. On a new host, the
    control-plane files in `files` are installed first. Raises the same errors as `recover --join`.
    """
    begun = [own.plan for own in current_journal(session).recoveries(session) if isinstance(own.plan, JoinPlan)]
    with tunnels_to(linked, session, url, begun[-1] if begun else None) as urls:
        return _join(
            session, request, JoinOptions(urls[0], founder, endpoints=urls[1:], is_guarded=False), files, serving
        )


def _join(
    session: Session,
    request: Request,
    options: JoinOptions,
    files: tuple[CompanionFile, ...],
    serving: Mapping[str, HostKeys],
) -> JoinReport:
    here, journal = this_host(session, request), current_journal(session)
    if not journal.recoveries(session):
        if (recovery := here.recovery).has_failed_for_good():  # Putting the host on standby cancels the failed join.
            recovery.stand_by(plan_stand_by(here.facts(), recovery.moment(), session.host.root, recovery.aside()))
        with here.plan_join(replace(source_request(here), api_servers=serving), options, files) as (plan, facts):
            is_given_up = journal.plan.source is None and journal.own.member in journal.plan.replaces_serving
            here.recovery.join(replace(plan, gives_up_data=is_given_up), facts.staged)
    own = journal.recoveries(session)[-1]
    if not isinstance(own.plan, JoinPlan):
        raise _overtaken(own)
    return _finish(session, request, own, JoinReport)


def back_up(session: Session, request: Request) -> RecoveryBackup:
    """Take a backup after the recovery. Each host needs its own backup, because it cannot read other hosts' backups
    without a private key.
    """
    return back_up_recovered(this_host(session, request).sources, session.host, session, request.data_dir)


def record(session: Session, request: Request, entry: Entry) -> None:
    """Add `entry` to the recovery history in this host's repositories."""
    record_recovery(this_host(session, request).sources, session.host, entry, request.data_dir)


def check_rollback(
    session: Session, request: Request, gone: tuple[str, ...], absent: tuple[PlannedHost, ...]
) -> tuple[RollbackLoss, ...]:
    """Return the writes that this host would lose in a rollback, without changing anything. Raises `RollbackRefused` or
    `SourceNotFound` if the host cannot be rolled back.
    """
    journal = current_journal(session)
    recoveries = journal.recoveries(session)
    if len(recoveries) > 1 or (recoveries and journal.own.action is Action.KEEP):
        raise _overtaken(recoveries[-1])
    has_changed_members = any(own.has_begun("remove") or own.has_begun("add") for own in recoveries)
    if journal.plan.source is None and (has_changed_members or journal.plan.removed):
        raise errors.RollbackRefused(
            "a join cannot be rolled back because it removes the old etcd member, and etcd never accepts a removed "
            "member again",
            next_step="use --resume with the same --hosts, or start a new recovery. The old data has been kept",
        )
    if running := [host.host for host in absent if any(map(accepts, host.peer_urls))]:
        raise errors.RollbackRefused(
            f"etcd is still running on {', '.join(running)}, so a rollback could result in two clusters",
            next_step="power off that host, or restore SSH access to it and remove its --gone option",
        )
    for own in recoveries:
        this_host(session, request).recovery.require_undoable(own)
        is_exchanged = own.result("exchange") is not None and own.state not in IN_ROLLBACK
        members = stored(own.plan.data_directory).members if is_exchanged else ()
        stopping = {*gone, *(host.member for host in journal.plan.hosts)}
        if later := [name_of(member) for member in members if member.name and member.name not in stopping]:
            raise errors.RollbackRefused(
                f"{', '.join(later)} joined the cluster after this recovery and would still have the recovered data "
                "after a rollback",
                next_step=advice("remove each of these members first: `sudo backstay recover --leave NAME`"),
            )
    return tuple(loss_of(own, this_host(session, request).tools.credentials, session.clock) for own in recoveries)


def stop_new_member(session: Session, request: Request) -> None:
    """Stop the etcd that the recovery started on this host. This is the first phase of a rollback."""
    journal = current_journal(session)
    if journal.state in IN_ROLLBACK:
        _api_server_host(session).stop()
        for own in journal.recoveries(session):
            this_host(session, request).recovery.stop_new_member(own)


def restore_old_state(session: Session, request: Request) -> tuple[str, ...]:
    """Restore the old data and restart the control plane, which is the second phase of a rollback. Returns the
    directories that still contain the recovered data.
    """
    journal = current_journal(session)
    plans = journal.host_journals(session)
    uninstall_keys(session)
    pki = _saved_pki(session)
    for own in journal.recoveries(session):
        discard_original(own.path.parent, pki, session.disk)
    pki.uninstall(session.clock)
    this_host(session, request).recovery.rollback_all(plans)
    _api_server_host(session).start()
    return tuple(
        str(exchange.rejected)
        for own in plans
        for exchange in own.plan.exchanges
        if file_status.exists(exchange.rejected)
    )


def has_restored_pki(session: Session) -> bool:
    """Check whether the recovery installed certificates and keys from a backup, which a rollback would also remove."""
    journal = current_journal(session)
    directories = (one.path.parent for one in (journal, *journal.recoveries(session)))
    return any(SavedPki(session.host, directory, session.disk).has_begun for directory in directories)


def _saved_pki(session: Session) -> SavedPki:
    journal = current_journal(session)
    plans = journal.host_journals(session)
    files = files_of(session.host, plans[-1].plan) if plans else _api_server_host(session).files
    return SavedPki(session.host, journal.path.parent, session.disk, files)


def _api_server_host(session: Session) -> ApiServerHost:
    journal = current_journal(session)
    return ApiServerHost(session, journal.components, journal.plan.id)


def _finish[Report: (RecoverReport, JoinReport)](
    session: Session, request: Request, own: RecoveryJournal, kind: type[Report]
) -> Report:
    if own.report is not None and own.state not in IN_ROLLBACK:
        return from_json(kind, own.report)
    report: Report = this_host(session, request).recovery.resume()
    return report


def _refuse_other_result(confirmed: PlannedSource, plan: RecoverPlan) -> None:
    """Raise `SourceChanged` if `plan` would restore a different revision from the confirmed one, or would no longer
    keep every write.

    The only exception is that a member's WAL may have grown between the confirmation and the time its etcd was stopped.
    """
    if plan.revision_before < confirmed.revision or (plan.revision_before > confirmed.revision and not plan.adopts_log):
        why = f"revision {plan.revision_before} instead of {confirmed.revision}"
    elif confirmed.is_complete and plan.why_incomplete:
        why = f"writes could now be lost because {plan.why_incomplete}"
    else:
        return
    raise errors.SourceChanged(
        "the source data has changed since you confirmed the plan, so nothing was replaced",
        where=plan.source,
        why=why,
        next_step="roll back, then start a new recovery",
    )


def _overtaken(other: RecoveryJournal) -> errors.BackstayError:
    return errors.RecoveryOvertaken(
        f"another recovery has since been started on this host: {other.plan.id}",
        where=str(other.path),
        next_step=advice("roll it back with `sudo backstay recover --rollback`, or continue on each host individually"),
    )
