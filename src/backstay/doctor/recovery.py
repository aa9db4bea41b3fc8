"""Turn the cluster health assessment into recovery advice for this host. If a member's data is lost or corrupt, the
advice explains where to restore it from.

The `verdict` package decides which data to use. This module chooses the wording, and a command that suits the way etcd
is installed.
"""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import assert_never

from backstay.doctor.cluster_state import state_of
from backstay.doctor.facts import EarlierHistory, Facts, Part, Refusal, RestoreSource, StoredFacts
from backstay.doctor.live_facts import Peer
from backstay.doctor.repairs.steps import Move, Repair
from backstay.doctor.rule import Advice, Decision
from backstay.doctor.service import DOCTOR, doctor_on, etcd_log, forbid_new_cluster, is_pod_address, restart_steps
from backstay.errors.suggest import NO_COMMAND, OWN, Command, advice, fragment, on_host, options, suggest
from backstay.errors.unknown import Unknown, known
from backstay.history.holds import KeptBackup, LossFinding
from backstay.host import UnitState
from backstay.host.control_plane import KUBELET
from backstay.host.discovery import Installation, InstallationKind
from backstay.host.discovery.urls import ADVERTISED, DEFAULT_PEER_URL, host_of, initial_cluster, urls_of
from backstay.host.service_commands import control
from backstay.https.loopback import is_loopback
from backstay.recover.bootstrap.survivors import NO_LOG, Survivor
from backstay.recover.distributions import Distribution, distribution_of, stop_command
from backstay.recover.host.eligibility import why_k0s_needs_steps
from backstay.recover.join.decision import compare_members
from backstay.recover.peers import join_url_of, use_all_hosts
from backstay.recover.sources.choice import IF_NEVER_USED
from backstay.runtime import file_status
from backstay.snapshot.opened.downloads import typed
from backstay.verdict import verdicts
from backstay.verdict.description import describe
from backstay.verdict.guard import lacks_data, stop_order
from backstay.verdict.member_recovery import MemberRecovery, choose_member_recovery
from backstay.verdict.membership import name_of
from backstay.verdict.sources import best_sources
from backstay.verdict.state import FIRST_REVISION, ClusterState, MemberState, Source, at_revision
from backstay.verdict.table import decide
from backstay.verdict.verdicts import Conflict
from backstay.verdict.writes import is_best_source

_STAND_BY = suggest(OWN, "sudo backstay recover --stand-by")


def restore(facts: Facts) -> Advice:
    """Return the advice for a problem with etcd's data."""
    if facts.is_of_snapshot and isinstance(facts.stored, StoredFacts):
        inspect_command = suggest(OWN, "backstay snapshot verify {}", typed(facts.stored.path))
        return Decision("restore a different backup instead of this file", inspect_command)
    state = state_of(facts)
    own, decided = state.members[0], decide(state)
    missing = decided.missing if isinstance(decided, verdicts.Start) else ()
    match verdict := verdicts.if_missing_are_gone(decided):
        case verdicts.Join(kept):
            return join(facts, kept[0])
        case verdicts.Healthy() if strays := [member for member in missing if member.serves]:
            task: str = advice(
                "{}add {} back to this cluster, because it has lost its data", _recover_first(facts), strays[0].name
            )
            return Decision(task, _doctor_on(strays[0], facts))
        case verdicts.Choose(Conflict.MEMBERS_DIFFER, members=members):
            task = compare_members(",".join(_host_of(member, facts) for member in members))
            return Decision(task, suggest(OWN, "sudo backstay ctl endpoint hashkv --cluster -w table"))
        case verdicts.Reconnect() | verdicts.Repair() | verdicts.Finish():
            return ask_the_others(facts) if facts.peers else Decision(describe(verdict), etcd_log(facts))
        case verdicts.Choose() | verdicts.Stranger() | verdicts.Healthy() | verdicts.Refusing():
            return _choose_data(own, state, facts)
        case verdicts.Bootstrap() | verdicts.NeedsKey() | verdicts.NoSource():
            return _choose_data(own, state, facts)
        case _:
            assert_never(verdict)


def checked(given: Advice, facts: Facts) -> Advice:
    """Make sure that `doctor` does not suggest a recovery that `recover` would refuse to start. If the advice in
    `given` is such a recovery, return the step that must be taken first. Otherwise, return the advice unchanged.
    """
    command = given.inspect_command if isinstance(given, Decision) else given
    if facts.refusal is None or not isinstance(command, Command) or not _begins_recovery(command):
        return given
    is_kubelet_stopped = not isinstance(facts.units, Unknown) and facts.units.get(KUBELET) is UnitState.INACTIVE
    if facts.is_pod and is_kubelet_stopped and (step := _start_kubelet(facts)) is not None:
        return step
    return Decision(before_recovery(facts.refusal))


def before_recovery(refusal: Refusal) -> str:
    """Describe what the operator must do before `recover` will accept this host."""
    return advice("recovery cannot start yet: {}. First, {}", refusal.why, refusal.next_step)


def _begins_recovery(command: Command) -> bool:
    """Check whether `command` starts or plans a recovery on this host.

    The result is False for a `recover` command that only summarises the host's data, puts the host on standby, removes
    a member, or finishes or rolls back an earlier recovery.
    """
    names = command.option_names
    only_stands_by = "--stand-by" in names and names.isdisjoint(("--from", "--gone"))
    is_other_work = only_stands_by or not names.isdisjoint(("--look", "--leave", "--resume", "--rollback"))
    return command.runs("recover") and not command.is_remote and not is_other_work


def _start_kubelet(facts: Facts) -> Advice | None:
    """Return the next step towards starting the kubelet, or None if starting it is unsafe. The kubelet also starts
    etcd, which must not create an empty cluster or serve data from a diverged history.
    """
    if (guard := forbid_new_cluster(facts)) is not None:
        return guard
    if facts.has_no_log or _is_damaged(facts):
        start = control(facts.services, "start", KUBELET.removesuffix(".service"))
        return fragment(
            "{}",
            start,
            note=advice("recovery requires the kubelet; once the kubelet is running, run `{}` again", DOCTOR),
        )
    return None


def _choose_data(own: MemberState, state: ClusterState, facts: Facts) -> Advice:
    """Return the advice for a host that cannot be fixed by rejoining the cluster. `doctor` has not compared the
    backups, so the advice normally lets `recover` choose which backup to restore.
    """
    way, other = choose_member_recovery(state, [peer.name for peer in facts.peers])
    match way:
        case MemberRecovery.CHOOSE_SIDE:
            return _choose_side(own, other, facts)
        case MemberRecovery.REVERT_CLUSTER:
            task = advice(
                "decide whether to roll back the whole cluster; the command below shows the restore point. To "
                "restore individual objects instead, use `backstay kube restore`. If the change was intentional, "
                "wait for the next backup, then remove the hold that keeps the old backup from expiring (see "
                "`backstay status`)"
            )
            return Decision(task, suggest(OWN, "sudo backstay recover --plan"))
        case MemberRecovery.REPLACE_EMPTIED_MEMBERS:
            return restore_alone(facts)
        case _ if facts.server is not None and facts.server.joins:
            return join_server(facts)
        case MemberRecovery.RESTORE_ONLY_MEMBER if own.serves or len(dict(initial_cluster(facts.flags))) <= 1:
            return restore_alone(facts)
        case MemberRecovery.RESTORE_ONLY_MEMBER:
            task = advice(
                "if this is the only member, run `sudo backstay recover`; otherwise, start the other members and run "
                "doctor again"
            )
            unknown = Unknown(
                "whether the other members in --initial-cluster still exist", "they are not listed in the data"
            )
            return Decision(task, suggest(OWN, "sudo backstay recover --look"), unknown)
        case MemberRecovery.CONTINUE_ON_OTHER if facts.is_recoverable:
            return _continue_on(facts, other)
        case MemberRecovery.JOIN_AFTER_ELECTION if facts.is_recoverable:
            why = (
                "the other members are running but have not elected a leader yet; retry this command until it succeeds"
            )
            return suggest(OWN, "sudo backstay recover --join {}", other.url, note=why)
    return ask_the_others(facts)


def _choose_side(own: MemberState, other: MemberState, facts: Facts) -> Decision:
    """Return the advice for an operator who must choose between two diverged sets of data. A higher revision does not
    necessarily mean more data.
    """
    joining = suggest(OWN, "sudo backstay recover --join {} --cluster-name {}", join_url_of(other), own.name)
    task = advice(
        "{}choose which copy of the data to keep, because keys that exist only in the discarded copy will be lost.{} "
        "To keep the cluster that is running on {}, run `{}`. To keep this host's data or backups, run `sudo "
        "backstay recover`",
        _recover_first(facts),
        "" if own.serves else " Until then, do not start etcd on this host.",
        other.name,
        joining,
    )
    inspect_command = (
        suggest(OWN, "sudo backstay keys live --count --endpoints {}{}", other.url, _certificates(facts))
        if other.url
        else _doctor_on(other, facts)
    )
    return Decision(task, inspect_command)


def _certificates(facts: Facts) -> Command:
    """Return the TLS options that `doctor` used to connect. Commands discover these automatically only for this host's etcd."""
    if facts.options is None:
        return NO_COMMAND
    used = facts.options.credentials
    files = {"--cacert": used.cacert, "--cert": used.cert, "--key": used.key}
    return fragment("{}{}{}", *(options(name, filter(None, [file])) for name, file in files.items()))


def doctor_first(facts: Facts) -> str:
    """Return an introductory sentence that suggests running `doctor --hosts`. It is empty if `--hosts` cannot reach the
    other hosts or already covers all of them.
    """
    everywhere = doctor_on_all_hosts(facts)
    return advice("run `{}` to check all hosts. Without SSH, ", everywhere) if everywhere else ""


def doctor_on_all_hosts(facts: Facts) -> Command:
    """Return the `doctor --hosts` command for the whole cluster, or `NO_COMMAND` if `--hosts` cannot reach the other
    hosts or already covers all of them.
    """
    hosts = all_hosts(facts) if facts.examined_hosts <= len(facts.peers) else ""
    return suggest(OWN, "backstay doctor --hosts {}", hosts) if hosts else NO_COMMAND


def _recover_first(facts: Facts) -> str:
    return use_all_hosts(all_hosts(facts)) if facts.is_recoverable else doctor_first(facts)


def all_hosts(facts: Facts) -> str:
    """Return the `--hosts` value that covers all members. The result is empty if there is only one member, or if the
    members are pods or share a host.
    """
    own = [host_of(url) for url in urls_of(facts.flags, ADVERTISED)[:1]]
    hosts = sorted({*own, *(peer.host for peer in facts.peers)} - {"", "localhost"})
    is_apart = len(hosts) > len(facts.peers) > 0 and not any(map(is_pod_address, hosts))
    return ",".join(hosts) if is_apart and not _members_on_this_host(facts) else ""


def other_etcd_first(facts: Facts) -> Decision | None:
    """Advise examining another etcd instance on this host if that instance is one of the unreachable members. Such a
    member is local, so SSH would not help. Return None if there is no such instance.
    """
    silent = {peer.name for peer in facts.peers if not peer.listens}
    return next((examine_other_etcd(etcd) for etcd in _members_on_this_host(facts) if etcd.name in silent), None)


def examine_other_etcd(etcd: Installation) -> Decision:
    """Return the advice to examine another etcd instance on this host."""
    inspect_command = suggest(OWN, "sudo backstay doctor --data-dir {}", etcd.data_dir or "DIR")
    return Decision(f"check the etcd instance `{etcd.name}`, which is also on this host", inspect_command)


def _members_on_this_host(facts: Facts) -> list[Installation]:
    if facts.discovery is None or facts.installation is None:
        return []
    peers = {(peer.name, peer.host) for peer in facts.peers}
    others = facts.discovery.others_than(facts.installation)
    return [
        etcd for etcd in others if any((etcd.name, host_of(url)) in peers for url in urls_of(etcd.flags, ADVERTISED))
    ]


def _doctor_on(member: MemberState, facts: Facts) -> Command:
    return doctor_on(_host_of(member, facts), facts)


def _host_of(member: MemberState, facts: Facts) -> str:
    hosts = (peer.host for peer in facts.peers if peer.name == member.name)
    return next(hosts, "") or host_of(next(iter(member.peer_urls), member.url)) or member.name


def join(facts: Facts, member: MemberState) -> Advice:
    """Return advice that tells the operator to rejoin this host to the cluster, so that it resynchronises all data from
    a member that has quorum.
    """
    distribution = distribution_of(facts.discovery) if facts.discovery is not None else None
    if not facts.is_recoverable and distribution in (None, Distribution.OPENSHIFT):
        steps = (
            "back up its data directory, remove the member from the cluster, add it again and start it with an empty "
            "data directory"
        )
        how = (
            "follow the OpenShift documentation page `Replacing an unhealthy etcd member`"
            if facts.kind is InstallationKind.OPENSHIFT
            else steps
        )
        inspect_command = suggest(OWN, "sudo backstay ctl member list -w table --endpoints {}", join_url_of(member))
        return Decision(
            f"do not restore a backup, because the other members have all the data. Replace this member instead: {how}",
            inspect_command,
        )
    if not member.url and distribution is None:
        task = (
            f"the cluster is running on {member.name}; this host must be able to reach that member's client port "
            "before it can join"
        )
        return Decision(task, _doctor_on(member, facts))
    # A replacement host has a different name and address from the member it replaces, which is still in the member
    # list.
    own = {
        facts.installation.name if facts.installation else "",
        *(urls_of(facts.flags, ADVERTISED) or [DEFAULT_PEER_URL]),
    }
    is_listed = any(own & {listed.name, *listed.peer_urls} for listed in member.lists)
    silent = [peer.name for peer in facts.peers if not peer.listens and peer.name in map(name_of, member.lists)]
    replaces = options("--replaces", silent if not is_listed and len(silent) == 1 and facts.server is None else [])
    why = "the other members have quorum, so this host will move its old data aside and resync from them"
    return suggest(OWN, "sudo backstay recover --join {}{}", join_url_of(member), replaces, note=why)


def join_server(facts: Facts) -> Command:
    """Return the command that resynchronises from the k3s or RKE2 server that this server is configured to join. A
    cluster reset would create a second cluster instead.
    """
    host = (host_of(facts.server.joins) if facts.server is not None else "") or "HOST"
    why = advice(
        "do not restore this server unless all other servers are lost; in that case, run `sudo backstay recover "
        "--from SOURCE`"
    )
    return suggest(
        OWN, "sudo backstay recover --join {}", f"https://{f'[{host}]' if ':' in host else host}:2379", note=why
    )


def restore_alone(facts: Facts) -> Advice:
    """Return advice on how to recreate the cluster on this host, from either the host's own files or a backup."""
    source = _best_source(facts)
    distribution = distribution_of(facts.discovery) if facts.discovery is not None else None
    if distribution is None and facts.is_recoverable and source is None and not _may_have_source(facts):
        task = advice(
            "doctor did not find any backups; copy one to this host and run `sudo backstay recover --from SOURCE`"
        )
        why = "the command below searches for backups again"
        inspect_command = suggest(OWN, "sudo backstay recover --plan{}", _which_etcd(facts), note=why)
        return Decision(_or_start_empty(task, facts), inspect_command)
    if (distribution is None and facts.is_recoverable) or (distribution is not None and source is None):
        return suggest(OWN, "sudo backstay recover{}{}", _named_backup(facts, source), _which_etcd(facts))
    if source is not None and source.part is Part.LOG and facts.installation is not None:
        database = source.path / "member" / "snap" / "db"
        move = Move.aside(database, source.path / "db.before-repair")
        steps = (move, *restart_steps(facts, facts.installation, ()))
        if file_status.exists(database):
            return Repair("move the corrupt database aside; the WAL contains all of its data", steps, moves_data=True)
    if distribution is Distribution.K0S and facts.discovery is not None and not why_k0s_needs_steps(facts.discovery):
        return suggest(OWN, "sudo backstay recover{}{}", _named_backup(facts, source), _which_etcd(facts))
    is_in_use = (
        source is not None and bool(facts.etcd_processes) and source.path.is_relative_to(facts.data_dir or "/dev")
    )
    if distribution is None or source is None:
        return _restore_beside(facts, source, is_in_use=is_in_use)
    if facts.kind is InstallationKind.OPENSHIFT and facts.newest_backup is not None:
        source = RestoreSource(facts.newest_backup.path, 0)  # OpenShift's restore script accepts only its own backups.
    why = f"this prepares the {distribution.title} restore and prints the steps to follow"
    prepare = suggest(OWN, "sudo backstay recover --from {}", _with_options(source), note=why)
    return fragment("{} && {}", stop_command(distribution, facts.root), prepare) if is_in_use else prepare


def _or_start_empty(task: str, facts: Facts) -> str:
    """Append advice for the case that etcd was interrupted during its very first start. The advice is omitted if the
    WAL shows that this member has been in use.
    """
    has_no_log = isinstance(facts.stored, StoredFacts) and facts.stored.log.last == NO_LOG.last
    return advice("{}. {}", task, IF_NEVER_USED) if has_no_log else task


def _may_have_source(facts: Facts) -> bool:
    """Check whether `recover` might find data to restore in a place that `doctor` does not read, such as a backup
    repository or the readable pages of a corrupt database.
    """
    has_pages = isinstance(facts.stored, StoredFacts) and facts.stored.inspection is not None
    return bool(facts.repositories or facts.last_backups or facts.newest_backup or has_pages)


def _restore_beside(facts: Facts, source: RestoreSource | None, *, is_in_use: bool) -> Advice:
    """Return the advice to restore into a new directory and switch to it manually, for an etcd that `recover` cannot
    stop and start.
    """
    target = Path(f"{facts.data_dir or 'etcd'}.restored")
    if file_status.exists(target):
        task = (
            f"check that {target} contains the keys that you expect, then stop etcd and configure it to use that data "
            "directory"
        )
        return Decision(task, suggest(OWN, "sudo backstay keys {} --count", target))
    if is_in_use:
        return Decision(
            "stop this etcd process, which holds the database lock but is not serving clients, then run doctor again",
            etcd_log(facts),
        )
    why = "this writes a new directory and leaves the old one unchanged"
    # etcd is responding but has lost data, so restore the backup that is on hold from before the loss. The latest
    # backup file would not help, because it contains only the data that etcd still has.
    if facts.own_answer is not None and _held_before_losses(facts):
        return _restore_from_repository(facts, target, why)
    if source is None and facts.newest_backup is not None:
        task = (
            f"choose whether to restore this member's data or {facts.newest_backup.path}; each may contain writes "
            "that are missing from the other"
        )
        return Decision(task, suggest(OWN, "sudo backstay keys {} --count", facts.newest_backup.path))
    if source is None and facts.repositories:
        return _restore_from_repository(facts, target, why)
    if source is None or source.part is Part.LOG:
        task = (
            "locate a backup and run doctor with --backups DIR; if there is no backup, use `backstay snapshot "
            "salvage` to recover the remaining data"
        )
        from_log = "the WAL contains all the data; move member/snap/db aside and run doctor again"
        task = _or_start_empty(task, facts) if source is None else from_log
        return facts.backups if isinstance(facts.backups, Unknown) else Decision(task)
    is_backup = facts.data_dir is not None and not source.path.is_relative_to(facts.data_dir)
    later = options(
        "--roll-forward", [facts.data_dir] if facts.data_dir and is_backup and facts.identity.node_id else []
    )
    why += "; omit --roll-forward if there is a gap between the backup and the WAL" if later else ""
    return suggest(
        OWN, "sudo backstay snapshot restore {}{} --data-dir {}", _with_options(source), later, target, note=why
    )


def _restore_from_repository(facts: Facts, target: Path, note: str) -> Advice:
    """Return the command that restores a backup from a repository.

    If etcd has lost data, the latest backup may have been taken after the loss. The command then restores the earlier
    backup that was placed on hold.
    """
    if isinstance(facts.breaks, Unknown):
        return facts.breaks
    held = _held_before_losses(facts)
    if not held:
        return suggest(OWN, "sudo backstay restore {} --to {}/", facts.repositories[0], target, note=note)
    kept = min(held, key=lambda backup: (backup.until, backup.is_plain))
    if kept.is_plain:
        return suggest(OWN, "sudo backstay restore {} --to {}/", kept.source, target, note=note)
    repository = kept.source.removesuffix(f"@{kept.name}")
    return suggest(OWN, "sudo backstay restore {} --at {} --to {}/", repository, kept.name, target, note=note)


def _held_before_losses(facts: Facts) -> list[KeptBackup]:
    return [found.kept for found in known(facts.breaks) if isinstance(found, LossFinding) and found.kept is not None]


def ask_the_others(facts: Facts) -> Decision:
    """Return the advice to check the members that are not responding. Starting them cannot lose data, and only the
    operator can know whether they are permanently lost.
    """
    if (here := other_etcd_first(facts)) is not None:
        return here
    if facts.is_recoverable and facts.peers and all(_was_on_this_host(peer, facts) for peer in facts.peers):
        return _go_on_without_peers(facts)
    silent = [peer for peer in facts.peers if isinstance(peer.answer, Unknown)] or list(facts.peers)
    first = min(silent, key=lambda peer: peer.listens)
    names = listed(peer.name for peer in silent)
    lost = (
        advice(
            "`sudo backstay recover --stand-by --for NAME` on each host, where NAME is the member to recover first. "
            "Start with the hosts that have no data"
        )
        if facts.is_recoverable
        else "a restore"
    )
    task: str = advice(
        "{}run doctor on {} and start etcd there; if etcd is already running, check the firewall. If most members "
        "are permanently lost, the last resort is {}",
        doctor_first(facts),
        names,
        lost,
    )
    if first.listens:
        task = advice(
            "etcd is running on {} but is unreachable from this host: {}run doctor there or allow this host to reach "
            "the client port",
            names,
            doctor_first(facts),
        )
    unknown = (
        Unknown(f"the state of {names}", first.answer.why, is_of_peers=True)
        if isinstance(first.answer, Unknown)
        else None
    )
    if not _is_damaged(facts) or first.listens or facts.installation is None or not facts.is_recoverable:
        return Decision(task, doctor_on(first.host, facts), unknown)
    # This host's data is corrupt, so tell the operator to run doctor on another host. Pick the next host in
    # alphabetical order, so that two hosts with corrupt data do not send the operator back and forth.
    task = advice(
        "{}run doctor on {} and follow its advice to start etcd. If the data there is also corrupt, run `sudo "
        "backstay recover --look` on each host. Then pass each output line to doctor on this host with --seen LINE "
        "to find the most recent data",
        doctor_first(facts),
        names,
    )
    following = next((peer for peer in silent if peer.name > facts.installation.name), None)
    inspect_command = doctor_on(following.host, facts) if following else suggest(OWN, "sudo backstay recover --look")
    return Decision(task, inspect_command, unknown)


def _was_on_this_host(peer: Peer, facts: Facts) -> bool:
    """Check whether `peer` used to run on this host: its address belongs to this host, but nothing is listening there.
    Loopback addresses do not count because they may be tunnels to another host.
    """
    return not peer.listens and peer.host in facts.addresses and not is_loopback(peer.host)


def _go_on_without_peers(facts: Facts) -> Decision:
    """Return advice for a cluster whose missing members all had addresses on this host, so there is no other host to
    check. This can happen if an installer ran a temporary member here.
    """
    names = [peer.name for peer in facts.peers]
    task = advice(
        "member {} is registered with an address on this host, but nothing is listening there. Start that member if "
        "it still exists; otherwise, run `sudo backstay recover{}`",
        listed(names),
        options("--gone", names),
    )
    return Decision(task, suggest(OWN, "sudo backstay recover --plan{}", options("--gone", names)))


def _is_damaged(facts: Facts) -> bool:
    return isinstance(facts.stored, StoredFacts) and facts.stored.is_damaged


def from_survivors(facts: Facts) -> tuple[str, Advice]:
    """Return a summary and the next step for recreating the cluster on the host that has the most recent data.

    The hosts are compared using the `--seen` options that the operator passed. Each option is a one-line description of
    one host's data.
    """
    lines: dict[str, Survivor] = {}
    for line in facts.survivors:
        lines.setdefault(line.name, line)
    members = tuple(line.member for line in lines.values())
    if running := [member for member in members if member.is_running and not lacks_data(member)]:
        summary = (
            "A majority of members are lost. To let doctor determine which member has the latest data, etcd must "
            f"first be stopped on {running[0].name}"
        )
        first = _next_to_stop(
            [*running, *(one for one in members if lacks_data(one) and not lines[one.name].stands_by)]
        )
        # `--stand-by --for` commits a host to the member that will create the new cluster. If several members may have
        # data, the best one is not known yet, so omit `--for` when stopping a member that has no data.
        has_rival = first not in running and sum(not lacks_data(member) for member in members) > 1
        return summary, _stand_by(lines[first.name], "" if has_rival else running[0].name, facts)
    empty = (Source.of_member(one.host, at_revision(one.revision)) for one in members if one.revision == FIRST_REVISION)
    match verdict := verdicts.if_missing_are_gone(decide(ClusterState(members=members, sources=tuple(empty)))):
        case verdicts.Bootstrap(founder):
            return _bootstrap_by_hand(lines[founder.name], list(lines.values()), facts)
        case verdicts.Choose() | verdicts.Stranger() | verdicts.NeedsKey() | verdicts.NoSource():
            summary = (
                "The members' histories have diverged, so the longest Raft log does not necessarily contain all writes"
            )
        case verdicts.Finish() | verdicts.Repair() | verdicts.Reconnect():
            summary = describe(verdict).capitalize()
        case verdicts.Join() | verdicts.Refusing() | verdicts.Healthy():
            summary = (
                "According to the summaries passed with --seen, some members are still accepting requests, so you do "
                "not need to create a new cluster"
            )
        case _:
            assert_never(verdict)
    return summary, Decision(advice("run `backstay recover --hosts {}` to compare the members' data", ",".join(lines)))


def _bootstrap_by_hand(chosen: Survivor, lines: Sequence[Survivor], facts: Facts) -> tuple[str, Advice]:
    """Return a summary and the next step towards creating the new cluster from the `chosen` member.

    The other hosts must first stop etcd with `recover --stand-by`. Once they have done so, the next step is to run the
    recovery on the chosen member's host.
    """
    host = "this host" if chosen is facts.survivors[0] else chosen.name
    summary = f"The cluster has lost quorum. The best surviving copy of the data is on {host}"
    if not chosen.is_whole:
        summary = "None of the members has intact data, so the cluster must be restored from a backup"
    others = {line.name: line for line in lines if line is not chosen}
    # With `--stand-by --for`, a host agrees that a specific member creates the new cluster. At most one host may be on
    # standby without `--for`, so any further such host must run the command again.
    undecided = [line for line in others.values() if not line.founder]
    free = [line for line in others.values() if not line.stands_by or line in undecided[1:]]
    if free:
        return summary, _stand_by(others[_next_to_stop(line.member for line in free).name], chosen.name, facts)
    gone = options("--gone", sorted({peer.name for peer in facts.peers} - {chosen.name, *others}))
    # The data directory may have a different path on another host.
    own_dir = facts.data_dir if chosen is facts.survivors[0] else None
    is_best = is_best_source(chosen.member, tuple(line.member for line in lines))
    source = options("--from", [own_dir] if is_best and own_dir is not None else [])
    then = "when the recovery finishes, it prints the command to run on the other hosts"
    seen = options("--seen", map(str, others.values()))
    return summary, _on(chosen, facts, suggest(OWN, "sudo backstay recover{}{}{}", source, gone, seen, note=then))


def _next_to_stop(members: Iterable[MemberState]) -> MemberState:
    return stop_order(members)[0][0]


def _stand_by(line: Survivor, founder: str, facts: Facts) -> Command:
    note = advice(
        "{}run the command below, then rerun `backstay doctor` on this host with the new --seen option that the "
        "command prints",
        _recover_first(facts),
    )
    vote = options("--for", [founder] if founder else [])
    return _on(line, facts, suggest(OWN, "sudo backstay recover --stand-by{}", vote, note=note))


def continue_alone(facts: Facts, gone: Iterable[str], note: str = "") -> Command:
    """Return the command that stops this host's etcd and restarts it from its existing data, with the members listed in
    `gone` removed from the cluster.
    """
    source = options("--from", [facts.data_dir] if facts.data_dir is not None else [])
    return suggest(OWN, "{} && sudo backstay recover{}{}", _STAND_BY, source, options("--gone", gone), note=note)


def listed(names: Iterable[str]) -> str:
    """Join names in the form `a, b and c`."""
    *first, last = names
    return f"{', '.join(first)} and {last}" if first else last


def _continue_on(facts: Facts, other: MemberState) -> Command:
    """Return the command that restarts the member `other` as a single-member cluster, which this host can join later.
    This is needed because one member of a two-member cluster does not have quorum.
    """
    stand_by = suggest(OWN, "sudo backstay recover --stand-by --for {}", other.name)
    gone = options("--gone", [name for name in map(name_of, other.lists) if name != other.name])
    why = advice(
        "{}restart {} as a single-member cluster, because that member has all the data. When that recovery finishes, "
        "it prints a command to run on this host",
        _recover_first(facts),
        other.name,
    )
    there = on_host(_host_of(other, facts), suggest(OWN, "{} && sudo backstay recover{}", stand_by, gone))
    return fragment("{} && {}", stand_by, there, note=why)


def _best_source(facts: Facts) -> RestoreSource | None:
    """Choose the data to restore from: the member's own files or the latest backup. If both exist, return the one that
    contains all of the other's data, or None if that cannot be established.

    If etcd is known to have lost data, return the backup from before the loss instead.
    """
    own, backup = facts.stored.source if isinstance(facts.stored, StoredFacts) else None, facts.newest_backup
    if backup is None:
        return own
    if isinstance(earlier := facts.earlier, EarlierHistory) and not earlier.suspected:
        return _file_before_loss(facts, earlier)
    best = best_sources(facts.saved) if isinstance(facts.saved, ClusterState) else []
    if own is not None and len(best) != 1:
        return None
    return own if own is not None and best[0].is_own else RestoreSource(backup.path, backup.revision or 0)


def _file_before_loss(facts: Facts, earlier: EarlierHistory) -> RestoreSource | None:
    """Return the backup file that still contains the data that etcd has lost, or None.

    This is the file that revealed the loss when it was compared with etcd. A newer backup may have been taken after
    etcd was wiped.
    """
    intact = [file for file in facts.own_backups if not file.problem]
    proof = (file for file in reversed(intact) if file.path == earlier.source or file.revision == earlier.revision)
    return next((RestoreSource(file.path, earlier.revision) for file in proof), None)


def _named_backup(facts: Facts, source: RestoreSource | None) -> Command:
    """Return the `recover` options for a backup in a `--backups` directory. If the member still has a WAL,
    `--roll-forward` is added to replay the writes made after the backup.
    """
    if source is None or not any(source.path.is_relative_to(directory) for directory in facts.named_backups):
        return Command("")
    return fragment(" --from {}{}", source.path, Command(" --roll-forward" if facts.identity.node_id else ""))


def _with_options(source: RestoreSource) -> Command:
    return fragment("{}{}", source.path, Command(" --skip-hash-check" if source.part is Part.DATABASE else ""))


def _which_etcd(facts: Facts) -> Command:
    """Return the `--data-dir` option if it is needed to select one of several etcd instances on this host."""
    return options("--data-dir", [facts.data_dir] if facts.has_several_etcds and facts.data_dir is not None else [])


def _on(survivor: Survivor, facts: Facts, command: Command) -> Command:
    host = next((peer.host for peer in facts.peers if peer.name == survivor.name and facts.server), survivor.name)
    return command if survivor is facts.survivors[0] else on_host(host, command)
