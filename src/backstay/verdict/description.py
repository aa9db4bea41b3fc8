"""Describes a cluster diagnosis in one sentence. Advice is not included because it depends on how the command was invoked."""

from typing import assert_never

from backstay.verdict import verdicts
from backstay.verdict.verdicts import Members, Verdict


def describe(verdict: Verdict) -> str:
    """Describe the cluster's condition as a clause that starts in lower case and has no full stop."""
    match verdict:
        case verdicts.Finish(members):
            return f"a recovery has not finished on {names_of(members)}"
        case verdicts.Repair(members):
            return f"{names_of(members)} cannot start or connect"
        case verdicts.Reconnect(members):
            return (
                f"the members cannot reach each other, although etcd is running with intact data on {names_of(members)}"
            )
        case verdicts.Choose(conflict, _, members):
            return conflict.value + (f" ({names_of(members)})" if members else "")
        case verdicts.Join(_, joining, gone):
            return f"the cluster is running without {names_of((*joining, *gone))}"
        case verdicts.Start(missing):
            return f"etcd on {names_of(missing)} is not serving requests for this cluster"
        case verdicts.Stranger(member):
            return f"{member.host} belongs to a different cluster"
        case verdicts.Refusing(members):
            return members[0].refusal
        case verdicts.Healthy():
            return "all members are serving the same data"
        case verdicts.Bootstrap() | verdicts.NeedsKey() | verdicts.NoSource():
            return "fewer than a majority of members are serving the cluster's data"
        case _:
            assert_never(verdict)


def describe_links(members: Members) -> str:
    """Describe the first failed peer connection of each member. Return an empty string if no connection has failed."""
    return "; ".join(
        f"{member.name} cannot connect to {link.url}: {link.why}"
        for member in members
        for link in member.blocked_links[:1]
    )


def names_of(members: Members) -> str:
    """Format the names of `members` as a comma-separated list, such as `cp1, cp2`."""
    return ", ".join(member.name for member in members)
