"""Checks whether a host may be rolled back to its old data. The hosts of a cluster must all be rolled back together.

If only one host were rolled back, its etcd would either serve stale data alongside the new cluster or not serve at all.
A rollback discards the writes made since the recovery. If those writes span more than a day, the operator must confirm
by typing the name of a member.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import timedelta
from enum import StrEnum

from backstay import errors
from backstay.cluster.hash_check import REFUSED_AND_ALIVE
from backstay.cluster.start_timeouts import newest_write
from backstay.errors import BackstayError
from backstay.errors.suggest import OWN, Command, advice, fragment, suggest
from backstay.etcd.client import Client
from backstay.etcd.connection_options import Credentials
from backstay.etcd.member_addresses import own_urls_first
from backstay.history.fingerprint import fingerprint_of
from backstay.host.control_plane import is_locked
from backstay.recover.bootstrap.old_cluster import stored
from backstay.recover.bootstrap.plan import RecoverPlan
from backstay.recover.data_stamp import newest_revision
from backstay.recover.host.bootstrap_guard import has_log
from backstay.recover.host.plan import HostPlan
from backstay.recover.join.plan import JoinPlan
from backstay.recover.journal import RecoveryJournal
from backstay.recover.log_end import last_write
from backstay.recover.peers import accepts, with_short_deadline
from backstay.recover.sources.candidate import LocalSource, MemberFiles
from backstay.recover.sources.reader import NEW_DATABASE_BYTES
from backstay.recover.standby import StandByPlan
from backstay.recover.states import IN_ROLLBACK, State
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.snapshot.opened import OpenedStore
from backstay.text.plural import counted
from backstay.text.values import hex_id, span_text

AS_IT_IS = (
    "to restart this host with its current data, run `backstay recover --resume`. To roll back all hosts to the old "
    "data, first run `backstay recover --stand-by` on the other hosts. Then run `backstay recover --rollback "
    "--before ID` on every host, where ID is the value that --stand-by printed on that host"
)
"""The advice shown to a host on standby that cannot be rolled back without the other hosts."""
TO_ITS_END = "finish the recovery with `backstay recover --resume`; this host's old data is kept"
"""The advice shown to a host with an unfinished recovery that cannot be rolled back without the other hosts."""
JOIN_IT = "run `backstay recover --stand-by` here, then join that cluster using the command from its recovery report"
"""The advice shown if this host was about to create the new cluster but another host has already done so."""
SPAN_WITHOUT_NAME = timedelta(days=1)


class OldData(StrEnum):
    """The kind of data that a rollback would restore. A corrupt database is `PRESENT` too."""

    PRESENT = "present"
    EMPTY = "empty"
    """A cluster with no user-created keys, or the initial state of a new machine."""
    NEW_INSTALLATION = "new-installation"
    """A freshly installed, working cluster that has no user-created keys."""
    MISSING = "missing"


@dataclass(frozen=True, slots=True, kw_only=True)
class RollbackLoss:
    """The writes that one member would lose if the recovery `id` were rolled back.

    `began` is the start time of the recovery in ISO 8601 format. `writes` is the number of revisions since the
    recovery, or None if unknown, and `seconds` is the time that they span.
    """

    id: str
    member: str
    began: str
    writes: int | None = 0
    seconds: int = 0
    old_data: OldData = OldData.PRESENT
    """Whether the data from before the recovery still exists and contains any keys. This is checked only for a finished
    recovery. An interrupted recovery blocks any new one, so it must always be possible to roll it back.
    """

    @property
    def needs_name(self) -> bool:
        """Whether this loss must be confirmed with a member name in addition to --yes."""
        return self.writes != 0 and self.seconds > SPAN_WITHOUT_NAME.total_seconds()

    def __str__(self) -> str:
        if self.writes == 0:
            return "no writes"
        writes = "an unknown number of writes" if self.writes is None else counted(self.writes, "write")
        return f"{writes} in the {span_text(timedelta(seconds=max(1, self.seconds)))} since that recovery"


def loss_of(journal: RecoveryJournal, credentials: Credentials, clock: Clock) -> RollbackLoss:
    """Return the writes that rolling back `journal` would discard. If etcd is running, it may still be receiving
    writes, so the time span extends to the present.
    """
    plan, directory = journal.plan, journal.plan.data_directory
    writes: int | None = 0
    end = journal.began.timestamp()
    if journal.state not in IN_ROLLBACK and journal.has_begun("exchange") and (changed := newest_write(directory)):
        first = (
            plan.revision_after if isinstance(plan, RecoverPlan) else (journal.result("compare") or {}).get("revision")
        )
        present = max(newest_revision(directory, plan.log_directory), _served_revision(plan, credentials, clock))
        if not all(swap.is_untouched for swap in plan.exchanges):
            writes = present - first if first and present >= first else None
        end = clock.now().timestamp() if is_locked(directory / "member" / "snap" / "db") else changed / 1e9
    seconds = round(abs(end - journal.began.timestamp()))
    return RollbackLoss(
        id=plan.id,
        member=plan.cluster_name,
        began=journal.began.isoformat(),
        writes=writes,
        seconds=seconds,
        old_data=_old_data(plan) if journal.state is State.FINISHED else OldData.PRESENT,
    )


def _served_revision(plan: HostPlan, credentials: Credentials, clock: Clock) -> int:
    """Query the recovered etcd for its revision, because its WAL cannot be opened while it is running. Returns 0 if
    etcd does not respond.
    """
    if not isinstance(plan, RecoverPlan) or not is_locked(plan.own.database) or not accepts(plan.client_url):
        return 0
    login = credentials.with_defaults(plan.credentials)
    try:
        with Client(with_short_deadline([plan.client_url], login), clock=clock) as client:
            header = client.maintenance.status().header
    except BackstayError:
        return 0
    return header.revision if hex_id(header.member_id) == plan.founder else 0


def open_old_data(plan: HostPlan) -> OpenedStore:
    """Open the old data that the recovery moved aside. Raises the same errors as `open_source`."""
    files = _old_files(plan)
    if last_write(files):
        return LocalSource(files.directory, log=files.log).open(None)
    return LocalSource(files.database, skip_hash_check=True).open(None)


def may_serve_alone(plan: HostPlan) -> bool:
    """Check whether etcd can be expected to become healthy after a rollback, which requires readable old data and no
    dependency on other hosts.
    """
    if is_of_several(plan) or plan.start_command:
        return False
    try:
        with open_old_data(plan):
            return True
    except BackstayError:
        return False


def _old_files(plan: HostPlan) -> MemberFiles:
    return MemberFiles.of(plan.exchanges[0].kept, plan.log_directory and plan.after_exchange(plan.log_directory))


def _old_data(plan: HostPlan) -> OldData:
    if plan.is_for_new_host:
        return OldData.EMPTY
    files = _old_files(plan)
    has_database = file_status.is_file(files.database)
    if has_database and files.database.stat().st_size > NEW_DATABASE_BYTES:
        return OldData.PRESENT
    try:
        with open_old_data(plan) as store:
            if not fingerprint_of(store).is_empty:
                return OldData.PRESENT
    except BackstayError:
        return OldData.PRESENT if has_database else OldData.MISSING
    return OldData.NEW_INSTALLATION if isinstance(plan, RecoverPlan) and plan.is_reinstalled else OldData.EMPTY


def refuse_emptying(losses: Sequence[RollbackLoss], typed: str) -> None:
    """Raise `RollbackRefused` if no member has old data to roll back to.

    If the old data exists but has no keys, the operator can force the rollback by entering a member's name (`typed`).
    """
    found = {loss.old_data for loss in losses}
    is_named = any(loss.member == typed for loss in losses)
    if not losses or found & {OldData.PRESENT, OldData.NEW_INSTALLATION} or (OldData.EMPTY in found and is_named):
        return
    anyway = f". To roll back anyway and lose all keys, add {fragment('--cluster-name {}', losses[0].member)}"
    raise errors.RollbackRefused(
        "nothing was changed because there is no old data to roll back to",
        where=losses[0].id,
        why="a rollback would leave etcd empty because the data directory did not contain any keys before this recovery",
        next_step="to restore different data, run a new recovery with --from or --at"
        + (anyway if OldData.EMPTY in found else ""),
    )


def greatest_loss(losses: Iterable[RollbackLoss]) -> RollbackLoss:
    """Return the writes that the whole cluster would lose in a rollback, normally the largest loss of any member.
    Adding the losses up would count replicated writes more than once.
    """
    return max(losses, key=lambda loss: (loss.needs_name, loss.writes or 0, loss.writes is None))


def refuse_unnamed(losses: Sequence[RollbackLoss], typed: str) -> None:
    """Raise `RollbackRefused` if the operator has to confirm the rollback by entering a member's name and has not done
    so. `typed` is the name that the operator entered.
    """
    if any(loss.needs_name for loss in losses) and all(not typed or loss.member != typed for loss in losses):
        loss = greatest_loss(losses)
        raise errors.RollbackRefused(
            f"the rollback was refused and nothing was changed, because the data recovered on {loss.began[:10]} has "
            "been in use for more than a day",
            where=loss.id,
            why=f"a rollback would discard {loss}",
            next_step=f"to roll back anyway, add {fragment('--cluster-name {}', loss.member)}",
        )


def refuse_going_back_alone(plan: HostPlan, credentials: Credentials, clock: Clock, next_step: str = "") -> None:
    """Raise `RollbackRefused` if this host cannot return to its old etcd member. There are two such cases:

    * The old member was permanently removed from its cluster.
    * Another host is running a cluster that does not include the old member.
    """
    if isinstance(plan, StandByPlan) and plan.leaving:
        raise errors.RollbackRefused(
            f"`{plan.cluster_name}` was permanently removed from its cluster, so etcd cannot start here with the old data",
            where=plan.endpoints[0],
            next_step="join this host to the cluster as a new member: "
            f"`{suggest(OWN, 'sudo backstay recover --join {}', plan.endpoints[0])}`",
        )
    for url in dict.fromkeys([*_other_hosts(plan), *_joined_hosts(plan)]):
        listed = _members_at(url, credentials, clock)
        if listed is not None and not _belongs(plan, listed):
            raise errors.RollbackRefused(
                f"cannot roll back member `{plan.cluster_name}` while the recovered cluster is running on another host",
                where=url,
                why="after a rollback, this host would no longer belong to that cluster (member IDs: "
                f"{', '.join(sorted(listed))})",
                next_step=next_step,
            )


def ambiguous_rollback(plan: HostPlan, *, has_ended: bool) -> BackstayError:
    """Return the error that asks the operator whether rolling back a host on standby should also undo an earlier
    recovery (`plan`). `has_ended` is true if that recovery finished.
    """
    now = "restart this host with its current data" if has_ended else "finish that recovery"
    return errors.RollbackRefused(
        f"`{plan.cluster_name}` was part of an earlier recovery ({plan.id}), so you must specify whether to roll back "
        "that recovery as well",
        where=str(plan.data_directory),
        why="rolling back that recovery restores the data from before it and discards all later writes",
        next_step=advice(
            "to {}, run `backstay recover --resume`. To restore the data from before that recovery instead, run `{}` "
            "on this host and also roll back all other hosts",
            now,
            suggest(OWN, "backstay recover --rollback --before {}", plan.id),
        ),
    )


def is_of_several(plan: HostPlan) -> bool:
    """Check whether the plan involves other hosts."""
    return isinstance(plan, JoinPlan) or (isinstance(plan, RecoverPlan) and bool(plan.others))


def what_remains(plan: HostPlan) -> tuple[str, ...]:
    """Return a note with the command to run after a rollback, or an empty tuple if no further command is needed.

    If the cluster has other hosts and this host had no data before the recovery, its etcd cannot start until the host
    joins the old cluster.
    """
    if not is_of_several(plan) or has_log(plan):
        return ()
    join = suggest(OWN, "sudo backstay recover --join {}", next(iter(_other_hosts(plan)), Command("URL")))
    return (
        f"{plan.cluster_name} had no data before the recovery, so etcd cannot start on it yet. Roll back the other "
        f"hosts first, then run `{join}` on this host",
    )


def _other_hosts(plan: HostPlan) -> Iterable[str]:
    if isinstance(plan, RecoverPlan):
        return [host.url for host in plan.others if host.url]
    return plan.endpoints if isinstance(plan, JoinPlan) else ()


def _joined_hosts(plan: HostPlan) -> list[str]:
    """Return the client URLs of the other members of the cluster that `plan` created, which may include hosts that are
    not in the plan.
    """
    if not isinstance(plan, RecoverPlan):
        return []
    members = {hex_id(member.id): member for member in stored(plan.data_directory).members}
    if members.pop(plan.founder, None) is None:
        return []
    return [own_urls_first(other.client_urls, other.peer_urls)[0] for other in members.values() if other.client_urls]


def _belongs(plan: HostPlan, listed: set[str]) -> bool:
    """Check whether the data that this host had before the recovery still belongs to the cluster whose member IDs are
    in `listed`.
    """
    if not isinstance(plan, RecoverPlan | JoinPlan):
        return False
    if not plan.old_member:
        # This host had an empty disk before the recovery, so there is no old member ID to look for. Assume that this is
        # the old cluster unless it contains the member that created the recovered cluster.
        return bool(plan.founder) and plan.founder not in listed
    return plan.old_member in listed


def _members_at(url: str, credentials: Credentials, clock: Clock) -> set[str] | None:
    """Return the member IDs reported by the etcd at `url`, or None if it does not respond.

    Authentication and credential errors are propagated, because that etcd is running and may belong to the recovered
    cluster.
    """
    if not accepts(url):
        return None
    for attempt in (credentials.without_login(), credentials):
        try:
            with Client(with_short_deadline([url], attempt), clock=clock) as client:
                return {hex_id(member.member_id) for member in client.cluster.members(linearizable=False).members}
        except REFUSED_AND_ALIVE:
            if attempt == credentials:
                raise
        except errors.CredentialsInvalid, errors.CredentialsUnreadable:
            raise
        except BackstayError:
            break
    return None
