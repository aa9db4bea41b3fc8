"""Asks each member of a running etcd for its state. The console shows the answers."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from backstay import errors
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.etcd.health import EndpointHealth, check_health
from backstay.etcd.messages.results import Member

_SECONDS = 3.0
"""How long a member may take to answer."""


class MemberHealth(NamedTuple):
    """A member and its answer; None if it has no address for clients, for example because it has never started."""

    member: Member
    health: EndpointHealth | None


def members_of(client: Client) -> list[MemberHealth]:
    """All members, sorted by name. This needs no quorum. Raises the errors of connecting if no member answers.

    A member is asked at the address that the user has specified, because its own address may be unreachable from this host.
    """
    given = client.options
    options = replace(given, dial_timeout_seconds=_SECONDS, command_timeout_seconds=_SECONDS)
    members = client.cluster.members(linearizable=False).members
    answers = {result.status.header.member_id: result for result in check_health(options) if result.status is not None}
    others = {
        listed.member_id: address
        for listed in members
        if listed.member_id not in answers and (address := _address(listed, given))
    }
    if others:
        answers |= zip(others, check_health(replace(options, endpoints=tuple(others.values()))), strict=True)
    found = []
    for member in sorted(members, key=lambda listed: listed.name):
        health = answers.get(member.member_id)
        if health is not None and health.status is not None and health.status.header.member_id != member.member_id:
            health = None  # every member may name 127.0.0.1, where another member answers
        found.append(MemberHealth(member, health))
    return found


def _address(member: Member, options: ConnectionOptions) -> Endpoint | None:
    """The first address of a member. A user of TLS must not send the password to an address without TLS."""
    needs_tls = any(configured.is_tls for configured in options.endpoints)
    for url in member.client_urls:
        with suppress(errors.BackstayError):
            endpoint = Endpoint.parse(url)
            if endpoint.is_tls or not needs_tls:
                return endpoint
    return None
