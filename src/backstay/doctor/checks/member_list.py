"""etcd's list of members: members that it has twice, a default address, and a list that contradicts etcd's own log."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import fragment as suggest
from backstay.etcd.messages.results import Member
from backstay.snapshot.restore.members import DEFAULT_PEER_URLS
from backstay.text.values import hex_id

MEMBER_DOUBLED = findings.declare(
    "member-doubled",
    Severity.WARNING,
    "The cluster lists two members with the same name or the same peer address. Often one of them is left over from a host that "
    "was replaced, or has come back with the upgrade to etcd 3.6. The cluster survives the failure of fewer members, and new "
    "members may not be able to join.",
    "`backstay ctl endpoint status --cluster -w table` shows the IDs of the members that run; if one of the two IDs is missing "
    "there, run `backstay ctl member remove ID`; if both members run, give one of them another --name",
)
MEMBER_LIST_DAMAGED = findings.declare(
    "member-list-damaged",
    Severity.ERROR,
    "etcd panics at each start, because the list of members in its data contradicts its log. This can happen after a restore or a "
    "reset of the cluster, and through defects of etcd 3.5. The keys and values are not affected.",
    "if another member runs, copy its data: `sudo backstay recover --join URL`, where URL is its client address; otherwise "
    "`sudo backstay recover --from DIR`, where DIR is the data directory, keeps all data and writes a new list of members",
)
PEER_URL_DEFAULT = findings.declare(
    "peer-url-default",
    Severity.WARNING,
    "The cluster lists this member with the peer URL http://localhost:2380, so members on other hosts cannot connect to it. "
    "Usually somebody has restored a backup without --initial-cluster. If that was done on several hosts, each of them now runs "
    "a separate cluster.",
    "correct the address with `sudo backstay ctl member update ID --peer-urls URL`, then run doctor on the other hosts",
)
LOG_EMPTY = findings.declare(
    "log-empty",
    Severity.ERROR,
    "etcd was interrupted at its first start, after it had created its write-ahead log, but before it wrote the list of members. "
    "Now it ignores --initial-cluster, and never elects a leader. It has never stored a key.",
    "stop etcd, move `member` out of its data directory, and start etcd",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Report a log without members, and compare each member with those before it."""
    installation = facts.installation
    joins = installation is None or installation.flags.get("initial-cluster-state") == "existing"
    has_leader = any(other_member.serves for other_member in facts.others)  # which sends this member its entries
    if facts.start.is_log_empty and not joins and not has_leader:
        yield LOG_EMPTY.at(f"{facts.data_dir}", "the write-ahead log has no entry")
    members = (facts.live.members if facts.live is not None else None) or ()
    advertised = installation.flags.get("initial-advertise-peer-urls", "") if installation is not None else ""
    for number, member in enumerate(members):
        is_own = installation is not None and member.name == installation.name
        if is_own and member.peer_urls == (DEFAULT_PEER_URLS,) and advertised not in ("", DEFAULT_PEER_URLS):
            update = suggest("sudo backstay ctl member update {} --peer-urls {}", hex_id(member.member_id), advertised)
            remedy = f"correct the address with `{update}`, then run doctor on the other hosts"
            yield PEER_URL_DEFAULT.at(f"member {member.name}", f"etcd's settings have {advertised}", remedy=remedy)
        for earlier in members[:number]:
            if same := _in_common(earlier, member):
                ids = f"{hex_id(earlier.member_id)} and {hex_id(member.member_id)}"
                yield MEMBER_DOUBLED.at("the cluster", f"the members {ids} have the same {same}")


def _in_common(one: Member, other: Member) -> str:
    """The name or the address that two members share; "" if there is none."""
    if one.name and one.name == other.name:
        return f"name, {one.name}"
    shared = sorted({*one.peer_urls} & {*other.peer_urls})
    return f"peer address, {shared[0]}" if shared else ""


CHECK = Check("member-list", "members that the cluster lists twice, or with a wrong address", examine)
