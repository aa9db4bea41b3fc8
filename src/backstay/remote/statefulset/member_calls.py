"""Functions that query a pod's member and change the cluster membership. They run in the pod's Job and do not need its volume."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from backstay import errors
from backstay.cluster.membership import Membership
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions, Credentials
from backstay.host.discovery import Installation
from backstay.recover.bootstrap.old_cluster import own_member
from backstay.recover.peers import accepts, ask_client_port
from backstay.remote.login import Login
from backstay.remote.recovery.request import Request, this_host
from backstay.remote.session import Session
from backstay.text.values import MemberId
from backstay.verdict.state import MemberState, Status


@dataclass(frozen=True, slots=True, kw_only=True)
class PodMember:
    """The state of a pod's etcd member. `initial_peer_urls` contains the URLs from --initial-cluster, or is empty if
    they cannot be read from the pod template.
    """

    state: MemberState
    initial_peer_urls: tuple[str, ...]


def ask_pod(session: Session, login: Login) -> PodMember:
    """Query the state of this pod's member without changing anything."""
    etcd, credentials = _etcd_of(session, login)
    own = own_member(etcd, ())
    silent = MemberState(host=own.name, name=own.name, status=Status.SILENT, url=etcd.endpoint, peer_urls=own.peer_urls)
    answer = ask_client_port(silent, credentials, session.clock) if accepts(etcd.endpoint) else None
    initial = etcd.flags.get("initial-cluster", "")
    is_computed = bool({"$", "`"} & set(initial))
    urls = () if is_computed else tuple(part.partition("=")[2].strip() for part in initial.split(",") if part.strip())
    return PodMember(state=answer or silent, initial_peer_urls=urls)


def renew_member(session: Session, login: Login, old: MemberId | None, peer_urls: tuple[str, ...], name: str) -> None:
    """Remove the `old` member, if any, and add a learner at the same address."""
    with _membership(session, login) as membership:
        if old is not None:
            session.watch().begin(f"removing the old member {name}", None)
            membership.remove(old, name)
        session.watch().begin(f"adding {name} as a learner", None)
        membership.add_learner(peer_urls, name)


def promote_member(session: Session, login: Login, peer_urls: tuple[str, ...], name: str) -> None:
    """Promote the learner to a voting member once it has caught up."""
    session.watch().begin(f"waiting for {name} to replicate the data", None)
    with _membership(session, login) as membership:
        membership.promote(peer_urls, name, check=membership.append_entry)
        membership.settle()


def _etcd_of(session: Session, login: Login) -> tuple[Installation, Credentials]:
    here = this_host(session, Request(login=login))
    etcd = here.discover().chosen
    assert etcd is not None  # `enter_pod` has already discovered etcd.
    return etcd, here.tools.credentials.with_defaults(etcd.credentials)


@contextmanager
def _membership(session: Session, login: Login) -> Iterator[Membership]:
    etcd, credentials = _etcd_of(session, login)
    with Client(ConnectionOptions.of([etcd.endpoint], credentials), clock=session.clock) as client:
        yield Membership(client=client, clock=session.clock, where=etcd.endpoint, refusal=errors.MembershipStuck)
