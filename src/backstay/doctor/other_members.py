"""Finds the members on other hosts, from this host's manifest, store, API server and last recovery.

Called by `gather`. The running members do not list a member that a recovery has left behind, so this module looks in other places.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from backstay.doctor.facts import OtherMember
from backstay.doctor.host_search import known_to_recovery
from backstay.formats.membership import Member
from backstay.host import Host
from backstay.host.discovery import Installation
from backstay.recover.bootstrap.old_cluster import (
    RunningMember,
    client_url_of,
    known_members,
    name_of,
    present_store,
    stored,
    who_runs,
)
from backstay.runtime.clock import Clock
from backstay.text.values import MemberId


def look_at_others(
    installation: Installation, data_dir: Path, etcd_servers: Iterable[str], host: Host, clock: Clock
) -> tuple[OtherMember, ...]:
    """The facts about each other member, sorted by name."""
    present = present_store(installation, data_dir, clock).members or stored(data_dir).members
    named = list(known_members(installation, present) or _still_there(present, installation))
    named += [Member(MemberId(0), (), url, (url,)) for url in etcd_servers]
    named += [Member(MemberId(0), (), name, (url,)) for name, url in known_to_recovery(host, clock)]
    others = sorted(_others(named, installation), key=name_of)
    running = {member.member: member for member in who_runs(others, installation, clock)}
    known = {url for member in others for url in member.peer_urls}
    told = _others(known_members(installation, ()), installation)
    unlisted = sorted((member for member in told if known.isdisjoint(member.peer_urls)), key=name_of)
    found = who_runs(unlisted, installation, clock)
    if found and not running:  # the data may be older than the present addresses
        others, running, found = unlisted, {member.member: member for member in found}, ()
    listed = [_described(member, running.get(member), installation) for member in others]
    twins = _twins((_described(member.member, member, installation) for member in found), listed)
    return tuple(sorted((*listed, *twins), key=lambda member: member.name))


def _twins(unlisted: Iterable[OtherMember], listed: Sequence[OtherMember]) -> Iterator[OtherMember]:
    """The `unlisted` hosts that run a separate cluster with the id of this one, as after a restore on each host.

    A host with another cluster id is left out: it was probably removed, and is now used for something else.
    """
    for host in unlisted:
        if any(host.cluster_id == member.cluster_id and host.is_in_other_cluster_than(member) for member in listed):
            yield host


def _still_there(present: Iterable[Member], installation: Installation) -> Iterator[Member]:
    """For a store that lists only one member: this member, if etcd's settings list it as another host.

    In that case, this host was removed from the cluster. Otherwise the one member is this host, maybe under an old name.
    """
    urls = {url for member in present for url in member.peer_urls}
    return (member for member in known_members(installation, ()) if not urls.isdisjoint(member.peer_urls))


def _described(member: Member, found: RunningMember | None, installation: Installation) -> OtherMember:
    name, url = name_of(member), client_url_of(member, installation)
    if found is None:
        return OtherMember(name, url, is_unstarted=not member.name)
    return OtherMember(name, url, True, found.serves, found.lists, found.cluster_id, found.revision, found.names)


def _others(members: Iterable[Member], installation: Installation) -> Iterator[Member]:
    """The members on other hosts. Entries with the same name or the same address are the same member, and are returned once."""
    advertised = installation.flags.get("advertise-client-urls", "").split(",")
    seen = {"", installation.name, *installation.client_urls, *(url.strip() for url in advertised)}
    peers = {url.strip() for url in installation.flags.get("initial-advertise-peer-urls", "").split(",")}
    for member in members:
        if not peers.isdisjoint(member.peer_urls):
            continue  # this host under another name
        marks = {member.name, client_url_of(member, installation)} - {""}
        if marks and seen.isdisjoint(marks):
            seen |= marks
            yield member
