"""Decides whether a host may go back to its old data. Either all hosts of a cluster go back, or none.

If one host went back alone, its etcd would serve old data beside the new cluster, or would not serve at all.
A rollback gives up the writes since its recovery. If these span more than a day, a person has to type the name of a member.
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
"""The next step for a host that stands by and must not go back alone."""
TO_ITS_END = "finish the recovery with `backstay recover --resume`; this host's old data is kept"
"""The next step for a host that has not finished its recovery and must not go back alone."""
JOIN_IT = "run `backstay recover --stand-by` here, then join that cluster using the command from its recovery report"
"""The next step for a host that was about to create the cluster, when another host has done so."""
SPAN_WITHOUT_NAME = timedelta(days=1)


class OldData(StrEnum):
    """What a rollback would put back. Damaged data is `PRESENT` too."""

    PRESENT = "present"
    EMPTY = "empty"
    """A cluster without keys of users, or a new machine as it was."""
    NEW_INSTALLATION = "new-installation"
    """Such a cluster too, but somebody has installed it, and it works."""
    MISSING = "missing"


@dataclass(frozen=True, slots=True, kw_only=True)
class RollbackLoss:
    """What one member gives up if the recovery `id` is undone, which `began` at that time (ISO 8601).

    `writes` is the number of revisions since the recovery; None if that is unknown. `seconds` is the time that they span.
    """

    id: str
    member: str
    began: str
    writes: int | None = 0
    seconds: int = 0
    old_data: OldData = OldData.PRESENT
    """Only examined after a finished recovery. An interrupted one can always be undone, so that another can begin."""

    @property
    def needs_name(self) -> bool:
        """Whether --yes alone is not enough."""
        return self.writes != 0 and self.seconds > SPAN_WITHOUT_NAME.total_seconds()

    def __str__(self) -> str:
        if self.writes == 0:
            return "no writes"
        writes = "an unknown number of writes" if self.writes is None else counted(self.writes, "write")
        return f"{writes} in the {span_text(timedelta(seconds=max(1, self.seconds)))} since that recovery"


def loss_of(journal: RecoveryJournal, credentials: Credentials, clock: Clock) -> RollbackLoss:
    """What the rollback of `journal` loses. An etcd that runs may still get writes, so its writes span the time until now."""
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
    """The revision of the recovered etcd, whose log cannot be opened while it runs; 0 if it does not answer."""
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
    """Open the data that the recovery has moved aside. Raises the errors of `open_source`."""
    files = _old_files(plan)
    if last_write(files):
        return LocalSource(files.directory, log=files.log).open(None)
    return LocalSource(files.database, skip_hash_check=True).open(None)


def may_serve_alone(plan: HostPlan) -> bool:
    """Whether it is worth waiting for etcd after a rollback: its old data opens, and it needs no other host."""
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
    """Raise `RollbackRefused` if no member has old data. The `typed` name of one allows the return to an empty state."""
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
    """The loss of a cluster, from those of its members. The count of the first member includes those of the later ones."""
    return max(losses, key=lambda loss: (loss.needs_name, loss.writes or 0, loss.writes is None))


def refuse_unnamed(losses: Sequence[RollbackLoss], typed: str) -> None:
    """Raise `RollbackRefused` if the rollback needs the name of a member, and the user has `typed` none of them."""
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
    """Raise `RollbackRefused` while another host serves a cluster that does not list this host's old member."""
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
    """The error for a host that stands by and can return to two different states.

    `plan` is the earlier recovery of this host. It has ended (`has_ended`) and made the host a member, or it is unfinished.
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
    """Whether the plan also concerned other hosts."""
    return isinstance(plan, JoinPlan) or (isinstance(plan, RecoverPlan) and bool(plan.others))


def what_remains(plan: HostPlan) -> tuple[str, ...]:
    """The next command after a rollback, as a note. Empty if this host needs no further command.

    If this host had no data before the recovery, its etcd cannot start until the host joins the old cluster.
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
    """The other members of the cluster that `plan` has founded. Hosts of which the plan knew nothing may have joined it."""
    if not isinstance(plan, RecoverPlan):
        return []
    members = {hex_id(member.id): member for member in stored(plan.data_directory).members}
    if members.pop(plan.founder, None) is None:
        return []
    return [own_urls_first(other.client_urls, other.peer_urls)[0] for other in members.values() if other.client_urls]


def _belongs(plan: HostPlan, listed: set[str]) -> bool:
    """Whether the old data of this host still has a place in a cluster with these members."""
    if not isinstance(plan, RecoverPlan | JoinPlan):
        return False
    if not plan.old_member:
        # The disk of this host was empty, so any cluster without the founder counts as the old cluster.
        return bool(plan.founder) and plan.founder not in listed
    return plan.old_member in listed


def _members_at(url: str, credentials: Credentials, clock: Clock) -> set[str] | None:
    """The ids of the members that the etcd at `url` lists; None if nothing answers.

    Raises an error if our credentials are of no use: that etcd runs, and may belong to the recovered cluster.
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
