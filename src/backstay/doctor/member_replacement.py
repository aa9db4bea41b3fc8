"""Members that only a person can replace or remove: an etcd in docker, in OpenShift or started by hand, and hosts that are gone.

If other members serve, they have all data. A backup would then put the whole cluster back, so none is restored. Pure. Called by
`commands`.
"""

from __future__ import annotations

from pathlib import Path
from urllib.parse import urlsplit

from backstay.doctor.facts import Facts
from backstay.errors.suggest import Command
from backstay.errors.suggest import fragment as suggest
from backstay.host.discovery import Installation, InstallationKind, KubernetesServer
from backstay.text.values import hex_id

_ASIDE = Path("/var/lib/etcd-backup")
"""Where the documentation of OpenShift puts the manifest of a member that is replaced."""


def is_by_hand(facts: Facts) -> bool:
    """Whether `recover --join` cannot be used on this host, although it has an etcd of its own."""
    installation = facts.installation
    by_hand = (InstallationKind.CONTAINER, InstallationKind.OPENSHIFT)
    return installation is not None and (bool(installation.process) or installation.kind in by_hand)


def replace_member(facts: Facts, url: str) -> str:
    """Stop this member, and keep its data aside. The note has the commands that let it join the member at `url` again."""
    installation, data_dir = facts.installation, facts.data_dir or Path("DIRECTORY")
    assert installation is not None
    keep = Command("") if "data-dir" in installation.unmounted else suggest(" && sudo mv {} {}.old", data_dir, data_dir)
    is_listed = any(facts.member_id in other_member.lists for other_member in facts.others) or not facts.member_id
    member = hex_id(facts.member_id) if facts.member_id else Command("ID")
    remove = suggest("sudo backstay ctl member remove {} --endpoints {}", member, url)
    first = f"the other members have all data; then: {remove}" if is_listed else "the other members have all data"
    if installation.kind is InstallationKind.OPENSHIFT:
        then = "then replace the member as the documentation of OpenShift describes it (Replacing an unhealthy etcd member)"
        return suggest("{}{}", _stop(installation), keep, note=f"{first}; {then}")
    peers = installation.flags.get("initial-advertise-peer-urls") or Command("URL")
    add = suggest("sudo backstay ctl member add {} --peer-urls {} --endpoints {}", installation.name, peers, url)
    then = "then start etcd again with --initial-cluster-state=existing, and with all members in --initial-cluster"
    return suggest("{}{}", _stop(installation), keep, note=f"{first}; then: {add}; {then}")


def remove_lost(facts: Facts, host: str) -> str:
    """The end of a note about a silent member, for a host that no longer exists; "" without a quorum, which a removal needs."""
    members = (facts.live.members if facts.live is not None and facts.serves else None) or ()
    for member in members:
        if any(urlsplit(url).hostname == host for url in (*member.client_urls, *member.peer_urls)):
            remove = suggest("sudo backstay ctl member remove {}", hex_id(member.member_id))
            return f"; if {host} no longer exists, remove its member: {remove}"
    return ""


def url_of_joined(server: KubernetesServer) -> str:
    """The client address of etcd on the server that this one joins; its host is `HOST` if the settings name no such server."""
    host = urlsplit(server.joins).hostname or "HOST"
    return f"https://{f'[{host}]' if ':' in host else host}:2379"


def _stop(installation: Installation) -> Command:
    if installation.process:
        return suggest("sudo kill {}", installation.process)
    if installation.container:
        return suggest("sudo docker stop {}", installation.container)
    return suggest("sudo mkdir -p {} && sudo mv {} {}/", _ASIDE, installation.found_in, _ASIDE)
