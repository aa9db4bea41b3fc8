"""Checks that the operator and the other hosts have agreed to a recovery. The operator sees the plan before anything is
changed.

The operator agrees by typing the cluster name. This accepts that newer writes will be lost and that running members
will be left out of the new cluster. The confirmation covers only the cluster that this host's member belongs to.

The other hosts must also agree, even if the operator has confirmed, so that two hosts cannot both bootstrap a new
cluster. A host agrees by going on standby for this host, which counts as a vote. `first_member` decides which votes are
required.
"""

from datetime import UTC, datetime
from typing import assert_never

from backstay import errors
from backstay.errors import BackstayError
from backstay.errors.suggest import OWN, advice, fragment, options, suggest
from backstay.recover.bootstrap.cluster_state import source_of, state_of
from backstay.recover.bootstrap.facts import RecoverFacts, refuse_healthy
from backstay.recover.first_member import VALID_SECONDS, Vote, missing_votes
from backstay.recover.peers import all_hosts_first, join_url_of
from backstay.recover.votes import refuse_bound
from backstay.text.values import hex_id
from backstay.verdict import verdicts
from backstay.verdict.guard import members_to_confirm
from backstay.verdict.membership import name_of
from backstay.verdict.state import FIRST_REVISION, ClusterState, Data, MemberState, Source
from backstay.verdict.table import Request, decide
from backstay.verdict.writes import has_log_of, with_other_history


def wants_name(facts: RecoverFacts) -> bool:
    """Check whether the user must confirm the recovery by typing the cluster name."""
    return replaces_served_data(facts) or bool(facts.running) or objection_to(facts) is not None


def replaces_served_data(facts: RecoverFacts) -> bool:
    """Check whether the operator must confirm, by typing a member's name, before the data of this host's member is replaced."""
    # No confirmation is needed for a reinstalled host, which is recognised by its different CA. Its new cluster has not
    # been used.
    if facts.is_reinstalled:
        return False
    state = state_of(facts)
    return bool(members_to_confirm(state, state.members[:1]))


def refuse_unasked(facts: RecoverFacts, cluster_name: str, gone: tuple[str, ...]) -> None:
    """Raise an error unless the operator and the other hosts have agreed to the recovery.

    The possible errors are `ClusterHealthy`, `MembersRunning`, `DirectoryOutdone`, `HostBound` and
    `MembersUnaccounted`, or `Usage` if `gone` contains an unknown member.
    """
    _refuse_unknown(facts, gone)
    strangers = [member for member in facts.running if member.serves and not _is_in_own_cluster(facts, member)]
    if cluster_name != facts.cluster_name or any(stranger.name not in gone for stranger in strangers):
        refuse_living_majority(facts)
    if cluster_name != facts.cluster_name:
        if replaces_served_data(facts):
            refuse_healthy(facts, cluster_name)
        _refuse_running(facts)
        if (problem := objection_to(facts)) is not None:
            # Check first whether this host has agreed to wait for another host to create the new cluster. That is the
            # more relevant error, because the conflicting data may belong to that host.
            refuse_bound(facts.voter, facts.votes, gone, facts.now)
            raise problem
    # At this point, either the user has confirmed the cluster name or no members are running.
    given_up = {member.name for member in facts.running}
    _refuse_second_founder(facts, given_up.union(gone))


def refuse_living_majority(facts: RecoverFacts) -> None:
    """Raise `ClusterHealthy` if other members are serving requests.

    The error normally suggests joining their cluster. If their cluster is empty but the recovery source contains data,
    it suggests stopping those members instead.
    """
    serving = [member for member in facts.running if member.serves]
    if not serving:
        return
    names = [member.name for member in serving]
    url = join_url_of(serving[0])
    newest = max(member.revision for member in serving)
    first = _all_hosts_first(facts)
    stop_them = (
        f"run `{_vote_here(facts)}` on each of the other hosts. This stops etcd and prints a --seen option. Then "
        "rerun your command on this host with all of those --seen options"
    )
    if newest == FIRST_REVISION < facts.source.revision:
        raise errors.ClusterHealthy(
            f"etcd is running again on {', '.join(names)}, but it has less data than the recovery source",
            where=url,
            why="the running cluster is empty because etcd created it after the disks of these hosts were wiped",
            next_step=f"{first}{stop_them}",
        )
    why = "the cluster on these hosts has quorum: etcd is serving requests that require it"
    if 0 < newest < facts.source.revision:
        why += (
            f"; however, etcd is at revision {newest} and the recovery source is at revision {facts.source.revision}. "
            "Either the running cluster was wiped, or the cluster or the source was restored from a backup"
        )
    founder = options(
        "--founder", sorted(hex_id(member.id) for member in serving[0].lists)[:1] if facts.voter.founder else []
    )
    join = suggest(OWN, "sudo backstay recover --join {}{}", url, founder)
    ways = (
        f"(1) To keep the data in the running cluster, join this host to it: `{join}`. (2) To replace the data on all "
        f"hosts and lose any writes that exist only in the running cluster, first {stop_them}"
    )
    if all(_is_in_own_cluster(facts, member) for member in serving):
        ways += (
            ". (3) If you want the older data but cannot run commands on the other hosts, add "
            f"`{fragment('--cluster-name {}', facts.cluster_name)}` to your command. This option removes those hosts "
            "from the cluster"
        )
    raise errors.ClusterHealthy(
        f"refusing to create a new cluster because the existing cluster is still available on {', '.join(names)}",
        where=url,
        why=why,
        next_step=f"{first}choose one of these options. {ways}",
    )


def _is_in_own_cluster(facts: RecoverFacts, other: MemberState) -> bool:
    """Check whether the WAL on this host belongs to a member of the same cluster as `other`."""
    owner = facts.old.log_owner
    is_listed = any(member.id == owner.node_id for member in other.lists)
    return not facts.old.was_emptied and is_listed and owner.cluster_id == other.cluster_id


def _refuse_running(facts: RecoverFacts) -> None:
    if facts.running:
        names = ", ".join(member.name for member in facts.running)
        raise errors.MembersRunning(
            f"members of the old cluster are still running: {names}",
            where=join_url_of(facts.running[0]),
            next_step=f"{_all_hosts_first(facts)}run `{_vote_here(facts)}` on the other hosts: first on those that "
            "have lost their data, and last on those where etcd is running. On each host, the command stops etcd and "
            "prints a --seen option. Rerun your command on this host with all of these options, so that backstay can "
            "check whether another host has newer data. If you cannot stop etcd on the other hosts, add "
            f"`{fragment('--cluster-name {}', facts.cluster_name)}` to recover without them. Any writes that exist "
            "only on those hosts will then be lost",
        )


def _refuse_unknown(facts: RecoverFacts, gone: tuple[str, ...]) -> None:
    names = [name_of(member) for member in facts.old.others]
    if unknown := [name for name in gone if name not in names]:
        raise errors.Usage(
            f"the cluster has no other member named `{unknown[0]}`",
            where="--gone",
            why=f"the other members are: {', '.join(names) or 'none'}",
        )


def _refuse_second_founder(facts: RecoverFacts, gone: set[str]) -> None:
    refuse_bound(facts.voter, facts.votes, gone, facts.now)
    rivals = (member for member in facts.old.others if not member.is_unstarted_learner)
    members = [facts.voter.name, *map(name_of, rivals)]
    missing = missing_votes(facts.voter, members, facts.votes, gone, facts.now)
    if not missing:
        return
    votes = {vote.host: vote for vote in sorted(facts.votes, key=lambda vote: vote.at)}
    reasons = [_why_not_counted(facts, votes[name]) for name in missing if name in votes]
    if facts.voter.is_open and any(vote.founder == facts.voter.name for vote in facts.votes):
        reasons.append(
            "`backstay recover --stand-by` was run on this host without --for, so a --seen option is required from "
            "every other host"
        )
    raise errors.MembersUnaccounted(
        f"cannot create a new cluster because etcd on {', '.join(missing)} could restart and bring the old cluster back",
        where=facts.cluster_name,
        why="; ".join(reasons) or "this would result in two clusters with different data (split brain)",
        next_step=f"{_all_hosts_first(facts)}{_vote_commands(facts, missing, gone)}",
    )


def _why_not_counted(facts: RecoverFacts, vote: Vote) -> str:
    """Explain why another host's status line, passed with `--seen`, does not count as its consent for this host to
    create the new cluster.
    """
    if vote.has_founded:
        return f"{vote.host} already belongs to a cluster that is newer than this host's data"
    if vote.founder not in ("", facts.voter.name):
        return f"{vote.host} is waiting for {vote.founder} to create the new cluster"
    if vote.at <= facts.voter.voted_at:
        return (
            f"the --seen line from {vote.host} is out of date: it was printed before the latest recovery or "
            "`--stand-by` was started on this host"
        )
    if vote.at and abs(facts.now - vote.at) > VALID_SECONDS:
        printed = datetime.fromtimestamp(vote.at, UTC)
        return (
            f"the --seen line from {vote.host} has expired: it was printed at {printed:%H:%M} UTC and is valid for "
            f"only {VALID_SECONDS // 60} minutes"
        )
    return f"etcd could still be restarted on {vote.host}, because `backstay recover --stand-by` was run there without --for"


def _vote_commands(facts: RecoverFacts, missing: tuple[str, ...], gone: set[str]) -> str:
    """Return instructions for obtaining the missing votes on which member creates the new cluster. If several members
    have identical data, the one with the lowest ID is normally proposed.
    """
    equal = [
        line for line in facts.seen if line.is_whole and line.log.last == facts.last_entry and line.name not in gone
    ]
    first = min(equal, key=lambda line: line.log.owner.node_id, default=None) if facts.adopts_log else None
    if first is not None and first.founder != facts.voter.name and first.log.owner.node_id < facts.old.own.id:
        return f"create the new cluster on {first.name}, which has the same data and a lower member ID: {_vote_for(first.name)}"
    vote, enough = _vote_here(facts), ""
    if len(missing) > 1 and not facts.voter.is_open:
        enough = " (a majority of the members, including this host, is enough)"
    clocks = ""
    if any(given.host in missing and given.at <= facts.voter.voted_at for given in facts.votes):
        clocks = advice(
            ". backstay rejects a --seen line whose timestamp is too old, which can happen if a host's clock has "
            "been wrong. In that case, first run `sudo backstay recover --look` on this host and pass its output to "
            "the other hosts with --seen. Those hosts will then print new --seen lines with a later timestamp"
        )
    return (
        f"run `{vote}` on {', '.join(missing)}{enough}. Then rerun the recovery on this host with each --seen option "
        f"that was printed. If a host is permanently lost, add {options('--gone', missing).strip()}{clocks}"
    )


def _all_hosts_first(facts: RecoverFacts) -> str:
    return all_hosts_first((facts.old.own, *facts.old.others))


def _vote_here(facts: RecoverFacts) -> str:
    """Return the command that another host runs to vote for this host as the founding member."""
    return suggest(OWN, "sudo backstay recover --stand-by --for {}", facts.voter.name)


def _vote_for(founder: str) -> str:
    """Return instructions for bootstrapping the cluster on the host `founder` instead of this one."""
    vote = suggest(OWN, "sudo backstay recover --stand-by --for {}", founder)
    return advice(
        "run `{}` on this host, which prints a --seen option. Then run `sudo backstay recover --seen 'LINE'` on {}, "
        "replacing LINE with the printed value",
        vote,
        founder,
    )


def objection_to(facts: RecoverFacts) -> BackstayError | None:
    """Return an error if another host has newer data than the recovery source or data that conflicts with it, otherwise None."""
    state, source = state_of(facts), source_of(facts)
    confirm = fragment("--cluster-name {}", facts.cluster_name)
    if (other := _newer_member(state, Request(source=source, is_named=facts.choice.is_named))) is not None:
        instead = f"{_all_hosts_first(facts)}create the new cluster on {other.name} instead. To do that, {_vote_for(other.name)}"
        if source.log is None and other.data is Data.WHOLE and has_log_of(state.members[0], other):
            instead = "the newer data is also available on this host; to recover it, omit --from and --at"
        return errors.DirectoryOutdone(
            f"the data on {other.name} is newer than the recovery source",
            where=other.name,
            why=_why_newer(other, source),
            next_step=f"{instead}. To recover the older data anyway, confirm with {confirm}",
        )
    if others := with_other_history(state, source):
        return errors.DirectoryOutdone(
            f"the recovery source conflicts with the data on {', '.join(member.name for member in others)}",
            where=facts.source.description,
            why="one of these copies of the data is corrupt or comes from a disk that was wiped or restored, but "
            "backstay cannot determine which copy",
            next_step=advice(
                "compare the data (`backstay kube diff A B`, `backstay keys FILE`), then recover from the correct "
                "source and add {}",
                confirm,
            ),
        )
    return None


def _newer_member(state: ClusterState, request: Request) -> MemberState | None:
    """Return the member whose data is newer than the recovery source, if any.

    Missing members are ignored here. Other checks cover them: `_refuse_running`, and the rule that the other hosts must
    agree before this host creates the new cluster.
    """
    match verdict := verdicts.if_missing_are_gone(decide(state, request)):
        case verdicts.Bootstrap(newer=newer):
            return newer
        case verdicts.Stranger():
            # Another host appears to belong to a different cluster. Proceed anyway, because the recovery replaces only
            # this host's data, and the `--seen` summaries do not include the other hosts' member lists.
            return None
        case verdicts.Finish() | verdicts.Repair() | verdicts.Reconnect() | verdicts.Refusing() | verdicts.Healthy():
            return None  # The local checks have already detected these cases.
        case verdicts.Choose() | verdicts.Join() | verdicts.NeedsKey() | verdicts.NoSource():
            return None  # The recovery source has already been chosen.
        case _:
            assert_never(verdict)


def _why_newer(other: MemberState, source: Source) -> str:
    if source.log is not None:
        return (
            f"the last Raft entry (term, index) is {tuple(other.log.last)} on {other.name} but "
            f"{tuple(source.log.last)} in the recovery source"
        )
    if other.data is Data.WHOLE:
        return f"{other.name} is at revision {other.revision}, but the snapshot is only at revision {source.fingerprint.revision}"
    return f"the WAL on {other.name} may contain writes that are not in the backup"
