"""Applies cluster-level changes: membership, Raft configuration, versions, alarms and the two v2 requests that affect
cluster metadata.
"""

import json
import re
from dataclasses import replace

from backstay.errors import FormatError
from backstay.formats import membership, requests
from backstay.formats.membership import ConfState, Member
from backstay.formats.raft import ConfChange, ConfChangeType
from backstay.formats.requests import AlarmAction
from backstay.formats.schema import Alarm, AlarmType
from backstay.store import request_errors
from backstay.store.request_errors import Refused
from backstay.store.responses import AlarmAnswer
from backstay.store.state import Membership, StoreState
from backstay.text.values import MemberId

_V2_ATTRIBUTES = re.compile(r"/0/members/([0-9a-f]{1,16})/attributes")
_V2_VERSION = "/0/version"


def change_membership(cluster: Membership, change: ConfChange) -> None:
    """Add, promote, update or remove a member. Raises `Refused` if etcd would ignore the change."""
    if change.node_id in cluster.removed or (change.kind is ConfChangeType.REMOVE_NODE and _unknown(cluster, change)):
        raise Refused(request_errors.MEMBER_NOT_FOUND)
    if change.kind is ConfChangeType.REMOVE_NODE:
        _configure(cluster, change.node_id, votes=None)
        del cluster.members[change.node_id]
        cluster.removed.add(change.node_id)
        return
    member = change.member
    if member is None or member.id != change.node_id:
        raise FormatError(
            f"the entry that adds or updates member {change.node_id:x} does not contain the member's data", offset=0
        )
    if change.kind is ConfChangeType.UPDATE_NODE:
        if _unknown(cluster, change):
            raise Refused(request_errors.MEMBER_NOT_FOUND)
        _refuse_used_urls(cluster, member)
        cluster.members[member.id] = replace(cluster.members[member.id], peer_urls=member.peer_urls)
        return
    if change.is_promote:
        known = cluster.members.get(member.id)
        if known is None:
            raise Refused(request_errors.MEMBER_NOT_FOUND)
        if not known.is_learner:
            raise Refused(request_errors.MEMBER_NOT_LEARNER)
        member = replace(known, is_learner=False)
    else:
        if not _unknown(cluster, change):
            raise Refused(request_errors.MEMBER_EXISTS)
        _refuse_used_urls(cluster, member)
    _configure(cluster, member.id, votes=change.kind is ConfChangeType.ADD_NODE)
    cluster.members[member.id] = member


def set_version(cluster: Membership, request: requests.ClusterVersionSet) -> None:
    """Store the cluster version that all members have agreed on."""
    cluster.version = request.version


def set_attributes(cluster: Membership, request: requests.MemberAttributesSet) -> None:
    """Store the name and the client URLs that a member publishes when it starts."""
    member = cluster.members.get(MemberId(request.member_id))
    if member is None:
        raise Refused(request_errors.MEMBER_NOT_FOUND)
    given = request.attributes or requests.MemberAttributes()
    cluster.members[member.id] = replace(member, name=given.name, client_urls=given.client_urls)


def set_downgrade(cluster: Membership, request: requests.DowngradeInfoSet) -> None:
    """Record that a cluster downgrade has started or finished."""
    fields = {"target-version": request.version if request.enabled else "", "enabled": request.enabled}
    cluster.downgrade = json.dumps(fields, separators=(",", ":")).encode()


def apply_v2(cluster: Membership, request: requests.V2Request) -> None:
    """Apply the v2 forms of `set_attributes` and `set_version`. Other v2 requests do not affect the v3 store and are ignored."""
    if request.method != "PUT":
        return
    if request.path == _V2_VERSION:
        cluster.version = request.value
    elif found := _V2_ATTRIBUTES.fullmatch(request.path):
        fields = membership.parse_object(request.value.encode(), "member attributes")
        name = membership.read_text(fields.get("name"), "name")
        urls = membership.read_texts(fields, "clientURLs")
        attributes = requests.MemberAttributes(name, urls)
        set_attributes(cluster, requests.MemberAttributesSet(int(found[1], 16), attributes))


def change_alarm(state: StoreState, request: requests.Alarm) -> AlarmAnswer:
    """Activate, deactivate or list alarms."""
    alarm = Alarm(MemberId(request.member_id), request.kind)
    if request.action == AlarmAction.GET:
        return AlarmAnswer(
            tuple(sorted(raised for raised in state.alarms if request.kind in (AlarmType.NONE, raised.kind)))
        )
    if request.action == AlarmAction.ACTIVATE:
        if request.kind == AlarmType.NONE:
            return AlarmAnswer(())
        state.alarms.add(alarm)
        return AlarmAnswer((alarm,))
    if request.action == AlarmAction.DEACTIVATE:
        if alarm not in state.alarms:
            return AlarmAnswer(())
        state.alarms.remove(alarm)
        return AlarmAnswer((alarm,))
    raise Refused(request_errors.UNKNOWN_ACTION)


def _unknown(cluster: Membership, change: ConfChange) -> bool:
    return change.node_id not in cluster.members


def _refuse_used_urls(cluster: Membership, member: Member) -> None:
    used = {url for other in cluster.members.values() if other.id != member.id for url in other.peer_urls}
    if used & set(member.peer_urls):
        raise Refused(request_errors.PEER_URL_EXISTS)


def _configure(cluster: Membership, identifier: MemberId, *, votes: bool | None) -> None:
    """Update the Raft configuration. The member becomes a voter if `votes` is True or a learner if it is False, and is
    removed if it is None.
    """
    before = cluster.conf_state or ConfState(
        tuple(sorted(cluster.voters)),
        tuple(sorted(member.id for member in cluster.members.values() if member.is_learner)),
    )
    voters = {voter for voter in before.voters if voter != identifier} | ({identifier} if votes else set())
    learners = {learner for learner in before.learners if learner != identifier} | (
        {identifier} if votes is False else set()
    )
    cluster.conf_state = replace(before, voters=tuple(sorted(voters)), learners=tuple(sorted(learners)))
