"""Flags, variables and the settings file of etcd, judged by the release that will read them."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor import wrong_settings
from backstay.doctor.check import Check
from backstay.doctor.etcd_flags import missing_in
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.host.discovery import InstallationKind

FLAG_UNKNOWN = findings.declare(
    "flag-unknown",
    Severity.ERROR,
    "etcd ends at once, because it is started with a flag that this release does not have.",
    "in etcd's manifest or unit, delete the flag or use its new name; or start a release that has the flag",
)
FLAG_INVALID = findings.declare(
    "flag-invalid",
    Severity.ERROR,
    "etcd ends at once, because one of its settings has a wrong value or contradicts another setting.",
    "correct the value in the manifest, unit or settings file, then start etcd",
)
FLAG_SET_TWICE = findings.declare(
    "flag-set-twice",
    Severity.ERROR,
    "etcd ends at once, because a setting is given twice: as a flag and as an ETCD_ variable.",
    "delete either the flag or the variable, then start etcd",
)
SETTINGS_UNREADABLE = findings.declare(
    "settings-unreadable",
    Severity.ERROR,
    "etcd ends at once, because its settings file (--config-file) is not valid YAML.",
    "correct the error in the settings file, then start etcd",
)
OWN_NAME_MISSING = findings.declare(
    "own-name-missing",
    Severity.ERROR,
    "etcd has no data yet and cannot start, because --initial-cluster does not list this member with its name and "
    "peer address.",
    "add NAME=URL to --initial-cluster, with the values of --name and --initial-advertise-peer-urls; if etcd already has "
    "data in another directory, correct --data-dir instead",
)
DISCOVERY_FAILED = findings.declare(
    "discovery-failed",
    Severity.ERROR,
    "etcd has no data and cannot start, because it gets no list of members from the discovery service or from DNS.",
    "list the members in --initial-cluster instead; or create a new discovery token, because each works only once; or "
    "correct the SRV records in DNS",
)
FORCE_NEW_CLUSTER = findings.declare(
    "force-new-cluster",
    Severity.WARNING,
    "etcd is started with --force-new-cluster: each start removes all other members from the cluster, and loses the "
    "writes that only those members have.",
    "delete --force-new-cluster from the manifest or unit before etcd starts again",
)

_DISCOVERY = frozenset({"discovery", "discovery-token", "discovery-srv"})


def examine(facts: Facts) -> Iterator[Finding]:
    """Check the settings of this host's etcd, but not those that k3s, RKE2 or OpenShift write."""
    installation = facts.installation
    if installation is None or installation.kind is InstallationKind.EXTERNAL:
        return
    if not installation.flags and not installation.strays:
        return
    where = str(installation.found_in)
    if installation.flags.get("force-new-cluster", "false") != "false":
        yield FORCE_NEW_CLUSTER.at(where, f"--force-new-cluster={installation.flags['force-new-cluster']}")
    if facts.serves or installation.kind is InstallationKind.K3S:
        return
    if installation.settings_problem:
        yield SETTINGS_UNREADABLE.at(installation.flags.get("config-file", where), installation.settings_problem)
    for name in installation.set_twice:
        variable = f"ETCD_{name.upper().replace('-', '_')}"
        yield FLAG_SET_TWICE.at(where, f"--{name} and {variable} are both set")
    for name, why in missing_in(facts.start.release, installation.typed):
        yield FLAG_UNKNOWN.at(where, f"etcd {facts.start.release} has no --{name}: {why}")
    for mistake in wrong_settings.in_flags(installation, facts.start.addresses):
        yield FLAG_INVALID.at(where, str(mistake))
    if facts.has_no_data:
        found = wrong_settings.in_membership(installation, facts.start.addresses)
        if found is None and facts.is_new:
            found = wrong_settings.in_joining(installation)
        if found is not None:
            yield OWN_NAME_MISSING.at(where, str(found))
        for name in sorted(_DISCOVERY & installation.flags.keys()):
            own = f"{installation.name}={installation.flags.get(wrong_settings.ADVERTISED, wrong_settings.DEFAULT_PEER_URL)}"
            yield DISCOVERY_FAILED.at(
                where,
                f"etcd has no data, and --{name}={installation.flags[name]} gives no list of members; create a new token, or write "
                f"--initial-cluster={own},... with all members",
            )


CHECK = Check("settings", "flags, variables and the settings file of etcd", examine)
