"""The options sent to each host. A request includes private keys and storage credentials only if the host needs them to
read a backup, and the host keeps them in memory.
"""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from backstay.crypto.key_services import IDENTITY_WORD
from backstay.jobs.recovery.choice import SourceRequest
from backstay.jobs.recovery.host import RecoveryHost
from backstay.recover import RecoveryTools
from backstay.recover.host.lockout import PkiWish
from backstay.recover.sources.choice import NO_OTHER_HOSTS, OtherHostSources
from backstay.remote.login import Login
from backstay.remote.recovery.plan import BEST_SOURCE
from backstay.remote.session import Session
from backstay.resolve.repositories import Access
from backstay.resolve.sources import Sources
from backstay.runtime.memory import create_in_memory
from backstay.telemetry.redaction import register_variables
from backstay.verdict.source_options import SourceOptions


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """The options of `recover --hosts` that are forwarded to a host.

    `identities` contains the contents of private key files. `variables` contains the environment variables for the
    passphrase and storage credentials.
    """

    login: Login = field(default_factory=Login)
    cluster: str = ""
    data_dir: Path | None = None
    skip_hash_check: bool = False
    skip_preflight: bool = False
    keeps_leases: bool = False
    pki: PkiWish = PkiWish.NONE
    is_dry_run: bool = False
    identities: tuple[str, ...] = field(default=(), repr=False)
    variables: Mapping[str, str] = field(default_factory=dict, repr=False)

    @property
    def has_secrets(self) -> bool:
        """Whether the request includes private keys or environment variables, which may let a host open a backup that
        it cannot open by itself.
        """
        return bool(self.identities or self.variables)

    @property
    def public(self) -> Request:
        """A copy of this request without the private keys and environment variables. The etcd login is kept."""
        return replace(self, identities=(), variables={})


def this_host(session: Session, request: Request) -> RecoveryHost:
    """Return the `RecoveryHost` for the host on which `session` runs."""
    register_variables(request.variables)
    environment = {**session.environment, **request.variables}
    identities = tuple(_file_in_memory(identity, session) for identity in request.identities)
    sources = Sources(
        connection=request.login.settings(environment),
        access=Access.from_arguments(identities, environment),
        cluster=request.cluster,
        may_pin=not request.is_dry_run,
    )
    tools = RecoveryTools(
        session.host,
        session.disk,
        session.clock,
        session.watch(),
        skip_preflight=request.skip_preflight,
        has_driver=True,
        data_dir=request.data_dir,
    )
    return RecoveryHost.open(tools, sources, session)


def source_request(
    here: RecoveryHost, source: SourceOptions = BEST_SOURCE, elsewhere: OtherHostSources = NO_OTHER_HOSTS
) -> SourceRequest:
    """Build the request for `source` as `recover --from` would on this host."""
    return SourceRequest(source.text, replace(here.sources, at=source.at), source.rolls_forward, elsewhere=elsewhere)


def _file_in_memory(identity: str, session: Session) -> str:
    if identity == IDENTITY_WORD:
        return identity
    descriptor = create_in_memory("identity")
    session.until_exit.callback(os.close, descriptor)
    os.fchmod(descriptor, 0o600)
    os.write(descriptor, identity.encode())
    return f"/proc/self/fd/{descriptor}"
