"""Builds the plan for bootstrapping a cluster. `--plan` prints the plan, the operator confirms it and the journal
stores it.

The functions are pure. The plan contains everything needed to resume the recovery in another process. Durations are
estimated from this host's last restore test, if there has been one.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from pathlib import Path

from backstay import errors
from backstay.backups.restore.drill_times import WITHOUT_A_DRILL, DrillTimes
from backstay.cluster.etcd_binary import EtcdProgram
from backstay.errors.suggest import OWN, advice, options, suggest
from backstay.host.control_plane import API_SERVER, CONTROLLERS, ETCD
from backstay.host.discovery.k0s_snap import K0S_UNIT
from backstay.host.member.data_dir_swap import DirectoryExchange
from backstay.recover.bootstrap.cluster_state import source_of, state_of
from backstay.recover.bootstrap.confirmation import objection_to, replaces_served_data
from backstay.recover.bootstrap.facts import RecoverFacts, RecoverOptions
from backstay.recover.bootstrap.old_cluster import ignores_strangers
from backstay.recover.bootstrap.stale_leases import foreign_lease_notices, lease_notices, longest_stale_ttl
from backstay.recover.data_stamp import DataPosition
from backstay.recover.host import new_host
from backstay.recover.host.facts import HostFacts, of_host, stop_title
from backstay.recover.host.plan import (
    ID_FORMAT,
    Owner,
    PkiAction,
    PlannedStep,
)
from backstay.recover.peers import client_url_of
from backstay.recover.sources.candidate import LocalSource, MemberFiles
from backstay.recover.sources.choice import SourceChoice
from backstay.recover.sources.rows import SourceRow
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.inspection import Trailer
from backstay.snapshot.restore import DEFAULT_BUMP, Changes, Fence, RestorePlan, Target
from backstay.snapshot.restore.plan import bump_after
from backstay.text.notices import Routine, notice_fields
from backstay.text.values import ClusterId, MemberId, hex_id, size_text
from backstay.verdict.membership import name_of
from backstay.verdict.state import Data
from backstay.verdict.writes import count_compared_logs, overlaps_every_majority, why_loss_unknown

__all__ = ["CHANGES", "LOG_BYTES", "Owner", "PlannedStep", "RecoverPlan", "make_plan"]

CHANGES = Changes(bump=DEFAULT_BUMP, clear_alarms=True)
"""The changes applied during the restore. Alarms are cleared because they refer to the old disk and database, and would
prevent the API server from writing.
"""

LOG_BYTES = 64 << 20
"""The disk space that etcd preallocates for its next WAL segment at startup."""

_STOP_SECONDS = 1.5
_START_SECONDS = 0.5
_API_SERVER_SECONDS = 2.0
_RENAME_SECONDS = 0.05
"""Fixed estimates for the steps that a restore test does not measure. They assume that the kubelet or systemd reacts
immediately.
"""
_K0S_STOP_SECONDS = 35.0
_K0S_API_SERVER_SECONDS = 15.0
"""k0s takes longer because it waits for an API server that has lost its etcd, and starts its components sequentially."""


@dataclass(frozen=True, slots=True)
class OtherHost:
    """Another host that may join the new cluster, and a URL of its etcd."""

    name: str
    url: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RecoverPlan(new_host.InstallingPlan):
    """The plan for recovering a cluster on this host. Revisions are main revisions, sizes are in bytes and IDs are
    hexadecimal.

    * `program`: the etcd binary that verifies the restored directory, or None for offline verification.
    * `source`: the display name of the recovery source. `sources` describes it and the next best candidates.
    * `snapshot`: the source's file or directory on this host. A downloaded source is kept in `staging`, which is
      removed at the end.
    * `rolled_with`: a data directory whose WAL is replayed on top of the snapshot file, if any.
    * `snapshot_log`: the location of the WAL to replay. It belongs to `rolled_with`, or to `snapshot` if that is a data
      directory with a separate WAL.
    * `why_incomplete`: the reason why acknowledged writes may be lost. It is empty only if none are lost.
      `why_others_unknown` is the part of the reason that concerns other members and sources.
    * `files`: the files to install on a new host.
    * `founder`, `old_member`: the new and previous IDs of this host's member.
    * `fenced`, `fence_cluster`: the IDs of the old members that are permanently shut out, and the ID of their cluster.
    * `join_url`: the address at which the other hosts (`others`) reach this host to join the new cluster.
    * `addresses`: all addresses at which another host's etcd could respond. The recovery stops if one responds before
      the data directories are swapped.
    * `given_up`: the running members that the operator agreed to abandon by confirming the cluster name. A response
      from one of these does not stop the recovery.
    """

    snapshot: Path
    snapshot_size: int
    skip_hash_check: bool
    initial_cluster: str
    cluster_token: str
    program: EtcdProgram | None
    revision_before: int
    revision_after: int
    is_healthy: bool
    changes: tuple[str, ...]
    snapshot_log: Path | None = None
    adopts_log: bool = False
    founder: str = ""
    old_member: str = ""
    fence_cluster: str = ""
    fenced: tuple[str, ...] = ()
    others: tuple[OtherHost, ...] = ()
    join_url: str = ""
    addresses: tuple[OtherHost, ...] = ()
    given_up: tuple[str, ...] = ()
    source: str = ""
    sources: tuple[SourceRow, ...] = ()
    rolled_with: Path | None = None
    why_incomplete: str = "this recovery was planned by an earlier version of backstay"
    why_others_unknown: str = ""
    lasting_keys: int = 0
    is_of_kubernetes: bool = True
    missing_keys: int | None = None
    """The number of keys in `newest_backup` that are missing from the recovery source, excluding keys that expire."""
    newest_backup: str = ""
    compared: tuple[str, ...] = ()
    """The IDs of the candidate sources that were compared, for the `RecoveryRecord`."""
    continued_backups: tuple[str, ...] = ()
    given_up_backups: tuple[str, ...] = ()
    counted_keys: int | None = None
    """The number of restored etcd keys, counted in the same way as in the check for mass deletions. This field,
    `continued_backups` and `given_up_backups` are copied to the `RecoveryRecord`.
    """
    is_built: bool = False
    """Whether the source has already been restored, in which case `snapshot` is the resulting data directory.
    `new_data.build` does this before the recovery journal is created.
    """
    is_timed_by_drill: bool = False
    drilled_sha256: str = ""
    """The source's SHA-256, if the same data has passed a restore test with `program`. In that case, the test is not
    repeated during the recovery.
    """
    dropped_ttl: int = 0
    """The TTL threshold in seconds for dropping leases. Leases with a TTL up to this value are dropped together with
    their keys.
    """
    source_age: float = 0.0
    """The age of the recovery source in seconds, as used to decide which leases to drop, or 0 if unknown."""
    gone: tuple[str, ...] = ()
    """The names of the hosts in `others` that are not expected to join. Either the operator has declared the host lost,
    or its etcd member never started.
    """
    old_position: DataPosition | None = None
    """The last WAL entry and the revision of the data that the recovery will replace.

    This is None if etcd is still serving user data, because both values can then keep changing. By confirming such a
    plan, the operator also accepts the loss of any further writes.
    """
    pki: PkiAction = PkiAction.NONE
    is_reinstalled: bool = False
    pki_doubt: str = ""
    """The reason why the operator must decide whether to restore the saved certificates and keys."""
    omissions: tuple[str, ...] = ()
    """The parts of the backed-up control plane that cannot be restored. They are also included in `notices`."""

    @property
    def expected(self) -> tuple[OtherHost, ...]:
        """The hosts that are expected to join the new cluster."""
        return tuple(host for host in self.others if host.name not in self.gone)

    @property
    def local(self) -> LocalSource:
        """The location of the recovery source on this host."""
        if self.rolled_with is None:
            return LocalSource(self.snapshot, self.skip_hash_check, self.snapshot_log)
        return LocalSource(
            self.snapshot, self.skip_hash_check, rolled_with=MemberFiles.of(self.rolled_with, self.snapshot_log)
        )

    @property
    def own(self) -> MemberFiles:
        """The paths of the data files of this host's member."""
        return MemberFiles.of(self.data_directory, self.log_directory)

    @property
    def targets(self) -> tuple[Target, ...]:
        """The directories that the restore writes."""
        return (Target(self.cluster_name, self.data_target, self.log_target),)

    @property
    def join_command(self) -> str:
        """The command that the other hosts run to join the new cluster."""
        # Include the `--gone` options so that the joining hosts also know which members are permanently lost and do not
        # expect them.
        gone = options("--gone", self.gone if self.expected else ())
        return suggest(OWN, "sudo backstay recover --join {} --founder {}{}", self.join_url, self.founder, gone)


def make_plan(facts: RecoverFacts, options: RecoverOptions, began: datetime, host_root: Path) -> RecoverPlan:
    """Build the recovery plan. `began` must be a time before `facts` was gathered.

    Raises `TargetFull` if there is not enough disk space to store the restored database next to the old one.
    """
    identifier = began.strftime(ID_FORMAT)
    data_target, log_target, exchanges = target_directories(facts, identifier)
    changes = replace(CHANGES, bump=bump_after(facts.served_revision, facts.source.revision))
    why_others_unknown = why_loss_unknown(state_of(facts), source_of(facts)) or facts.choice.why_not_newest
    why_incomplete = facts.choice.why_incomplete or why_others_unknown
    age = _age(facts.choice, began) if options.confirmed_age is None else options.confirmed_age
    stale_ttl = longest_stale_ttl(facts.source, age, is_complete=not why_incomplete)
    changes = replace(changes, dropped_ttl=0 if options.keeps_leases else stale_ttl)
    source = facts.source
    if source.trailer is Trailer.NOT_COMPARED and not options.skip_hash_check:
        # The source was built from a member's database, which has no SHA-256 trailer.
        source = replace(source, trailer=Trailer.NOT_DUE)
    restore = snapshot_restore.make_plan(
        source,
        changes,
        facts.cluster,
        (Target(facts.cluster.members[0].name, data_target, log_target),),
        offers_options=False,
    )
    why_offline = _why_offline(facts, options)
    program = None if why_offline else options.program
    (member,) = facts.cluster.members
    fence, host = facts.cluster.fence, of_host(facts, began, host_root)
    choice, local, rolled_with = facts.choice, facts.choice.local, facts.choice.local.rolled_with
    staging = staging_beside(data_target, identifier)
    snapshot = local.path.absolute()
    if local.fetched is not None and snapshot.is_relative_to(local.fetched):
        snapshot = staging / snapshot.relative_to(local.fetched)
    files = options.new_files.to_install() if options.new_files is not None else ()
    times = (options.drill_times or WITHOUT_A_DRILL).scaled_to(facts.source.file_size)
    steps = _steps(facts, restore, program, exchanges, host["aside"], times, is_drilled=options.is_drilled)
    pki = options.lockout.action(options.pki)
    steps = _with_pki(steps, pki)
    omissions = (*options.lockout.notices, *(options.lockout.change.omitted if pki is PkiAction.RESTORE else ()))
    notices = [*omissions, *_notices(facts, restore, why_offline, options)]
    notices += lease_notices(facts.source, stale_ttl, is_complete=not why_incomplete, keeps_all=options.keeps_leases)
    notices += foreign_lease_notices(choice.foreign_leased_keys, is_complete=not why_incomplete)
    if options.new_files is not None:
        steps = new_host.with_installation(steps, files, before="stop")
        notices += new_host.notices(options.new_files, facts.etcd, began)
    serves_users = facts.is_healthy and choice.own_data is not Data.NONE
    return RecoverPlan(
        **host,
        source=choice.name,
        sources=_rows(choice, why_others_unknown),
        staging=staging if local.fetched is not None else None,
        rolled_with=rolled_with.directory if rolled_with is not None else None,
        why_incomplete=why_incomplete,
        dropped_ttl=changes.dropped_ttl,
        source_age=age.total_seconds() if age is not None else 0.0,
        why_others_unknown=why_others_unknown,
        files=files,
        reminders=options.new_files.reminders if options.new_files is not None else options.lockout.notices,
        pki=pki,
        pki_doubt=options.lockout.doubt,
        omissions=omissions,
        is_reinstalled=facts.is_reinstalled,
        lasting_keys=choice.lasting_keys,
        is_of_kubernetes=bool(facts.source.kubernetes_prefix) or facts.api_server_port is not None,
        missing_keys=choice.missing_keys,
        newest_backup=choice.newest_backup,
        compared=choice.compared,
        continued_backups=choice.continued,
        given_up_backups=choice.given_up,
        counted_keys=choice.counted_keys,
        is_built=choice.unread is not None,
        is_timed_by_drill=options.drill_times is not None,
        drilled_sha256=facts.source.sha256 if options.is_drilled else "",
        snapshot=snapshot,
        snapshot_size=facts.source.file_size,
        skip_hash_check=local.skip_hash_check,
        cluster_name=member.name,
        initial_cluster=",".join(f"{member.name}={url}" for url in member.peer_urls),
        cluster_token=facts.cluster.token,
        data_target=data_target,
        log_target=log_target,
        exchanges=exchanges,
        program=program,
        revision_before=restore.revision_before,
        revision_after=restore.revision_after,
        is_healthy=facts.is_healthy,
        steps=tuple(steps),
        changes=restore.changes,
        **notice_fields(notices),
        situation=_situation(facts, options),
        snapshot_log=rolled_with.log if rolled_with is not None else local.log,
        adopts_log=facts.adopts_log,
        founder=hex_id(member.id),
        old_member=hex_id(facts.old.own.id) if facts.old.own.id else "",
        fence_cluster=hex_id(fence.cluster_id) if fence is not None else "",
        fenced=tuple(map(hex_id, fence.removed)) if fence is not None else (),
        others=tuple(OtherHost(name_of(other), client_url_of(other, facts.etcd)) for other in facts.old.joining),
        gone=_gone(facts, options),
        old_position=None if serves_users else facts.position,
        join_url=facts.join_url,
        addresses=tuple(_addresses(facts)),
        given_up=tuple(member.name for member in facts.running),
    )


def _with_pki(steps: list[PlannedStep], pki: PkiAction) -> list[PlannedStep]:
    """Add the step that restores the certificates and keys, if required. It is placed before the directory swap, while
    all components are stopped.
    """
    if pki is not PkiAction.RESTORE:
        return steps
    title = "restore the saved CAs, certificates, kubeconfigs and flags (keeping the replaced files), then restart the kubelet"
    before = [step.name for step in steps].index("exchange")
    return [*steps[:before], PlannedStep("pki", title, 1.0), *steps[before:]]


def _gone(facts: RecoverFacts, options: RecoverOptions) -> tuple[str, ...]:
    """Return the members that are not expected to join. These include members that never started, because they have no
    name that would identify a host.
    """
    seen = {line.name for line in facts.seen}
    lost = (member for member in facts.old.joining if not member.name or member.name in options.gone)
    return tuple(name_of(member) for member in lost if member.name not in seen)


def _age(choice: SourceChoice, now: datetime) -> timedelta | None:
    return now - choice.saved_at if choice.saved_at is not None else None


def _rows(choice: SourceChoice, why_others_unknown: str) -> tuple[SourceRow, ...]:
    """Return the candidate sources, each with an estimate of how much data a recovery from it would lose. The estimates
    are relative to this member's last write, so they are omitted if other members may have newer writes.
    """
    if why_others_unknown:
        return tuple(replace(row, lost_seconds=None, lost_revisions=None) for row in choice.rows)
    best, *others = choice.rows
    return (best if choice.why_incomplete else replace(best, lost_seconds=0, lost_revisions=0), *others)


def _addresses(facts: RecoverFacts) -> Iterator[OtherHost]:
    for member in facts.old.others:
        for url in dict.fromkeys((*member.client_urls, client_url_of(member, facts.etcd), *member.peer_urls)):
            if url:
                yield OtherHost(name_of(member), url)


def target_directories(facts: HostFacts, identifier: str) -> tuple[Path, Path | None, tuple[DirectoryExchange, ...]]:
    """Return the paths of the new data directory and its WAL, and the directory swaps that put them into use."""
    data, log = facts.data_directory, facts.log_directory
    if facts.is_mount_point:
        # Files cannot be renamed across a mount point, so keep both the old and the new data inside it.
        target = data / f"recover-{identifier}"
        exchanges = [DirectoryExchange.of(data / "member", identifier, target / "member")]
    else:
        parts = _owned_by_etcd(data, None if facts.is_log_on_other_mount else log)
        exchange = DirectoryExchange.of(data, identifier, parts=parts)
        target, exchanges = exchange.restored, [exchange]
    if log is None:
        return target, None, tuple(exchanges)
    inside = next(
        (directory_exchange for directory_exchange in exchanges if log.is_relative_to(directory_exchange.live)), None
    )
    if inside is not None and not facts.is_log_on_other_mount:  # A rename cannot cross file systems.
        return target, inside.restored / log.relative_to(inside.live), tuple(exchanges)
    exchanges.append(DirectoryExchange.of(log, identifier))
    return target, exchanges[-1].restored, tuple(exchanges)


def _owned_by_etcd(data: Path, log: Path | None) -> tuple[str, ...]:
    """Return the paths within the data directory that a recovery replaces. The WAL is listed first, as in
    `HostMember.exchange_data`.
    """
    if log is not None and log.is_relative_to(data) and not log.is_relative_to(data / "member"):
        return (str(log.relative_to(data)), "member")
    return ("member",)


def staging_beside(data_target: Path, identifier: str) -> Path:
    """Return the staging directory for the data that a recovery fetches."""
    return data_target.with_name(data_target.name.replace(f"recover-{identifier}", f"source-{identifier}"))


def can_be_guarded(facts: HostFacts) -> bool:
    """Check whether etcd is configured by a static pod manifest or systemd unit that backstay can edit. backstay does
    not modify the configuration of other containers or pods.
    """
    return any(part.name == ETCD and part.supervisor.has_files for part in facts.components)


def guard_step(facts: HostFacts) -> PlannedStep:
    """Return the step that prevents etcd on this host from bootstrapping a new cluster if it starts with an empty disk."""
    where = (
        f"in {facts.etcd.manifest}" if facts.etcd.manifest is not None else f"in the configuration of {facts.etcd.unit}"
    )
    return PlannedStep(
        "seal",
        f"add a setting {where} that prevents etcd from creating a new cluster if it ever starts with an empty disk",
        1.0,
    )


def exchange_title(exchanges: Sequence[DirectoryExchange], adjective: str) -> str:
    """Return the plan's description of the step that swaps in the new data directory."""
    renames = (one for exchange in exchanges for one in exchange.renames)
    return "move " + "; ".join(
        f"{one.live} to {one.kept} and replace it with the {adjective} directory" for one in renames
    )


def needed_bytes(size: int, local: LocalSource) -> int:
    """Return the free disk space required to restore a database of `size` bytes. Rolling forward with a WAL also
    requires a temporary file of the same size.
    """
    return size * (1 if local.rolled_with is None else 2) + LOG_BYTES


def _why_offline(facts: RecoverFacts, options: RecoverOptions) -> str:
    """Return the reason why the restored directory cannot be tested with a real etcd before use, or an empty string if
    it can. Raises `TargetFull` if the restored data does not fit on the disk.
    """
    needed = needed_bytes(facts.source.file_size, facts.choice.local)
    if facts.choice.unread is not None:
        needed += facts.choice.unread.spilled_bytes
    if facts.disk is not None and facts.disk.is_read_only:
        raise errors.TargetUnwritable(
            f"`{facts.disk.mount_point}` is mounted read-only, so backstay cannot restore data there",
            where=str(facts.data_directory),
            next_step="check `dmesg` for disk errors, remount the file system read-write, then rerun the command",
        )
    if facts.disk is not None and facts.disk.available < needed:
        raise errors.TargetFull(
            f"not enough disk space for the restored data on the file system of `{facts.data_directory}`",
            where=facts.disk.mount_point,
            why=f"{size_text(needed)} required, but only {size_text(facts.disk.available)} available",
            next_step="free up disk space, for example by moving old backups to another disk or removing container "
            "images that you can pull again, then rerun the command. Do not delete any etcd files, including old "
            ".wal files",
        )
    if options.program is None:
        return "no etcd binary was found on this host (specify one with --etcd)"
    if (
        not options.is_drilled
        and facts.disk is not None
        and facts.disk.available < 2 * (facts.source.file_size + LOG_BYTES)
    ):
        return "there is not enough disk space for the copy"
    return ""


def _steps(
    facts: RecoverFacts,
    restore: RestorePlan,
    program: EtcdProgram | None,
    exchanges: tuple[DirectoryExchange, ...],
    aside: Path,
    times: DrillTimes,
    *,
    is_drilled: bool,
) -> list[PlannedStep]:
    serving = times.start + times.compare
    names = [component.name for component in facts.components]
    check = PlannedStep(
        "check", f"check that {restore.source} is unchanged and that there is enough disk space", _RENAME_SECONDS
    )
    is_k0s = facts.etcd.unit == K0S_UNIT
    stop = PlannedStep("stop", stop_title(facts, aside), _K0S_STOP_SECONDS if is_k0s else _STOP_SECONDS)
    steps = [
        PlannedStep(
            "restore",
            f"restore into {exchanges[0].restored} (revision bumped from {restore.revision_before} to "
            f"{restore.revision_after})",
            times.restore,
        ),
    ]
    if program is None:
        steps.append(
            PlannedStep(
                "prove", "verify the restored directory offline (structure, records and HashKV)", _RENAME_SECONDS
            )
        )
    elif is_drilled:
        what = f"check that the data is the same as the data that passed an earlier restore test with {program.title}"
        steps.append(PlannedStep("prove", what, _RENAME_SECONDS))
    else:
        what = f"start {program.title} on a copy of the data, using private ports, and compare the revision, HashKV and keys"
        steps.append(PlannedStep("prove", what, serving))
    # Restore before stopping any component, so that a failed restore does not cause downtime. If etcd is writing to the
    # source, it must be stopped first.
    steps = [check, stop, *steps] if facts.is_source_in_use else [check, *steps, stop]
    steps.append(PlannedStep("exchange", exchange_title(exchanges, "restored"), _RENAME_SECONDS))
    if facts.etcd.start_command:
        return steps
    if facts.old.joining and can_be_guarded(facts):
        steps.append(guard_step(facts))
    seconds = _START_SECONDS + (serving if is_drilled else times.start)
    steps.append(
        PlannedStep(ETCD, f"start etcd and wait until {facts.etcd.endpoint} serves the restored data", seconds)
    )
    if API_SERVER in names:
        where = f"https://{facts.api_server_address}:{facts.api_server_port}/readyz"
        seconds = _K0S_API_SERVER_SECONDS if is_k0s else _API_SERVER_SECONDS
        steps.append(PlannedStep(API_SERVER, f"start {API_SERVER} and wait until {where} returns 200", seconds))
    if rest := [name for name in CONTROLLERS if name in names]:
        steps.append(PlannedStep("controllers", f"start {' and '.join(rest)}", _RENAME_SECONDS))
    return steps


def _situation(facts: RecoverFacts, options: RecoverOptions) -> str:
    name, data = facts.cluster_name, facts.choice.own_data
    if options.new_files is not None:
        return _situation_without_control_plane(facts)
    if facts.is_reinstalled:
        return f"host {name} was reinstalled, and its etcd created a new cluster"
    if facts.is_database_removed:
        return f"etcd on {name} is running, but its database is missing from the data directory"
    if facts.is_healthy:
        return f"etcd on {name} is running, " + (
            "but it is empty" if data is Data.NONE else "and this recovery will replace its data"
        )
    sentences = {Data.DAMAGED: f"the etcd data on {name} is corrupt", Data.NONE: f"etcd on {name} has no data"}
    return sentences.get(data, f"etcd on {name} is not serving requests")


def _situation_without_control_plane(facts: RecoverFacts) -> str:
    data = {Data.NONE: "and there is no etcd data", Data.DAMAGED: "and the etcd data is corrupt"}
    condition = data.get(facts.choice.own_data, f"but the etcd data is still in {facts.data_directory}")
    return f"the control-plane manifests are missing on this host, {condition}"


def _notices(facts: RecoverFacts, restore: RestorePlan, why_offline: str, options: RecoverOptions) -> list[str]:
    """Return the notices to show with the plan.

    Notices about other hosts are included only if the operator recovers the hosts manually, one at a time. A multi-host
    plan already covers them.
    """
    notices, is_by_hand = [*facts.choice.notices, *facts.warnings], not options.is_stopped_first
    if facts.etcd.start_command and facts.etcd.process:
        notices.append("etcd was started manually, so you must stop it first")
    elif is_by_hand and replaces_served_data(facts):
        notices.append(
            Routine(
                f"the cluster that `{facts.cluster_name}` belongs to is still available ({facts.why_healthy}); to "
                "replace the cluster's data, you must confirm by typing the name of this host's etcd member"
            )
        )
    # Add a notice if another host has newer or conflicting data. This is normally an error, but the operator would not
    # see the error if --cluster-name was passed in advance.
    if is_by_hand and (objection := objection_to(facts)) is not None:
        notices.append(objection.what)
    if facts.is_database_removed and not facts.etcd.start_command:
        notices.append(
            advice(
                "backstay cannot preserve the database that etcd has open, so a rollback will not restore it. To "
                "keep every write, stop etcd's clients first, then save a snapshot (`sudo backstay snapshot save "
                "FILE`) and use it as the source"
            )
        )
    if why_offline:
        notices.append(
            Routine(f"the restored data will be verified offline instead of by starting etcd on a copy: {why_offline}")
        )
    has_api_server = any(component.name == API_SERVER for component in facts.components)
    if facts.source.kubernetes_prefix and facts.other_api_servers:
        notices.append(
            f"backstay will not stop the kube-apiserver on this host (process {facts.other_api_servers[0]}). If that "
            "API server uses this etcd, stop the API servers on all hosts before the recovery and restart them "
            "afterwards"
        )
    elif is_by_hand and facts.source.kubernetes_prefix and not has_api_server:
        notices.append(
            "no API server is running on this host; stop the API servers on the other hosts before the recovery, and "
            "restart them afterwards"
        )
    if facts.etcd.unit == K0S_UNIT and facts.choice.why_incomplete:
        notices.append(
            "k0s applies whatever is currently in its `manifests` directory. If a file or object was removed from "
            "that directory by mistake, put it back first; otherwise, k0s will delete the restored objects again"
        )
    if facts.old.joining and is_by_hand:
        notices += _of_others(facts, _gone(facts, options))
    if facts.rivals:
        listed = ", ".join(map(str, facts.rivals))
        notices.append(
            "the kubelet also runs these duplicate manifests, so backstay will permanently move them out of the "
            f"manifest directory: {listed}"
        )
    if is_by_hand and facts.choice.is_named and facts.other_directories:
        listed = ", ".join(map(str, facts.other_directories))
        notices.append(
            Routine(f"other data directories were found next to the etcd data directory and will not be used: {listed}")
        )
    notices += restore.notices
    return notices


def _of_others(facts: RecoverFacts, gone: tuple[str, ...]) -> Iterator[str]:
    names = ", ".join(name_of(member) for member in facts.old.joining)
    if expected := ", ".join(name_of(member) for member in facts.old.joining if name_of(member) not in gone):
        yield Routine(
            f"the new cluster will have only one member, so it cannot survive a disk failure until {expected} have "
            "joined. The join command is shown at the end of the report"
        )
    source = source_of(facts)
    compared, voters = count_compared_logs(state_of(facts), source)
    if facts.adopts_log and not overlaps_every_majority(compared, voters, source):
        yield advice(
            "only {} of {} members were compared, so any writes that exist only on the other members will be lost. "
            "To compare the other members, run `backstay recover --look` on each host whose disk is intact. Then "
            "pass each line of output to this command with --seen",
            compared,
            voters,
        )
    if facts.running:
        running = ", ".join(member.name for member in facts.running)
        yield (
            "these running members will be removed from the cluster, and all writes that they received after the "
            f"snapshot will be lost: {running}"
        )
    if facts.cluster.fence is None:
        why = "the old cluster ID was not found in any WAL"
        if not ignores_strangers(facts.etcd.version):
            why = f"etcd {facts.etcd.version or '(version unknown)'} accepts Raft messages that are addressed to other members"
        yield (
            f"never start etcd with the old data on {names}, because the old member would not detect its removal from "
            f"the cluster ({why})"
        )


def cluster_of(plan: RecoverPlan) -> snapshot_restore.NewCluster:
    """Return the configuration of the new cluster that the plan bootstraps."""
    cluster = snapshot_restore.new_cluster(plan.initial_cluster, plan.cluster_token)
    if not plan.fenced:
        return cluster
    removed = tuple(MemberId(int(fenced_id, 16)) for fenced_id in plan.fenced)
    return replace(cluster, fence=Fence(ClusterId(int(plan.fence_cluster, 16)), removed))
