"""The settings with which the Kubernetes objects of a source are opened: its revision, its keys and its release."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from backstay import errors
from backstay.errors.suggest import advice, suggests
from backstay.resolve.decryption_keys import decryption_of, read_text
from backstay.resolve.sources import Sources, has_several_backups
from backstay.resolve.store_keys import is_configuration
from backstay.runtime.clock import SystemClock
from backstay.telemetry import Reporter
from backstay.text.values import Revision
lazy from backstay.kube.encryption import Decryption
lazy from backstay.kube.objects import Objects, Settings
lazy from backstay.kube.release import Release
lazy from backstay.resolve.point_in_time import opened_objects, period_of_opened


@dataclass(frozen=True, slots=True)
class KubeSettings:
    """The options for reading the objects of a source."""

    sources: Sources
    revision: int = 0
    encryption_config: tuple[Path, ...] = ()
    kms_keys: Path | None = None
    kms_socket: str = ""
    kubernetes_version: str = ""
    prefixes: tuple[str, ...] = ()
    with_managed_fields: bool = True
    known_keys: Decryption | None = None
    """They decrypt the values if --encryption-config names no EncryptionConfiguration."""

    @contextmanager
    def open(self, source: str, reporting: Reporter, *, at: str | None = None) -> Iterator[Objects]:
        """The objects of `source`. Raises the errors of `Sources.open`, and `EncryptionConfigInvalid`."""
        wanted = self.sources.at if at is None else at
        revision = self.revision if at is None else 0
        if wanted.isdigit() and not has_several_backups(source, self.sources.access):
            revision = int(wanted)
            wanted = ""
        settings = self.settings(revision)
        try:
            with opened_objects(self.sources, source, settings, reporting, at=wanted, keys=self.store_keys) as objects:
                try:
                    yield objects
                except errors.ObjectNotFound as missing:
                    missing.why = missing.why or period_of_opened(objects, SystemClock().now())
                    raise
        except errors.EndpointUnreachable as problem:
            if source == "live" and not suggests(problem.next_step, "doctor"):
                problem.next_step = advice(
                    "{}\nif the cluster is down, run `sudo backstay doctor` on a control-plane node", problem.next_step
                )
            raise

    def settings(self, revision: int = 0) -> Settings:
        """How the objects are decoded. Raises `EncryptionConfigInvalid`."""
        release = Release.parse(self.kubernetes_version) if self.kubernetes_version else None
        return Settings(Revision(revision), self.decryption(), release, self.prefixes, self.with_managed_fields)

    @contextmanager
    def both(
        self,
        first: str,
        second: str,
        reporting: Reporter,
        *,
        at_first: str | None = None,
        at_second: str | None = None,
    ) -> Iterator[tuple[Objects, Objects]]:
        """The objects of two sources. Raises the errors of `open`.

        --cluster and --at apply only to a repository. If both sources are repositories, --cluster applies to both, and --at to the
        first. If neither source is a repository, these options are refused. `at_first` and `at_second` take precedence over --at.

        If no state is selected, a repository stands for its latest backup as `first`, and for its newest saved state as `second`.
        """
        access = self.sources.access
        is_first, is_second = (has_several_backups(location, access) for location in (first, second))
        plain = replace(self, sources=replace(self.sources, at="", cluster=""))
        left = plain if is_second and not is_first else self
        if not self.revision:
            left = replace(left, sources=replace(left.sources, default_at="latest"))
        right = replace(plain if is_first and not is_second else self, revision=0)
        right = replace(right, sources=replace(right.sources, copies=None))  # they were chosen for `first`
        if at_second is None and (is_first or not is_second):
            at_second = ""
        with (
            left.open(first, reporting, at=at_first) as before,
            right.open(second, reporting, at=at_second) as after,
        ):
            yield before, after

    @contextmanager
    def with_other(
        self, source: str, other: str | None, reporting: Reporter
    ) -> Iterator[tuple[Objects, Objects | None]]:
        """The objects of `source`, and those of a second source if one is named. Raises the errors of `open`."""
        if other is not None:
            with self.both(source, other, reporting) as both:
                yield both
            return
        with self.open(source, reporting) as objects:
            yield objects, None

    def decryption(self) -> Decryption | None:
        """The providers of --encryption-config, or else `known_keys`. Raises `EncryptionConfigInvalid`."""
        return decryption_of(self._files()[1], self.kms_keys, self.kms_socket) or self.known_keys

    @property
    def store_keys(self) -> Sequence[Path]:
        """The files of --encryption-config that have the keys of an encrypted store."""
        return self._files()[0]

    def configuration(self) -> str:
        """The text of the first EncryptionConfiguration in --encryption-config; empty if the user gave none."""
        _, configurations = self._files()
        return read_text(configurations[0]) if configurations else ""

    def _files(self) -> tuple[list[Path], list[Path]]:
        """The files of --encryption-config: key files of a store, and EncryptionConfigurations."""
        keys = list[Path]()
        configurations = list[Path]()
        for file in self.encryption_config:
            (configurations if is_configuration(read_text(file)) else keys).append(file)
        return keys, configurations
