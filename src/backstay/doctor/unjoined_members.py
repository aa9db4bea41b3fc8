"""Members that have not joined their cluster: the reason, and the next command.

etcd compares --initial-cluster with the cluster's list of members, and ends if they differ. Its message contains the whole list,
so the right value can be written. Pure, except that the settings files are searched for a value. Called by the rules.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlsplit

from backstay.doctor import commands, setting_commands, supervisor
from backstay.doctor.facts import Facts, RestoreSource
from backstay.doctor.member_replacement import is_by_hand
from backstay.doctor.quorum import describe_lost_quorum
from backstay.doctor.wrong_settings import ADVERTISED, DEFAULT_PEER_URL
from backstay.errors.suggest import Command, arguments, on_host, options, split_note
from backstay.errors.suggest import fragment as suggest
from backstay.host.discovery import InstallationKind
from backstay.text.values import hex_id

_RECOVERABLE = (InstallationKind.STATIC_POD, InstallationKind.SYSTEMD)
_OTHER_LIST = "error validating peerURLs"
_NO_ANSWER = "could not retrieve cluster information"
_REASON = re.compile(f"{_OTHER_LIST}|{_NO_ANSWER}|has already been bootstrapped")
_LISTED = re.compile(r"PeerURLs:\[([^\]]*)\][^}]*\} Attributes:\{Name:(\S*) ClientURLs:")
"""A member in the message of etcd: its peer addresses, and its name, which is empty until the member has started."""


def describe(otherwise: str) -> Callable[[Facts], str]:
    """The sentence with etcd's own reason why this member does not join; `otherwise` if its log has none."""

    def sentence(facts: Facts) -> str:
        reason = _reason(facts)
        if _OTHER_LIST in reason:
            listed = ", ".join(url for urls, _ in _LISTED.findall(reason) for url in urls.split())
            has = f" ({listed})" if listed else ""
            return f"etcd has no data and cannot join: --initial-cluster does not list the same members as the cluster{has}"
        if (_NO_ANSWER in reason and facts.is_new) or (facts.others and _is_unanswered(facts)):
            return "etcd has no data, and its settings let it join a cluster, but no member of that cluster answers"
        return otherwise

    return sentence


def join_again(facts: Facts) -> str:
    """Correct --initial-cluster if the cluster already expects this host. Otherwise copy or restore the data."""
    installation, reason = facts.installation, _reason(facts)
    if installation is not None and _NO_ANSWER in reason and facts.is_new:
        why = (
            "if no member of this cluster has ever run, write new in place of existing on each host, and start etcd there; if "
            "other members have data, start those first"
        )
        pattern = setting_commands.pattern_of("--initial-cluster-state")
        return suggest("sudo grep -inE {} {}", pattern, arguments(setting_commands.sources_of(facts)), note=why)
    if installation is not None and installation.kind in _RECOVERABLE and facts.others and _is_unanswered(facts):
        return _look_for_data(facts, installation.name)
    right = _right_list(facts, reason)
    if right and (written := setting_commands.write_setting(facts, "initial-cluster", right)):
        why = "this is the cluster's list of members; it has this host already, and waits for its first start"
        return suggest("{}{}", written, supervisor.and_start(facts), note=why)
    command = commands.bring_back(facts)
    if is_by_hand(facts) or not _is_restored_alone(facts):
        return command
    typed, _ = split_note(command)
    data_dir = facts.data_dir or Path("DIRECTORY")
    everywhere = suggest("sudo backstay recover --from {}", data_dir)
    why = (
        "this copies the data of the other members, and keeps that of this host in another directory; if somebody has restored a "
        f"backup here for the whole cluster: {everywhere}"
    )
    return suggest("{}", typed, note=why)


def _is_unanswered(facts: Facts) -> bool:
    """Whether this member has no data, and no other member answers. They may listen, while they also look for a cluster."""
    return _NO_ANSWER in _reason(facts) and facts.has_no_data and not any(member.lists for member in facts.others)


def _look_for_data(facts: Facts, name: str) -> str:
    backup = commands.newest_whole_backup(facts)
    stand_by = suggest("sudo backstay recover --stand-by --for {}", name)
    restore = suggest("sudo backstay recover --from {}", backup.path if backup is not None else Command("BACKUP"))
    why = (
        f"do this on each other host, and start an etcd that still has data; if no host has data: `{stand_by}` on the others, then "
        f"`{restore}` here, with their --seen lines; if there is no backup either, --initial-cluster-state=new on all hosts "
        "creates an empty cluster"
    )
    look, host = suggest("sudo backstay doctor", note=why), urlsplit(facts.others[0].url).hostname
    return look if host is None or "ssh" in facts.missing_programs else on_host(host, look)


def _is_restored_alone(facts: Facts) -> bool:
    """Whether this member has data of another cluster than the members that serve, as after a restore on one host only."""
    own, serving = facts.start.own.cluster_id, [member for member in facts.others if member.serves]
    has_data = (facts.revision or 0) > 1
    return has_data and bool(own and serving) and all(member.cluster_id not in (0, own) for member in serving)


def stop_other_cluster(facts: Facts) -> str:
    """Let the hosts of the cluster with less history join the other cluster.

    The cluster with less history was left over from a recovery, or was created on an emptied disk.
    """
    own = facts.own_member
    strangers = [member for member in facts.others if member.is_in_other_cluster_than(own)]
    best = max(strangers, key=lambda stranger: (stranger.revision, len(stranger.lists)), default=None)
    if best is None:  # only the endpoints that the user has specified disagree
        why = "run it on each of these hosts; it compares their data, and shows which hosts must join"
        return on_host(Command("HOST"), suggest("sudo backstay doctor", note=why))
    # With equal histories the names decide, so that all hosts get the same advice.
    is_more = (best.revision, len(best.lists), sorted(own.names)) > (own.revision, len(own.lists), sorted(best.names))
    if is_more and facts.installation is not None:
        why = "the other cluster has at least as much history as that of this host; the old data is moved to another directory"
        name = facts.installation.name
        return suggest("sudo backstay recover --join {} --cluster-name {}", best.url, name, note=why)
    then = "then run `backstay recover --join URL` on that host; the report of the recovery shows the URL"
    host = commands.host_of(best.name, facts)
    if supervisor.server_of(facts) is not None and facts.installation is not None:
        return on_host(host, suggest("sudo backstay recover --join {}", facts.installation.client_urls[-1]))
    if not own.lists.isdisjoint(best.lists) and own.cluster_id == best.cluster_id:  # no recovery has left a report
        why = "that host has no more data than this one; doctor shows there how it joins"
        return on_host(host, suggest("sudo backstay doctor", note=why))
    return on_host(host, suggest("sudo backstay recover --stand-by", note=then))


def rewrite_members(facts: Facts) -> str:
    """Write a new list of members, and keep all data of this member. If there are other members, their data comes first."""
    if facts.others or facts.data_dir is None:
        return commands.bring_back(facts)
    return commands.restored(facts, RestoreSource(facts.data_dir, facts.revision or 0))


def describe_unstarted(facts: Facts) -> str:
    """The sentence about a cluster that has lost its quorum because somebody has added a member."""
    hosts = ", ".join(_unstarted(facts).values())
    return f"{describe_lost_quorum(facts)}. A member was added for {hosts}, but its etcd has never started"


def start_unstarted(facts: Facts) -> str:
    """Start the new member, which brings the quorum back. The only member with data can also go on without the new one."""
    new = _unstarted(facts)
    host = next(iter(new.values()))
    why = f"etcd on {host} must start for the first time, with --initial-cluster-state=existing and an empty data directory"
    old = [member for member in facts.others if member.name not in new]
    kind = facts.installation.kind if facts.installation is not None else None
    if stopped := [member.name for member in old if not member.is_running]:
        why += f"; or start etcd on {', '.join(stopped)} again"
    elif not old and kind in _RECOVERABLE:
        stop = Command(
            "sudo backstay recover --stand-by && "
        )  # etcd runs here, and `recover` refuses a directory in use
        data_dir, gone = facts.data_dir or Path("DIRECTORY"), options("--gone", list(new))
        alone = suggest("{}sudo backstay recover --from {}{}", stop, data_dir, gone)
        why += f"; if that address is wrong, or you do not want the new member, run this here instead: {alone}"
    look = suggest("sudo backstay doctor", note=why)
    return look if "ssh" in facts.missing_programs else on_host(host, look)


def _unstarted(facts: Facts) -> dict[str, str]:
    """The host of each member that has never started, by its id. After a restart without a quorum, etcd lists no members."""
    members = (facts.live.members if facts.live is not None else None) or ()
    urls = {member.name: member.url for member in facts.others if member.is_unstarted}
    urls |= {hex_id(member.member_id): next(iter(member.peer_urls), "") for member in members if not member.name}
    return {name: urlsplit(url).hostname or name for name, url in urls.items()}


def _reason(facts: Facts) -> str:
    """The newest line of etcd's log that says why this member does not join; "" if there is none."""
    lines = facts.start.lines
    return next((line for line in reversed(lines) if _REASON.search(line)), "")


def _right_list(facts: Facts, reason: str) -> str:
    """The value of --initial-cluster for a host that was added to the cluster and has never started; "" for other hosts.

    etcd compares only the addresses. The names are labels, but each must be there once, and this member's must be its --name.
    """
    installation, listed = facts.installation, _LISTED.findall(reason)
    if installation is None or supervisor.server_of(facts) is not None:
        return ""  # k3s and RKE2 write this setting themselves
    own = {url.strip() for url in installation.flags.get(ADVERTISED, DEFAULT_PEER_URL).split(",")}
    if not any(not name and own & {*urls.split()} for urls, name in listed):
        return ""
    taken, parts = {installation.name}, []
    for number, (urls, name) in enumerate(listed, 1):
        label = name.strip('"')
        if own & {*urls.split()}:
            label = installation.name
        elif not label or label in taken:
            label = f"{label or 'member'}-{number}"
        taken.add(label)
        parts += [f"{label}={url}" for url in urls.split()]
    right = ",".join(parts)
    return right if right != installation.flags.get("initial-cluster") else ""
