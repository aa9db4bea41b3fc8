"""Restores a cluster's backed-up certificates and keys on all of its hosts. They are changed on every host or on none,
because a client may connect to any host.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from backstay import errors
from backstay.backups.companions.collect import collect
from backstay.backups.companions.host_keys import HostKeys, read_host_keys
from backstay.backups.companions.places import layout_of
from backstay.host.discovery import HostFiles
from backstay.jobs.recovery.later_pki import PkiJob, PkiPlan, PkiReport, only_pki_is_missing
from backstay.recover.bootstrap.old_cluster import stored
from backstay.recover.host.changed_files import ChangedFiles
from backstay.recover.host.client_access import NOT_CHECKED, ClientAccess
from backstay.recover.host.eligibility import external_etcd
from backstay.recover.host.facts import files_of, find_api_components
from backstay.recover.host.lockout import CLUSTER_KEYS, kept_keys
from backstay.recover.host.reachability import PeerSettings, read_peer_settings
from backstay.recover.host.saved_pki import SavedControlPlane, SavedPki, awaited_pki, change_on, journal_directories
from backstay.remote.hosts import Hosts
from backstay.remote.lock import DIRECTORY
from backstay.remote.recovery.cluster_keys import once_for_hosts
from backstay.remote.recovery.inspection import wait_for_kubectl
from backstay.remote.recovery.new_backups import back_up_hosts
from backstay.remote.recovery.request import Request, this_host
from backstay.remote.session import Session


class HostPki(NamedTuple):
    """The effect that restoring the backed-up control-plane files would have on one host."""

    differs: bool
    """Whether a CA or the service account signing key would change."""
    left: tuple[str, ...]
    omitted: tuple[str, ...]
    kept_keys: tuple[str, ...]
    encryption: HostKeys | None
    """The API server's EncryptionConfiguration after the restore."""
    peer_settings: PeerSettings | None
    """etcd's peer settings after the restore."""


def examine_hosts(hosts: Hosts, request: Request, names: Sequence[str], saved: SavedControlPlane) -> dict[str, HostPki]:
    """Compare the control-plane files on each of the named hosts with the backed-up files."""
    return hosts.run(lambda host: host.call(examine_host, request.public, saved), names)


def omissions_of(examined: Mapping[str, HostPki]) -> tuple[str, ...]:
    """Return each distinct message about omitted flags once, prefixed with the affected hosts."""
    return tuple(once_for_hosts({name: host.omitted for name, host in examined.items()}))


def check_hosts(hosts: Hosts, request: Request, names: Iterable[str]) -> ClientAccess:
    """Check client access to the restored control plane on the named hosts. They share one endpoint, so advice about
    redirecting it is reported only once.
    """
    results = hosts.run(lambda host: host.call(check_access, request.public), list(names))
    problems = [f"on {name}, {result.problem}" for name, result in results.items() if result.problem]
    unrouted = next((result for result in results.values() if result.unrouted), NOT_CHECKED)
    return unrouted._replace(problem=problems[0]) if problems else unrouted


class LaterPki:
    """Installs the backed-up certificates and keys as a separate step, if the recovery did not install them. `plan` is
    None if no host needs them.

    The constructor raises `MembersUnaccounted`, `RepairRefused` or `StartPrevented` if they cannot be installed.
    """

    def __init__(self, hosts: Hosts, request: Request) -> None:
        self._hosts = hosts
        self._request = request.public
        awaited = {} if hosts.statefulset else hosts.run(lambda host: host.call(read_awaited, self._request))
        self._saved = next((saved for saved in awaited.values() if saved is not None), None)
        self.plan: PkiPlan | None = None
        if self._saved is None:
            return
        examined = examine_hosts(hosts, request, list(hosts.connected), self._saved)
        self.plan = PkiPlan(hosts=tuple(hosts.connected), omissions=omissions_of(examined))
        if names := [name for name, host in examined.items() if host.left]:
            raise errors.RepairRefused(f"the backup does not contain a CA private key required by {', '.join(names)}")
        members = hosts.run(lambda host: host.call(check_later, self._request)).values()
        if missing := {other for _, listed in members for other in listed} - {name for name, _ in members}:
            raise errors.MembersUnaccounted(
                f"the keys must also be changed on {', '.join(sorted(missing))}", next_step="add those hosts to --hosts"
            )

    def run(self) -> PkiReport:
        """Install the files on all hosts, then restart the control planes and take backups."""
        assert self.plan is not None and self._saved is not None
        saved = self._saved
        hosts = self._hosts
        request = self._request
        hosts.run(lambda host: host.call(store_later, saved))
        hosts.run(lambda host: host.call(install_later, request))
        hosts.run(lambda host: host.call(restart_later, request))
        access = check_hosts(hosts, request, self.plan.hosts)
        problems = hosts.run(lambda host: host.call(wait_for_kubectl, request, access.unrouted))
        backups, notes = back_up_hosts(hosts, self.plan.hosts, request)
        problem = access.problem or next(filter(None, problems.values()), "")
        return PkiReport(
            hosts=self.plan.hosts,
            backups=tuple(backups),
            notes=tuple(notes),
            problem=problem,
            omissions=(*self.plan.omissions, *access.redirects),
        )


# The following functions run on the remote host.


def examine_host(session: Session, request: Request, saved: SavedControlPlane) -> HostPki:
    """Determine what restoring the control-plane files in `saved` would change on this host."""
    here = this_host(session, request)
    files = files_of(session.host, here.recovery.stopped())
    found = here.discover()
    change = change_on(session.host, files, saved, session.clock.now())
    changed = ChangedFiles(files, change.files)
    has_member = external_etcd(found) is None
    return HostPki(
        differs=any(path.endswith(CLUSTER_KEYS) for path in change.files),
        left=change.left,
        omitted=change.omitted,
        kept_keys=tuple(kept_keys(saved.files, files)),
        encryption=read_host_keys(changed, found) if here.has_api_server() else None,
        peer_settings=read_peer_settings(here.facts().etcd, session.host, changed) if has_member else None,
    )


def read_control_plane(session: Session, request: Request) -> SavedControlPlane:
    """Return this host's current control-plane files. The result is empty if the host has no API server."""
    here = this_host(session, request)
    layout = layout_of(HostFiles(session.host.root), here.discover())
    if layout is None or not here.has_api_server():
        return SavedControlPlane({})
    return SavedControlPlane.of(collect(session.host.root, [layout], ())[0].files)


def check_access(session: Session, request: Request) -> ClientAccess:
    """Check that the nodes and users of the backed-up cluster can connect to this host."""
    return this_host(session, request).check_client_access()


def store_pki(session: Session, plan_id: str, saved: SavedControlPlane) -> None:
    """Stage the control-plane files from the backup in the directory that will contain this plan's journal."""
    SavedPki(session.host, session.host.path(DIRECTORY) / plan_id, session.disk).store(saved)


def read_awaited(session: Session, request: Request) -> SavedControlPlane | None:
    """Return the backed-up control-plane files if they are the only thing that the cluster is missing, otherwise None."""
    pki = only_pki_is_missing(this_host(session, request))
    return pki.read() if pki is not None else None


def check_later(session: Session, request: Request) -> tuple[str, tuple[str, ...]]:
    """Return the name of this host's member and the names of all members. Both are empty if the host does not run etcd.
    Raises `StartPrevented` if a component might not restart.
    """
    _job(session, request).check()
    here = this_host(session, request)
    if external_etcd(here.discover()) is not None:
        return "", ()
    facts = here.facts()
    return facts.cluster_name, tuple(member.name for member in stored(facts.data_directory).members if member.name)


def store_later(session: Session, saved: SavedControlPlane) -> None:
    """Store the backed-up control-plane files on this host. A host that was joined to the cluster manually does not
    have them yet.
    """
    session.keep_log("recover")
    _later_pki(session).store(saved)


def install_later(session: Session, request: Request) -> None:
    """Install the stored control-plane files."""
    _job(session, request).install()


def restart_later(session: Session, request: Request) -> None:
    """Restart the control plane so that it uses the restored certificates and keys."""
    _job(session, request).restart()


def _later_pki(session: Session) -> SavedPki:
    """Return the stored certificates and keys. They are kept with the journal of a recovery, normally the latest, so
    that rolling it back also removes them. Raises `RecoveryAbsent` if there has been no recovery.
    """
    if (awaited := awaited_pki(session.host, session.disk, session.clock.now())) is not None:
        return awaited
    directories = journal_directories(session.host)
    if not directories:
        raise errors.RecoveryAbsent(
            "this host has not taken part in a recovery, so backstay would not be able to roll back changes to its "
            "certificates and keys",
            next_step="recover all hosts using --hosts, --at and --pki restore",
        )
    return SavedPki(session.host, directories[0], session.disk)


def _job(session: Session, request: Request) -> PkiJob:
    here = this_host(session, request)
    discovery = here.discover()
    has_only_api_server = external_etcd(discovery) is not None
    components = find_api_components(session.host, discovery) if has_only_api_server else here.facts().components
    return PkiJob(_later_pki(session), components, here.tools)
