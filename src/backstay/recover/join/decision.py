"""Whether a plain `recover` lets this host join the other members, as the verdict on what this host sees. Pure."""

from typing import NamedTuple, assert_never

from backstay import errors
from backstay.errors.suggest import OWN, advice, suggest
from backstay.host.discovery.urls import host_of
from backstay.recover.host.reachability import network_refusal
from backstay.recover.peers import join_url_of
from backstay.verdict import verdicts
from backstay.verdict.description import describe, names_of
from backstay.verdict.guard import members_to_confirm
from backstay.verdict.membership import serving_without
from backstay.verdict.state import ClusterState
from backstay.verdict.table import decide
from backstay.verdict.verdicts import Conflict, Members


class JoinDecision(NamedTuple):
    """The `url` at which this host joins. Without one, it recovers from its own sources, and a person gets the `warning`."""

    url: str | None = None
    warning: str = ""


def decide_join(state: ClusterState, *, prints_steps: bool) -> JoinDecision:
    """What this host, which comes first in `state`, does. For some distributions, backstay only `prints_steps`.

    Raises `ClusterHealthy`, `MembersDisagree` and `StartPrevented`.
    """
    own = state.members[0]
    serving, warning = serving_without(own, state.members), ""
    # A join names a silent member itself, if that is an obstacle.
    match verdict := verdicts.if_missing_are_gone(decide(state)):
        case verdicts.Join(kept, joining) if joining:
            return JoinDecision(join_url_of(kept[0]))
        case verdicts.Reconnect():
            raise network_refusal(verdict, state.members, suggest(OWN, "sudo backstay doctor"))
        case verdicts.Choose(Conflict.MEMBERS_DIFFER, members=members):
            raise errors.MembersDisagree(describe(verdict), next_step=compare_members(_hosts_of(members)))
        case verdicts.Choose():
            warning = _other_data_warning(serving)
        case verdicts.Bootstrap() | verdicts.NeedsKey() | verdicts.NoSource() | verdicts.Join():
            pass  # the sources of this host decide
        case verdicts.Healthy() | verdicts.Refusing() | verdicts.Repair() | verdicts.Finish() | verdicts.Stranger():
            pass  # the plan refuses, unless this host has a better source
        case _:
            assert_never(verdict)
    if prints_steps and serving and not own.serves:
        # Only backstay's own steps pass the guard, so printed ones must not replace a cluster unless a person names the data.
        raise errors.ClusterHealthy(
            f"the cluster is still available on {names_of(serving)}, but this host has data that is missing from the cluster",
            next_step=advice(
                "to keep that cluster's data, run `sudo backstay recover --join {}`. To replace the data on all "
                "hosts, specify the correct source with --from",
                join_url_of(serving[0]),
            ),
        )
    return JoinDecision(warning=warning)


def compare_members(hosts: str) -> str:
    """The advice for members that serve different data. A majority may be wrong: two emptied members agree with each other."""
    return advice(
        "do not compact, defragment or restart etcd. Run `backstay recover --hosts {}` to review each member's data "
        "and choose the correct one",
        hosts,
    )


def printed_join_warnings(state: ClusterState, url: str) -> list[str]:
    """What the guard says about the printed steps of a join at `url`.

    It does not refuse here: after a distribution's restore, every other host has to give up its writes.
    """
    own = state.members[0]
    if not members_to_confirm(state, [own], kept=serving_without(own, state.members)):
        return []
    why = "is serving requests" if own.serves else "has acknowledged writes that are missing from the healthy members"
    return [
        f"etcd on this host {why}. These steps will replace the data on this host, so first make sure that {url} has "
        "the correct data"
    ]


def _hosts_of(members: Members) -> str:
    return ",".join(host_of(next(iter(member.peer_urls), member.url)) for member in members)


def _other_data_warning(serving: Members) -> str:
    if not serving or serving[0].open_break:
        return ""
    return advice(
        "etcd on {} has different data from this host. To keep that data instead of this host's data, run `sudo "
        "backstay recover --join {}`",
        names_of(serving),
        join_url_of(serving[0]),
    )
