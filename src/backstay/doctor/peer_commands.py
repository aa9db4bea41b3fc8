"""Commands for members that do not reach each other because of wrong addresses.

Pure, except that the functions search the settings files for an address. Called by `rules`.
"""

from __future__ import annotations

from pathlib import Path

from backstay.doctor import supervisor
from backstay.doctor.checks.peers import LISTEN, PEER_FLAGS, new_address, own_member
from backstay.doctor.corrections import contains
from backstay.doctor.facts import Facts
from backstay.doctor.setting_commands import sources_of
from backstay.errors.suggest import Command, arguments
from backstay.errors.suggest import fragment as suggest
from backstay.host.service_commands import control
from backstay.text.values import hex_id

_PATTERN = "peer-urls|PEER_URLS|initial-cluster|INITIAL_CLUSTER="
_ON_EACH = "do the same on each host, because all members must use the same scheme"


def update_address(facts: Facts) -> str:
    """Write the new address of a k3s or RKE2 server into etcd's list of members."""
    found = new_address(facts)
    assert found is not None
    member, _, url = found
    return suggest("sudo backstay ctl member update {} --peer-urls {}", hex_id(member), url)


def use_one_scheme(facts: Facts) -> str:
    """Let this host use the scheme of the other members.

    A cluster with data keeps the addresses in its list of members, so the settings must follow this list. A member that has never
    joined gets the scheme of the others, and begins again, because its empty data belongs to another cluster.
    """
    own, installation = own_member(facts), facts.installation
    assert installation is not None
    told = installation.flags.get(LISTEN, "")
    is_new = facts.is_blank and any(member.serves for member in facts.others)
    if own is not None and not is_new and own.peer_urls[0].partition("://")[0] != told.partition("://")[0]:
        note = (
            f"{_ON_EACH}; to change it later, first run `backstay ctl member update ID --peer-urls URL` for each member"
        )
        return _changed(facts, (LISTEN, PEER_FLAGS[1]), Command(""), note)
    if is_new and supervisor.restart(facts) and facts.data_dir is not None:
        stop = control(facts.services, "stop", supervisor.unit_of(facts))
        note = "this member has no data yet, and begins again with the scheme of the others"
        return _changed(
            facts, PEER_FLAGS, suggest(" && {} && sudo mv {} {}.empty", stop, facts.data_dir, facts.data_dir), note
        )
    return suggest("sudo grep -nE {} {}", _PATTERN, arguments(sources_of(facts)), note=_ON_EACH)


def begin_together(facts: Facts) -> str:
    """Show the settings that must be the same on all hosts before their first start."""
    data_dir = facts.data_dir or Path("DIRECTORY")
    again = suggest("sudo mv {} {}.empty", data_dir, data_dir)
    note = (
        "write the same value on each host; then, on each host, stop etcd, move its empty data away, and start etcd: "
        f"{again}{supervisor.and_start(facts)}"
    )
    return suggest("sudo grep -nE {} {}", _PATTERN, arguments(sources_of(facts)), note=note)


def stand_by(facts: Facts) -> str:
    """Begin a recovery with the newest data of all hosts."""
    data_dir = facts.data_dir or Path("DIRECTORY")
    found, give_up = (
        suggest("sudo backstay recover --from {}", data_dir),
        suggest("sudo mv {} {}.old", data_dir, data_dir),
    )
    why = (
        f"do this on each host; then, on the host whose line has the greatest `last=`: {found}, with --seen and the line of each "
        f"other host; if nobody needs this data, do this on each host instead: {give_up}"
    )
    return suggest("sudo backstay recover --stand-by", note=why)


def _changed(facts: Facts, names: tuple[str, ...], between: Command, note: str) -> str:
    """Replace the scheme in the peer addresses of the flags `names`, and restart etcd."""
    assert facts.installation is not None
    values = (facts.installation.flags.get(name, "") for name in names)
    urls = {part.rpartition("=")[2].strip() for value in values for part in value.split(",")} - {""}
    source = next((file for file in sources_of(facts) if any(contains(file, url) for url in urls)), None)
    if source is None:
        return suggest("sudo grep -nE peer {}", arguments(sources_of(facts)), note=note)
    edits = Command(" ".join(suggest("-e {}", f"s#{url}#{_other_scheme(url)}#g") for url in sorted(urls)))
    return suggest("sudo sed -i {} {}{}{}", edits, source, between, supervisor.and_start(facts), note=note)


def _other_scheme(url: str) -> str:
    scheme, mark, rest = url.partition("://")
    return f"{'http' if scheme == 'https' else 'https'}{mark}{rest}"
