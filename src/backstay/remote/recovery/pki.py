"""The saved keys of a cluster on all its hosts. They change everywhere or nowhere, because a client may reach any host."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from backstay import errors
from backstay.recover.bootstrap.old_cluster import stored
from backstay.recover.host.eligibility import external_etcd
from backstay.recover.host.saved_pki import SavedPki, awaited_pki, change_on, journal_directories
from backstay.remote.hosts import Hosts
from backstay.remote.lock import DIRECTORY
from backstay.remote.recovery.api_servers import find_api_components
from backstay.remote.recovery.inspection import wait_for_kubectl
from backstay.remote.recovery.journal import current_journal
from backstay.remote.recovery.new_backups import back_up_hosts
from backstay.remote.recovery.request import Request, this_host
from backstay.remote.session import Session
from backstay.resolve.recovery.later_pki import PkiJob, PkiPlan, PkiReport, only_pki_is_missing


def hosts_that_cannot_follow(hosts: Hosts, names: Sequence[str], saved: Mapping[str, bytes]) -> list[str]:
    """The hosts that would keep a CA of their own, because the backup lacks what their certificates need."""
    answers = hosts.run(lambda host: host.call(can_follow, saved), names)
    return [name for name, follows in answers.items() if not follows]


class LaterPki:
    """Brings the keys back that a recovery has left away. `plan` is None if no host awaits any.

    Raises `MEMBERS_UNACCOUNTED`, `REPAIR_REFUSED` and `START_PREVENTED`.
    """

    def __init__(self, hosts: Hosts, request: Request) -> None:
        self._hosts = hosts
        self._request = request.public
        awaited = {} if hosts.statefulset else hosts.run(lambda host: host.call(read_awaited, self._request))
        self._saved = next(filter(None, awaited.values()), {})
        self.plan = PkiPlan(hosts=tuple(hosts.connected)) if self._saved else None
        if self.plan is None:
            return
        if names := hosts_that_cannot_follow(hosts, self.plan.hosts, self._saved):
            raise errors.REPAIR_REFUSED.error(f"the backup lacks the key of a CA that {', '.join(names)} would need")
        members = hosts.run(lambda host: host.call(check_later, self._request)).values()
        if missing := {other for _, listed in members for other in listed} - {name for name, _ in members}:
            raise errors.MEMBERS_UNACCOUNTED.error(
                f"the keys must change on {', '.join(sorted(missing))} too", next_step="add those hosts to --hosts"
            )

    def run(self) -> PkiReport:
        """Change the files of all hosts, then restart all, and back up."""
        assert self.plan is not None
        hosts = self._hosts
        request = self._request
        hosts.run(lambda host: host.call(store_later, self._saved))
        hosts.run(lambda host: host.call(install_later, request))
        hosts.run(lambda host: host.call(restart_later, request))
        problems = hosts.run(lambda host: host.call(wait_for_kubectl, request))
        backups, notes = back_up_hosts(hosts, self.plan.hosts, request)
        problem = next(filter(None, problems.values()), "")
        return PkiReport(hosts=self.plan.hosts, backups=tuple(backups), notes=tuple(notes), problem=problem)


# These run on a host.


def can_follow(session: Session, saved: Mapping[str, bytes]) -> bool:
    """Whether this host can get all saved CAs."""
    return not change_on(session.host, saved, session.clock.now()).left


def store_pki(session: Session, plan_id: str, saved: Mapping[str, bytes]) -> None:
    """Keep the `saved` files where the journal of this plan will be."""
    SavedPki(session.host, session.host.path(DIRECTORY) / plan_id, session.disk).store(saved)


def install_pki(session: Session) -> None:
    """Put the stored files in place. The control plane is stopped."""
    pki = SavedPki(session.host, current_journal(session).path.parent, session.disk)
    pki.install(session.clock)
    pki.finish()


def read_awaited(session: Session, request: Request) -> Mapping[str, bytes]:
    """The saved files, if they are all that the cluster lacks."""
    pki = only_pki_is_missing(this_host(session, request))
    return pki.read() if pki is not None else {}


def check_later(session: Session, request: Request) -> tuple[str, tuple[str, ...]]:
    """The name of this host's member, and those of all members. Raises `START_PREVENTED`."""
    _job(session, request).check()
    here = this_host(session, request)
    if external_etcd(here.discover()) is not None:
        return "", ()
    facts = here.facts()
    return facts.cluster_name, tuple(member.name for member in stored(facts.data_directory).members if member.name)


def store_later(session: Session, saved: Mapping[str, bytes]) -> None:
    """A host that has joined by hand has no saved files yet."""
    session.keep_log("recover")
    _later_pki(session).store(saved)


def install_later(session: Session, request: Request) -> None:
    """Put the stored files in place."""
    _job(session, request).install()


def restart_later(session: Session, request: Request) -> None:
    """Restart the control plane with them."""
    _job(session, request).restart()


def _later_pki(session: Session) -> SavedPki:
    """The keys belong to the last recovery, whose rollback takes them away. Raises `RECOVERY_ABSENT`."""
    if (awaited := awaited_pki(session.host, session.disk, session.clock.now())) is not None:
        return awaited
    directories = journal_directories(session.host)
    if not directories:
        raise errors.RECOVERY_ABSENT.error(
            "this host was in no recovery, so no rollback could undo a change of its keys",
            next_step="recover all hosts with --hosts, --at and --pki restore",
        )
    return SavedPki(session.host, directories[0], session.disk)


def _job(session: Session, request: Request) -> PkiJob:
    here = this_host(session, request)
    discovery = here.discover()
    has_only_api_server = external_etcd(discovery) is not None
    components = find_api_components(session.host, discovery) if has_only_api_server else here.facts().components
    return PkiJob(_later_pki(session), components, here.tools)
