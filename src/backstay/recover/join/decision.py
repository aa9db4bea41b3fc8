"""Pure functions that decide whether this host should join the other members when `recover` is run without options. The
decision is based on this host's view of the cluster.
"""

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
    """The decision whether this host joins an existing cluster. `url` is the address of that cluster. If `url` is None,
    the host instead recovers from the data available to it, and `warning` is shown to the operator.
    """

    url: str | None = None
    warning: str = ""


def decide_join(state: ClusterState, *, prints_steps: bool) -> JoinDecision:
    """Decide whether this host should join the other members. This host must be listed first in `state`.

    Raises `MembersDisagree` if the members serve different data, and `StartPrevented` if the only problem is network
    connectivity.

    Set `prints_steps` for Kubernetes distributions on which backstay only prints the recovery commands.
    `ClusterHealthy` is then raised if those commands would replace a cluster that is still running.
    """
    own = state.members[0]
    serving, warning = serving_without(own, state.members), ""
    # Ignore unresponsive members here. If they prevent this host from joining, the join step reports them.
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
            pass  # The outcome depends on this host's recovery sources.
        case verdicts.Healthy() | verdicts.Refusing() | verdicts.Repair() | verdicts.Finish() | verdicts.Stranger():
            pass  # The planner rejects the recovery later, unless this host has a better source to recover from.
        case _:
            assert_never(verdict)
    if prints_steps and serving and not own.serves:
        # The operator runs the printed commands manually, without backstay's safety checks. Therefore, do not print
        # commands that would replace a running cluster unless the operator has specified the source explicitly.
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
    """Return advice for members that serve different data. The majority is not necessarily correct, because two wiped
    members agree with each other.
    """
    return advice(
        "do not compact, defragment or restart etcd. Run `backstay recover --hosts {}` to review each member's data "
        "and choose the correct one",
        hosts,
    )


def printed_join_warnings(state: ClusterState, url: str) -> list[str]:
    """Return data loss warnings to show with the printed commands for joining the cluster at `url`.

    These are warnings instead of errors because the loss is expected: once a Kubernetes distribution's own restore
    procedure has run on one host, every other host has to discard its writes.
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
