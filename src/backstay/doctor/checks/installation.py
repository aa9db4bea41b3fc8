"""Which etcd this host has, whether doctor may read its settings, and whether the API server is ready."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import CHECK_NOT_RUN, Check
from backstay.doctor.facts import Facts
from backstay.doctor.supervisor import has_no_service
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity

NO_INSTALLATION = findings.declare(
    "no-installation",
    Severity.ERROR,
    "No etcd was found in the usual places of this host. It may run on another host, or somebody has moved its manifest "
    "away.",
    "run doctor on the host where etcd runs; or add --endpoints URL for a running etcd, --data-dir DIR for its data, or "
    "--snapshot FILE for a backup",
)
MANAGER_WAITS = findings.declare(
    "manager-waits",
    Severity.ERROR,
    "The etcd-manager of kops has not started etcd yet.",
    "read the end of /var/log/etcd.log: etcd-manager may wait for its volume, for the other hosts, or for a command to "
    "restore a backup",
)
NOTHING_STARTS_ETCD = findings.declare(
    "nothing-starts-etcd",
    Severity.ERROR,
    "Nothing on this host starts etcd: its container, systemd unit or manifest is gone. Its data still exists.",
    "copy the data directory first, so that no installer can delete it; then install etcd again with the program that has "
    "installed this cluster, with the same data directory",
)
UNIT_UNREADABLE = findings.declare(
    "unit-unreadable",
    Severity.ERROR,
    "systemd cannot start etcd, because etcd's unit has a mistake, or names a file that does not exist.",
    "create the missing file, or correct the unit; then run `sudo systemctl daemon-reload`, and start etcd",
)
SEVERAL_INSTALLATIONS = findings.declare(
    "several-installations",
    Severity.WARNING,
    "This host has more than one etcd or data directory. If you repair the wrong one, you can lose data.",
    "--etcd-servers in the API server's manifest shows which etcd Kubernetes uses; run doctor with --data-dir DIR, where "
    "DIR is the data directory of that etcd",
)
NO_ETCD_HERE = findings.declare(
    "no-etcd-here",
    Severity.NOTE,
    "This k3s or RKE2 server stores its Kubernetes objects in another database, so there is no etcd to check on this host.",
    "back up that database; if it is SQLite, stop the server and copy `server/db` and `server/token` from the "
    "server's data directory",
)
SERVER_NOT_RUNNING = findings.declare(
    "server-not-running",
    Severity.ERROR,
    "The k3s or RKE2 server of this host does not run.",
    "start the server with `sudo systemctl start UNIT`, where UNIT is its systemd unit; if it ends again, "
    "`journalctl -u UNIT` shows why",
)
PERMISSION_MISSING = findings.declare(
    "permission-missing",
    Severity.WARNING,
    "This user has no permission to read etcd's settings or data, so doctor cannot check them.",
    "run `sudo backstay doctor`",
)
API_SERVER_NOT_READY = findings.declare(
    "api-server-not-ready",
    Severity.ERROR,
    "The API server of this host does not run, does not answer, or reports that it is not ready.",
    "first repair what doctor reports about etcd, because the API server needs etcd; if the API server is still not "
    "ready, read its log",
)

_READ_MANIFEST = "correct this manifest of the API server; if only root can read it, run `sudo backstay doctor`"


def examine(facts: Facts) -> Iterator[Finding]:
    """Report what the search for an etcd has found, and the state of the API server."""
    discovery = facts.discovery
    if discovery is None:
        return
    yield from discovery.findings
    if facts.unreadable and not (facts.live is not None and facts.live.serves):
        yield PERMISSION_MISSING.at("this host", f"no permission to read {', '.join(map(str, facts.unreadable))}")
    server = discovery.server
    if server is not None and not server.has_etcd:
        where = f" ({server.database})" if server.database is not None else ""
        yield NO_ETCD_HERE.at(server.program, f"this server stores its objects in {server.datastore}{where}")
    if server is not None and not facts.server_processes and (discovery.chosen is None or not server.has_etcd):
        yield SERVER_NOT_RUNNING.at(server.program, f"no process runs; the systemd unit is {server.unit}")
    elif (managers := discovery.pods_running("etcd-manager")) and not facts.etcd_processes:
        yield MANAGER_WAITS.at(str(managers[0].path), "etcd does not run")
    elif server is None and facts.other_stores and _is_gone(facts):
        newest = facts.other_stores[0]
        yield NOTHING_STARTS_ETCD.at(
            f"{newest.directory}", f"the data of an etcd is here, at revision {newest.revision}"
        )
    elif (unit := _unread_unit(facts)) is not None:
        yield UNIT_UNREADABLE.at(unit.subject, unit.evidence)
    elif server is None and discovery.chosen is None and facts.live is None:
        yield NO_INSTALLATION.at(
            "this host", "no manifest, unit or data of etcd was found, and nothing answers on port 2379"
        )
    here = [installation for installation in discovery.found if installation.data_dir is not None]
    if len(here) > 1:
        yield SEVERAL_INSTALLATIONS.at(
            "this host", "; ".join(f"{installation} with its data in {installation.data_dir}" for installation in here)
        )
    api_server = facts.api_server
    if api_server is None:
        return
    if api_server.problem:
        yield CHECK_NOT_RUN.at("API server", f"`{api_server.manifest}`: {api_server.problem}", remedy=_READ_MANIFEST)
    elif not api_server.is_running:
        yield API_SERVER_NOT_READY.at(
            "API server", f"the {'unit' if api_server.unit else 'manifest'} exists, but the API server does not run"
        )
    elif api_server.ready is None:
        yield API_SERVER_NOT_READY.at("API server", "the API server runs, but does not answer at /readyz")
    elif api_server.ready >= 500:
        yield API_SERVER_NOT_READY.at("API server", f"/readyz answers with HTTP status {api_server.ready}")


def _unread_unit(facts: Facts) -> Finding | None:
    """The finding about a systemd unit of etcd that cannot be understood, if nothing else on this host starts etcd."""
    is_alone = facts.installation is None or (has_no_service(facts) and not facts.etcd_processes)
    found = facts.discovery.findings if facts.discovery is not None and is_alone else ()
    return next((finding for finding in found if finding.subject.endswith(".service") and not facts.unreadable), None)


def _is_gone(facts: Facts) -> bool:
    """Whether this host has neither an etcd that runs, nor anything that starts one."""
    answers = facts.live is not None and facts.live.answers
    return facts.data_dir is None and not facts.etcd_processes and not answers


CHECK = Check("installation", "the installation and the API server", examine)
