"""Asks each member of a running etcd for its state. The console shows the answers."""

from dataclasses import replace
from typing import NamedTuple

from backstay.etcd.client import Client
from backstay.etcd.health import EndpointHealth
from backstay.etcd.member_addresses import locate_members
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
    located = locate_members(members, options)
    return [MemberHealth(member, located.get(member.member_id)) for member in sorted(members, key=lambda one: one.name)]
