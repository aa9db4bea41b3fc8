"""The verdict on the cluster as advice for this host: where a member whose data is the problem gets it back from.

`verdict.table` decides. This module only finds the words, and the command that fits the way in which etcd is installed.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from backstay.doctor.cluster_state import state_of
from backstay.doctor.facts import Answer, Facts, Part, Peer, RestoreSource, StoredFacts
from backstay.doctor.repairs.steps import Move, Repair
from backstay.doctor.rule import Advice, Decision
from backstay.doctor.service import doctor_on, etcd_log, restart_steps
from backstay.errors.suggest import OWN, Command, advice, fragment, on_host, options, suggest
from backstay.errors.unknown import Unknown
from backstay.host.discovery import InstallationKind
from backstay.host.discovery.urls import ADVERTISED, DEFAULT_PEER_URL, host_of, initial_cluster, urls_of
from backstay.recover.bootstrap.survivors import DAMAGED, IN_USE, Survivor
from backstay.recover.distributions import Distribution, distribution_of, stop_command
from backstay.recover.host.eligibility import why_k0s_needs_steps
from backstay.recover.peers import join_url_of
from backstay.snapshot.opened.downloads import typed
from backstay.verdict.membership import name_of, serving_without
from backstay.verdict.sources import best_sources
from backstay.verdict.state import FIRST_REVISION, ClusterState, MemberState, Source, at_revision
from backstay.verdict.table import decide
from backstay.verdict.verdicts import Bootstrap, Choose, Conflict, Healthy, Join, Start

_STAND_BY = suggest(OWN, "sudo backstay recover --stand-by")


def restore(facts: Facts) -> Advice:
    """The advice for a cause that lies in the data."""
    if facts.is_of_snapshot and isinstance(facts.stored, StoredFacts):
        look = suggest(OWN, "backstay snapshot verify {}", typed(facts.stored.path))
        return Decision("restore another backup instead of this file", look)
    state = state_of(facts)
    own, verdict = state.members[0], decide(state)
    missing, verdict = (verdict.missing, verdict.otherwise) if isinstance(verdict, Start) else ((), verdict)
    apart = serving_without(own, state.members)
    if isinstance(verdict, Join):
        return join(facts, verdict.kept[0])
    if isinstance(verdict, Healthy) and (strays := [member for member in missing if member.serves]):
        task = f"{strays[0].name} has lost its data, and must join this cluster again"
        return Decision(task, _doctor_on(strays[0], facts))
    if isinstance(verdict, Choose) and verdict.conflict is Conflict.MEMBERS_DIFFER:
        return _compare_members(verdict, facts)
    if apart and not all(member.open_break and len(member.lists) == 1 for member in apart):
        return _choose_side(own, max(apart, key=lambda member: (len(member.lists), member.revision)), facts)
    if own.serves and len(own.lists) > 1:
        task = advice(
            "decide whether the whole cluster shall go back: the plan shows to what. For single objects, use `backstay kube "
            "restore`. If the change was intended, remove the hold that `backstay status` names after the next backup"
        )
        return Decision(task, suggest(OWN, "sudo backstay recover --plan"))
    return restore_alone(facts) if apart else _without_majority(facts)


def _without_majority(facts: Facts) -> Advice:
    """Only a cluster of one member needs nobody else."""
    if facts.server is not None and facts.server.joins:
        return join_server(facts)
    if not facts.peers and not facts.serves and len({name for name, _ in initial_cluster(facts.flags)}) > 1:
        task = advice(
            "if this is the only member, run `sudo backstay recover`; else start the other members, and run doctor again"
        )
        unknown = Unknown("whether the other members in --initial-cluster still exist", "the data lists none")
        return Decision(task, suggest(OWN, "sudo backstay recover --look"), unknown)
    if not facts.peers:
        return restore_alone(facts)
    with_data = [answer for answer in facts.peer_answers if answer.revision > FIRST_REVISION]
    if len(with_data) < len(facts.peers) or not facts.is_recoverable or facts.serves:
        return ask_the_others(facts)
    if len(with_data) == 1:
        return _continue_on(facts, facts.peers[0], with_data[0])
    why = "the other members run, but have no leader yet: repeat this command until it succeeds"
    return suggest(OWN, "sudo backstay recover --join {}", with_data[0].url, note=why)


def _choose_side(own: MemberState, other: MemberState, facts: Facts) -> Decision:
    """Each side may have keys that the other lacks, and a higher revision is not more data."""
    joining = suggest(OWN, "sudo backstay recover --join {} --cluster-name {}", join_url_of(other), own.name)
    task = advice(
        "choose the data to keep; keys that exist only on the other side are lost.{} To keep the cluster of {}: `{}`. To keep "
        "the data or the backups of this host: `sudo backstay recover`",
        "" if own.serves else " Until then, do not start etcd on this host.",
        other.name,
        joining,
    )
    look = (
        suggest(OWN, "sudo backstay keys live --count --endpoints {}", other.url)
        if other.url
        else _doctor_on(other, facts)
    )
    return Decision(task, look)


def _compare_members(verdict: Choose, facts: Facts) -> Decision:
    """A majority may be wrong: two emptied members agree with each other."""
    task = advice(
        "do not compact, defragment or restart etcd. `backstay recover --hosts {}` shows the data of each member, and asks which "
        "one is right",
        ",".join(_host_of(member, facts) for member in verdict.members),
    )
    return Decision(task, suggest(OWN, "sudo backstay ctl endpoint hashkv --cluster -w table"))


def _doctor_on(member: MemberState, facts: Facts) -> Command:
    return doctor_on(_host_of(member, facts), facts)


def _host_of(member: MemberState, facts: Facts) -> str:
    known = (peer.host for peer in facts.peers if peer.name == member.name)
    return next(known, "") or host_of(next(iter(member.peer_urls), member.url)) or member.name


def join(facts: Facts, member: MemberState) -> Advice:
    """Copy all data from a member that has a quorum."""
    distribution = distribution_of(facts.discovery) if facts.discovery is not None else None
    if not facts.is_recoverable and distribution in (None, Distribution.OPENSHIFT):
        steps = "keep its data directory, remove its member from the cluster, add it again, and start it without data"
        how = (
            "as OpenShift's page `Replacing an unhealthy etcd member` says"
            if facts.kind is InstallationKind.OPENSHIFT
            else steps
        )
        look = suggest(OWN, "sudo backstay ctl member list -w table --endpoints {}", join_url_of(member))
        return Decision(
            f"the other members have all data, so do not restore a backup; replace this member: {how}", look
        )
    if not member.url and distribution is None:
        task = f"the cluster serves on {member.name}; to join it, this host must reach its client port"
        return Decision(task, _doctor_on(member, facts))
    # A replacement host has another name and address than the member that it replaces, which the cluster still lists.
    own = {
        facts.installation.name if facts.installation else "",
        *(urls_of(facts.flags, ADVERTISED) or [DEFAULT_PEER_URL]),
    }
    is_listed = any(own & {listed.name, *listed.peer_urls} for listed in member.lists)
    silent = [peer.name for peer in facts.peers if not peer.listens and peer.name in map(name_of, member.lists)]
    replaces = options("--replaces", silent if not is_listed and len(silent) == 1 and facts.server is None else [])
    why = "the other members have a quorum: this host copies all data from them, and keeps its old data aside"
    return suggest(OWN, "sudo backstay recover --join {}{}", join_url_of(member), replaces, note=why)


def join_server(facts: Facts) -> Command:
    """Copy all data from the k3s or RKE2 server that this one joins. A reset would create a second cluster."""
    host = (host_of(facts.server.joins) if facts.server is not None else "") or "HOST"
    why = advice("only if no other server is left, restore this one with `sudo backstay recover --from SOURCE`")
    return suggest(
        OWN, "sudo backstay recover --join {}", f"https://{f'[{host}]' if ':' in host else host}:2379", note=why
    )


def restore_alone(facts: Facts) -> Advice:
    """Create the cluster again on this host, from its own files or from a backup."""
    source = _best_source(facts)
    distribution = distribution_of(facts.discovery) if facts.discovery is not None else None
    if distribution is None and facts.is_recoverable and source is None and not _may_have_source(facts):
        task = advice(
            "doctor has found no backup: bring one to this host, and run `sudo backstay recover --from SOURCE`"
        )
        return Decision(task, suggest(OWN, "sudo backstay recover --plan{}", _which_etcd(facts), note="searches again"))
    if (distribution is None and facts.is_recoverable) or (distribution is not None and source is None):
        return suggest(OWN, "sudo backstay recover{}{}", _named_backup(facts, source), _which_etcd(facts))
    if source is not None and source.part is Part.LOG and facts.installation is not None:
        database = source.path / "member" / "snap" / "db"
        move = Move.aside(database, source.path / "db.before-repair")
        steps = (move, *restart_steps(facts, facts.installation, ()))
        if database.exists():
            return Repair("move the damaged database aside; the log has all its data", steps, moves_data=True)
    if distribution is Distribution.K0S and facts.discovery is not None and not why_k0s_needs_steps(facts.discovery):
        return suggest(OWN, "sudo backstay recover{}{}", _named_backup(facts, source), _which_etcd(facts))
    is_in_use = (
        source is not None and bool(facts.etcd_processes) and source.path.is_relative_to(facts.data_dir or "/dev")
    )
    if distribution is None or source is None:
        return _restore_beside(facts, source, is_in_use=is_in_use)
    if facts.kind is InstallationKind.OPENSHIFT and facts.newest_backup is not None:
        source = RestoreSource(facts.newest_backup.path, 0)  # its script restores only its own backups
    why = f"this prepares the restore of {distribution.title}, and prints its steps"
    prepare = suggest(OWN, "sudo backstay recover --from {}", _with_options(source), note=why)
    return fragment("{} && {}", stop_command(distribution, facts.root), prepare) if is_in_use else prepare


def _may_have_source(facts: Facts) -> bool:
    """Whether `recover` may find what doctor does not read: a repository, or the readable pages of a damaged database."""
    has_pages = isinstance(facts.stored, StoredFacts) and facts.stored.inspection is not None
    return bool(facts.repositories or facts.last_backups or facts.newest_backup or has_pages)


def _restore_beside(facts: Facts, source: RestoreSource | None, *, is_in_use: bool) -> Advice:
    """`recover` cannot stop and start this etcd. So write a new directory, and let a person switch to it."""
    target = Path(f"{facts.data_dir}.restored")
    if target.exists():
        task = f"compare the keys in {target} with what you expect; then stop etcd, and let it use that directory"
        return Decision(task, suggest(OWN, "sudo backstay keys {} --count", target))
    if is_in_use:
        return Decision(
            "stop this etcd, which serves nobody but locks its database; then run doctor again", etcd_log(facts)
        )
    why = "this writes a new directory, and leaves the old one as it is"
    if source is None and facts.newest_backup is not None:
        task = (
            f"neither the data of this member nor {facts.newest_backup.path} is known to contain the other: choose one"
        )
        return Decision(task, suggest(OWN, "sudo backstay keys {} --count", facts.newest_backup.path))
    if source is None and facts.repositories:
        return suggest(OWN, "sudo backstay restore {} --to {}/", facts.repositories[0], target, note=why)
    if source is None or source.part is Part.LOG:
        task = "find a backup, and run doctor with --backups DIR; without one, `backstay snapshot salvage` saves what is left"
        task = task if source is None else "the log has all data: move member/snap/db aside, and run doctor again"
        return facts.backups if isinstance(facts.backups, Unknown) else Decision(task)
    is_backup = facts.data_dir is not None and not source.path.is_relative_to(facts.data_dir)
    later = options(
        "--roll-forward", [facts.data_dir] if facts.data_dir and is_backup and facts.identity.node_id else []
    )
    why += "; if the log does not continue the backup, leave out --roll-forward" if later else ""
    return suggest(
        OWN, "sudo backstay snapshot restore {}{} --data-dir {}", _with_options(source), later, target, note=why
    )


def ask_the_others(facts: Facts) -> Decision:
    """Look at the members that do not answer. Starting them loses nothing, and only a person can know that they are lost."""
    silent = [peer for peer in facts.peers if isinstance(peer.answer, Unknown)] or list(facts.peers)
    first = min(silent, key=lambda peer: peer.listens)
    names = listed(peer.name for peer in silent)
    lost = (
        advice(
            "`sudo backstay recover --stand-by --for NAME` on each host that has its disk (NAME: the member to recover first)"
        )
        if facts.is_recoverable
        else "a restore"
    )
    task: str = advice(
        "run doctor on {}, and start etcd there; only if most members are lost for good, continue with {}", names, lost
    )
    if first.listens:
        task = f"etcd runs on {names}, but does not answer this host: let this host reach the client port, or run doctor there"
    unknown = (
        Unknown(f"the state of {names}", first.answer.why, is_of_peers=True)
        if isinstance(first.answer, Unknown)
        else None
    )
    if not _is_damaged(facts) or first.listens or facts.installation is None or not facts.is_recoverable:
        return Decision(task, doctor_on(first.host, facts), unknown)
    # Each damaged host names the next one in the alphabet, so that the advice does not go in a circle.
    task = advice(
        "start etcd on {}, as doctor there advises. If their data is damaged too, run `sudo backstay recover --look` on "
        "each host, and then doctor here with --seen LINE for each: it chooses the host with the newest data",
        names,
    )
    following = next((peer for peer in silent if peer.name > facts.installation.name), None)
    look = doctor_on(following.host, facts) if following else suggest(OWN, "sudo backstay recover --look")
    return Decision(task, look, unknown)


def _is_damaged(facts: Facts) -> bool:
    return isinstance(facts.stored, StoredFacts) and facts.stored.is_damaged


def from_survivors(facts: Facts) -> tuple[str, Advice]:
    """With the lines of --seen: a summary, and the next step to create the cluster again on the host with the newest data."""
    again = advice("the command below prints a new --seen option; run `backstay doctor` here again, with that option")
    if (running := next((line for line in facts.survivors if line.data == IN_USE), None)) is not None:
        summary = (
            f"Most members are lost. Nobody can tell which has the newest data while the etcd of {running.name} runs"
        )
        return summary, _on(
            running, facts, suggest(OWN, "sudo backstay recover --stand-by --for {}", running.name, note=again)
        )
    lines = {line.name: line for line in facts.survivors}
    empty = (
        Source.of_member(line.name, at_revision(line.revision))
        for line in lines.values()
        if line.revision == FIRST_REVISION
    )
    verdict = decide(ClusterState(members=tuple(line.member for line in lines.values()), sources=tuple(empty)))
    if not isinstance(verdict, Bootstrap):
        task = advice("run `backstay recover --hosts {}`, which compares their data", ",".join(lines))
        return "The members have different histories, so the longest log proves nothing", Decision(task)
    chosen = lines[verdict.founder.name]
    host = "this host" if chosen is facts.survivors[0] else chosen.name
    summary = f"The cluster has lost its majority. The best remaining data is on {host}"
    if not chosen.is_whole:
        summary = "No member has intact data: only a backup can bring the cluster back"
    others = [line for line in facts.survivors if line is not chosen]
    if (free := next((line for line in others if not line.stands_by), None)) is not None:
        return summary, _on(
            free, facts, suggest(OWN, "sudo backstay recover --stand-by --for {}", chosen.name, note=again)
        )
    gone = options("--gone", sorted({peer.name for peer in facts.peers} - set(lines)))
    has_newest_log = all(line.log.last <= chosen.log.last for line in others if line.data == DAMAGED)
    own_dir = facts.data_dir if chosen is facts.survivors[0] else None  # another host may have another path
    source = options("--from", [own_dir] if chosen.is_whole and has_newest_log and own_dir is not None else [])
    then = "the report ends with the command for the other hosts"
    command = suggest(OWN, "sudo backstay recover{}{}{}", source, gone, options("--seen", map(str, others)), note=then)
    return summary, _on(chosen, facts, command)


def continue_alone(facts: Facts, gone: Iterable[str], note: str = "") -> Command:
    """Stop this host's etcd, and let it continue with its own data, without the members that are `gone`."""
    source = options("--from", [facts.data_dir] if facts.data_dir is not None else [])
    return suggest(OWN, "{} && sudo backstay recover{}{}", _STAND_BY, source, options("--gone", gone), note=note)


def listed(names: Iterable[str]) -> str:
    """`a, b and c`."""
    *first, last = names
    return f"{', '.join(first)} and {last}" if first else last


def _continue_on(facts: Facts, peer: Peer, answer: Answer) -> Command:
    """One of two members is not a majority. So the member with the data continues alone, and then this host joins it."""
    stand_by = suggest(OWN, "sudo backstay recover --stand-by --for {}", peer.name)
    gone = options("--gone", [name for name in answer.names if name != peer.name])
    why = f"{peer.name} has all data, and works alone after this; then run the last command of its report on this host"
    there = on_host(peer.host, suggest(OWN, "{} && sudo backstay recover{}", stand_by, gone))
    return fragment("{} && {}", stand_by, there, note=why)


def _best_source(facts: Facts) -> RestoreSource | None:
    """The member's own files or the newest backup, whichever contains the other. None if there is none, or if that is unknown."""
    own, backup = facts.stored.source if isinstance(facts.stored, StoredFacts) else None, facts.newest_backup
    if backup is None:
        return own
    best = best_sources(facts.saved) if isinstance(facts.saved, ClusterState) else []
    if own is not None and len(best) != 1:
        return None
    return own if own is not None and best[0].is_own else RestoreSource(backup.path, backup.revision or 0)


def _named_backup(facts: Facts, source: RestoreSource | None) -> Command:
    """The options for a backup in a directory of --backups. The member's log has the writes since then."""
    if source is None or not any(source.path.is_relative_to(directory) for directory in facts.named_backups):
        return Command("")
    return fragment(" --from {}{}", source.path, Command(" --roll-forward" if facts.identity.node_id else ""))


def _with_options(source: RestoreSource) -> Command:
    return fragment("{}{}", source.path, Command(" --skip-hash-check" if source.part is Part.DATABASE else ""))


def _which_etcd(facts: Facts) -> Command:
    """The option that selects one of two etcds."""
    found = [etcd for etcd in facts.discovery.found if etcd.data_dir is not None] if facts.discovery is not None else []
    return options("--data-dir", [facts.data_dir] if len(found) > 1 and facts.data_dir is not None else [])


def _on(survivor: Survivor, facts: Facts, command: Command) -> Command:
    host = next((peer.host for peer in facts.peers if peer.name == survivor.name and facts.server), survivor.name)
    return command if survivor is facts.survivors[0] else on_host(host, command)
