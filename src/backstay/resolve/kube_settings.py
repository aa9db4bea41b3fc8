"""Settings for reading Kubernetes objects from a source, including the revision, decryption keys and Kubernetes version."""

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
    """The options for reading Kubernetes objects from a source."""

    sources: Sources
    revision: int = 0
    encryption_config: tuple[Path, ...] = ()
    kms_keys: Path | None = None
    kms_socket: str = ""
    kubernetes_version: str = ""
    prefixes: tuple[str, ...] = ()
    with_managed_fields: bool = True
    known_keys: Decryption | None = None
    """The keys used to decrypt values if `--encryption-config` does not specify an EncryptionConfiguration."""

    @contextmanager
    def open(self, source: str, reporting: Reporter, *, at: str | None = None) -> Iterator[Objects]:
        """Open the Kubernetes objects in `source`. Raises `EncryptionConfigInvalid` or an error from `Sources.open`."""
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
        """Return the settings for decoding Kubernetes objects. Raises `EncryptionConfigInvalid`."""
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
        """Open the Kubernetes objects in two sources. Raises the same errors as `open`.

        `--cluster` and `--at` apply to the source that contains several backups, that is, a repository or a directory
        of snapshots. If both sources do, `--cluster` applies to both and `--at` to the first. If neither does, the
        options are rejected, except for a revision or time in `--at`. `at_first` and `at_second` take precedence over
        `--at`.

        In a repository, the default is the latest backup for `first`, and the newest restore point (with archived
        changes) for `second`.
        """
        access = self.sources.access
        is_first, is_second = (has_several_backups(location, access) for location in (first, second))
        plain = replace(self, sources=replace(self.sources, at="", cluster=""))
        left = plain if is_second and not is_first else self
        if not self.revision:
            left = replace(left, sources=replace(left.sources, default_at="latest"))
        right = replace(plain if is_first and not is_second else self, revision=0)
        # The repository selection applies only to `first`.
        right = replace(right, sources=replace(right.sources, copies=None))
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
        """Open the Kubernetes objects in `source` and, if specified, in a second source. Raises the same errors as `open`."""
        if other is not None:
            with self.both(source, other, reporting) as both:
                yield both
            return
        with self.open(source, reporting) as objects:
            yield objects, None

    def decryption(self) -> Decryption | None:
        """Return the providers from `--encryption-config`, falling back to `known_keys`. Raises `EncryptionConfigInvalid`."""
        return decryption_of(self._files()[1], self.kms_keys, self.kms_socket) or self.known_keys

    @property
    def store_keys(self) -> Sequence[Path]:
        """The `--encryption-config` files that contain encryption keys for the embedded server."""
        return self._files()[0]

    def configuration(self) -> str:
        """Return the text of the first EncryptionConfiguration passed to `--encryption-config`, or an empty string if
        there is none.
        """
        _, configurations = self._files()
        return read_text(configurations[0]) if configurations else ""

    def _files(self) -> tuple[list[Path], list[Path]]:
        """Split the `--encryption-config` files into key files for the embedded server and EncryptionConfigurations."""
        keys = list[Path]()
        configurations = list[Path]()
        for file in self.encryption_config:
            (configurations if is_configuration(read_text(file)) else keys).append(file)
        return keys, configurations
