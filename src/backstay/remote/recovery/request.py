"""The options that each host gets. Only the host that must decrypt a backup also gets the secrets, and keeps them in memory."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path

from backstay.crypto.key_services import IDENTITY_WORD
from backstay.host.discovery import EtcdHost, discover
from backstay.recover import Recovery, RecoveryTools, gather_host
from backstay.recover.host.facts import HostFacts, files_of
from backstay.recover.host.new_host import FilesOfNewHost
from backstay.recover.sources.choice import NO_OTHER_HOSTS, OtherHostSources
from backstay.recover.sources.source_options import SourceOptions
from backstay.remote.login import Login
from backstay.remote.recovery.plan import BEST_SOURCE
from backstay.remote.session import Session
from backstay.resolve.clusters import given_credentials
from backstay.resolve.login import with_configured_login
from backstay.resolve.recovery_choice import SourceChooser, SourceRequest
from backstay.resolve.repositories import Access
from backstay.resolve.sources import Sources
from backstay.telemetry.redaction import register_variables


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """`identities` are the texts of key files. `variables` have the passphrase, and the credentials of a storage."""

    login: Login = field(default_factory=Login)
    cluster: str = ""
    data_dir: Path | None = None
    skip_hash_check: bool = False
    skip_preflight: bool = False
    is_dry_run: bool = False
    identities: tuple[str, ...] = field(default=(), repr=False)
    variables: Mapping[str, str] = field(default_factory=dict, repr=False)

    @property
    def has_secrets(self) -> bool:
        """Whether it may open a backup that a host cannot open by itself."""
        return bool(self.identities or self.variables)

    @property
    def public(self) -> Request:
        """Without the secrets."""
        return replace(self, identities=(), variables={})


class ThisHost:
    """The tools of `recover` on the host of a session."""

    def __init__(self, session: Session, request: Request) -> None:
        self._session, self._request = session, request
        self.progress = session.watch()
        tools = RecoveryTools(
            session.host,
            session.disk,
            session.clock,
            self.progress,
            skip_preflight=request.skip_preflight,
            has_driver=True,
            data_dir=request.data_dir,
        )
        self.stopped = Recovery(tools).stopped()
        self.sources = self._sources()
        self.credentials = given_credentials(self.sources.connection)
        unpacking = self.sources.access.unpacking(self.progress)
        self.recovery = Recovery(replace(tools, credentials=self.credentials, unpacking=unpacking))

    @cached_property
    def discovery(self) -> EtcdHost:
        """What is installed, even if it is stopped."""
        files = files_of(self._session.host, self.stopped)
        return discover(files.root, files=files, data_dir=self._request.data_dir)

    def facts(self, *, shall_start: bool = False, new_files: FilesOfNewHost | None = None) -> HostFacts:
        """Raises as `gather_host` does."""
        return gather_host(
            self._request.data_dir,
            self._session.host,
            self._session.clock,
            self.stopped,
            shall_start=shall_start,
            skip_preflight=self._request.skip_preflight,
            new_files=new_files,
            credentials=self.credentials,
        )

    def chooser(
        self, source: SourceOptions = BEST_SOURCE, elsewhere: OtherHostSources = NO_OTHER_HOSTS
    ) -> SourceChooser:
        """The caller closes it."""
        session = self._session
        request = SourceRequest(
            source.text, replace(self.sources, at=source.at), source.rolls_forward, elsewhere=elsewhere
        )
        return SourceChooser(request, session.host, session.clock, session, self.progress)

    def _sources(self) -> Sources:
        request = self._request
        register_variables(request.variables)
        environment = {**self._session.environment, **request.variables}
        urls = self.discovery.chosen.client_urls if self.discovery.chosen is not None else ()
        return Sources(
            connection=with_configured_login(request.login.settings(environment), urls, environment),
            access=Access.from_arguments(tuple(map(self._file_in_memory, request.identities)), environment),
            cluster=request.cluster,
            may_pin=not request.is_dry_run,
        )

    def _file_in_memory(self, identity: str) -> str:
        if identity == IDENTITY_WORD:
            return identity
        descriptor = os.memfd_create("identity")
        self._session.until_exit.callback(os.close, descriptor)
        os.fchmod(descriptor, 0o600)
        os.write(descriptor, identity.encode())
        return f"/proc/self/fd/{descriptor}"
