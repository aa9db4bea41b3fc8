"""Asks the members for their health, the list of members, their hashes and the last compaction, with short deadlines.

Called by `gather`. If the cluster lists members that the user did not specify, these are asked too, with the same credentials.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

from backstay.doctor.facts import LiveFacts, OtherMember
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.etcd.health import EndpointHealth, check_health
from backstay.etcd.messages.results import HashKV, Member
from backstay.runtime.clock import Clock
from backstay.text.values import Revision, hex_id

DIAL_SECONDS = 2.0
COMMAND_SECONDS = 3.0
HASH_SECONDS = 10.0


def ask(options: ConnectionOptions, clock: Clock) -> LiveFacts:
    """Ask every member that can be found. Never raises: a problem with our own credentials counts as no answer."""
    options = replace(
        options,
        dial_timeout_seconds=min(options.dial_timeout_seconds, DIAL_SECONDS),
        command_timeout_seconds=min(options.command_timeout_seconds, COMMAND_SECONDS),
        long_timeout_seconds=HASH_SECONDS,
    )
    try:
        healths = check_health(options, clock=clock)
    except BackstayError as problem:
        return LiveFacts(tuple(EndpointHealth(endpoint, problem=problem) for endpoint in options.endpoints))
    if not any(health.status is not None for health in healths):
        return LiveFacts(healths)
    members = _members(options, clock)
    by_endpoint = tuple(_by_endpoint(options, healths, clock)) if len(healths) > 1 else ()
    others = _other_endpoints(options, members or ())
    if others:
        healths = _once_each([*healths, *check_health(replace(options, endpoints=others), clock=clock)])
    hashes, hash_problem = _hashes(options, healths, clock)
    return LiveFacts(healths, members, hashes, hash_problem, _compact_lag(hashes, healths), by_endpoint)


def _members(options: ConnectionOptions, clock: Clock) -> tuple[Member, ...] | None:
    try:
        with Client(options, clock=clock) as client:
            return client.cluster.members(linearizable=False).members
    except BackstayError:
        return None


def _by_endpoint(options: ConnectionOptions, healths: Iterable[EndpointHealth], clock: Clock) -> Iterator[OtherMember]:
    """Ask each endpoint for its own list of members, because the endpoints may belong to different clusters."""
    for health in healths:
        if health.status is not None and (members := _members(options.only(health.endpoint), clock)):
            ids = frozenset(member.member_id for member in members)
            names = tuple(member.name or hex_id(member.member_id) for member in members)
            header, serves = health.status.header, health.problem is None
            yield OtherMember(str(health.endpoint), "", True, serves, ids, header.cluster_id, header.revision, names)


def _other_endpoints(options: ConnectionOptions, members: Iterable[Member]) -> tuple[Endpoint, ...]:
    """One client address of each member that `options` do not name."""
    named = set(options.endpoints)
    found = []
    for member in members:
        endpoints = [Endpoint.parse(url) for url in member.client_urls]
        if endpoints and named.isdisjoint(endpoints):
            found.append(endpoints[0])
    return tuple(found)


def _once_each(healths: list[EndpointHealth]) -> tuple[EndpointHealth, ...]:
    """Keep one entry for each member, even if it has answered at several addresses."""
    seen: set[int] = set()
    kept = []
    for health in healths:
        if health.status is not None:
            if health.status.header.member_id in seen:
                continue
            seen.add(health.status.header.member_id)
        kept.append(health)
    return tuple(kept)


def _hashes(
    options: ConnectionOptions, healths: tuple[EndpointHealth, ...], clock: Clock
) -> tuple[dict[str, HashKV], str]:
    """The HashKV of each member that answers, and the reason if a hash is missing.

    All hashes are for the same revision: the lowest of these members' newest revisions.
    """
    answering = [member for member in healths if member.status is not None]
    revision = min(member.status.header.revision for member in answering if member.status is not None)
    hashes: dict[str, HashKV] = {}
    problem = ""
    for health in answering:
        try:
            with Client(options.only(health.endpoint), clock=clock) as client:
                hashes[str(health.endpoint)] = client.maintenance.hash_kv(Revision(revision))
        except BackstayError as refusal:
            problem = f"{health.endpoint}: {refusal.why or refusal.what}"
    return hashes, problem


def _compact_lag(hashes: dict[str, HashKV], healths: tuple[EndpointHealth, ...]) -> int | None:
    newest = max((health.status.header.revision for health in healths if health.status is not None), default=0)
    compacted = max((hash_kv.compact_revision for hash_kv in hashes.values()), default=None)
    return newest - max(compacted, 0) if compacted is not None else None
