"""The pure parts of the replacement of a member whose data has ended with its pod."""

from dataclasses import replace
from typing import Any

import pytest

from backstay import errors
from backstay.formats.membership import Member
from backstay.remote.statefulset.join_template import joining
from backstay.remote.statefulset.member_calls import PodMember
from backstay.remote.statefulset.replacement import plan_replacement
from backstay.verdict.state import MemberState, Status

STATE = "ETCD_INITIAL_CLUSTER_STATE"
URLS = {name: f"http://{name}:2380" for name in ("a", "b", "c")}
LISTED = tuple(Member(number, (url,), name) for number, (name, url) in enumerate(URLS.items(), 1))


@pytest.mark.parametrize(
    ("container", "expected"),
    [
        ({}, {"env": [{"name": STATE, "value": "existing"}]}),
        ({"env": [{"name": STATE, "valueFrom": {}}]}, {"env": [{"name": STATE, "value": "existing"}]}),
        ({"args": ["--initial-cluster-state=new"]}, {"args": ["--initial-cluster-state=existing"]}),
        (
            {"command": ["etcd", "--initial-cluster-state"], "args": ["new", "--name=new"]},
            {"command": ["etcd", "--initial-cluster-state"], "args": ["existing", "--name=new"]},
        ),
        (
            {"command": ["sh", "-c", "exec etcd --initial-cluster-state 'new' --name a"]},
            {"command": ["sh", "-c", "exec etcd --initial-cluster-state 'existing' --name a"]},
        ),
        ({"args": ["--initial-cluster-state=$(STATE)"]}, None),
        ({"command": ["sh", "-c", f"export {STATE}=new; exec etcd"]}, None),
        ({"args": ["--config-file=/etc/etcd.yaml"]}, None),
    ],
)
def test_the_state_is_set_where_the_template_sets_it(container: Any, expected: Any) -> None:
    assert joining(container) == expected


def members(initial: tuple[str, ...] = tuple(URLS.values()), **changes: dict[str, Any]) -> dict[str, PodMember]:
    """b is down, and the others serve."""
    found = {}
    for one in LISTED:
        state = MemberState(host=one.name, name=one.name, status=Status.SILENT, peer_urls=one.peer_urls)
        if one.name != "b":
            state = replace(state, status=Status.SERVES, id=one.id, cluster_id=7, lists=LISTED)
        found[one.name] = PodMember(state=replace(state, **changes.get(one.name, {})), initial_peer_urls=initial)
    return found


def test_only_the_member_at_the_address_of_the_pod_is_removed() -> None:
    plan = plan_replacement("shop/etcd", "b", members())
    assert (plan.old_id, plan.others, plan.serves) == (2, ("a", "c"), False)


@pytest.mark.parametrize(
    ("found", "why"),
    [
        (members(c={"status": Status.RUNS}), "is not serving requests in c"),
        (members(c={"cluster_id": 8}), "different etcd clusters"),
        (members(b={"status": Status.SERVES, "cluster_id": 8}), "different etcd clusters"),
        (members(b={"peer_urls": (URLS["c"],)}), "do not match the remaining etcd members"),
        (
            members(a={"lists": (*LISTED, Member(4, ("http://d:2380",), "d"))}),
            "do not match the remaining etcd members",
        ),
        (members(a={"lists": ()}), "did not return its member list"),
        (members(initial=(URLS["a"], URLS["b"])), "--initial-cluster"),
    ],
)
def test_no_member_is_replaced_unless_all_others_serve_one_cluster(found: dict[str, PodMember], why: str) -> None:
    with pytest.raises(errors.JoinRefused) as refusal:
        plan_replacement("shop/etcd", "b", found)
    assert why in refusal.value.why
