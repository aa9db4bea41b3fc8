"""Queries the health of each member of a running etcd cluster for display in the console."""

from dataclasses import replace
from typing import NamedTuple

from backstay.etcd.client import Client
from backstay.etcd.health import EndpointHealth
from backstay.etcd.member_addresses import locate_members
from backstay.etcd.messages.results import Member

_SECONDS = 3.0
"""The timeout for connecting to a member and for each request."""


class MemberHealth(NamedTuple):
    """An etcd member and its health. `health` is None if the member has no usable address, for example because it has
    never started.
    """

    member: Member
    health: EndpointHealth | None


def members_of(client: Client) -> list[MemberHealth]:
    """Return all members and their health, sorted by name. This does not require quorum. Raises a connection error if
    no member responds.

    Where possible, members are contacted at the endpoints that the user specified, because their advertised URLs may be
    unreachable from this host.
    """
    given = client.options
    options = replace(given, dial_timeout_seconds=_SECONDS, command_timeout_seconds=_SECONDS)
    members = client.cluster.members(linearizable=False).members
    located = locate_members(members, options)
    return [MemberHealth(member, located.get(member.member_id)) for member in sorted(members, key=lambda one: one.name)]
