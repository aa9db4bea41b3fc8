"""The encryption-at-rest options of `backstay serve`: the key file and the names of any lost keys."""

import asyncio
import logging
import resource
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import retry
from backstay.telemetry.log import fields
lazy from backstay.resolve.store_keys import is_readable_by_others, read_store_keys
lazy from backstay.server.startup import OpenedServer
lazy from backstay.store.durable import StoreOptions

_PLUGIN_SECONDS, _RETRY_SECONDS = 60.0, 2.0

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class StoreEncryption:
    """The key file from --encryption-config and the names of the lost keys from --without-key."""

    file: Path
    given_up: tuple[str, ...] = ()

    @classmethod
    def given(cls, file: Path | None, given_up: tuple[str, ...]) -> StoreEncryption | None:
        """Build the encryption settings from the command-line options, or return None if no key file was given. Raise
        `Usage` if --without-key is used without a key file.
        """
        if file is None and given_up:
            raise errors.Usage(
                "--without-key can only be used with --encryption-config",
                where="--without-key",
                next_step="use --encryption-config to specify a file that contains a replacement key. Values that "
                "were encrypted with the lost key (--without-key) will remain unreadable",
            )
        return cls(file, given_up) if file is not None else None

    @property
    def arguments(self) -> tuple[str, ...]:
        """The encryption options as command-line arguments for a systemd unit."""
        return f"--encryption-config={self.file}", *(f"--without-key={name}" for name in self.given_up)

    def checked(self) -> StoreOptions:
        """Read the encryption keys without retrying, for example to check a database without opening it. Errors from
        `read_store_keys` are propagated.
        """
        return StoreOptions(sealing=read_store_keys(self.file), given_up=self.given_up)

    async def change_keys(self, server: OpenedServer) -> None:
        """Reload the key file and apply it to the running server. A missing key may raise `StoreKeyMissing`; errors
        from `read_store_keys` are propagated.
        """
        # Read the keys in a separate thread because a KMS plugin may take seconds to respond.
        server.change_keys(await asyncio.to_thread(read_store_keys, self.file))

    def read(self) -> StoreOptions:
        """Read the encryption keys, waiting up to a minute for a KMS plugin. Also disable core dumps, which would
        contain the keys.

        Errors from `read_store_keys` are propagated.
        """
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))

        def check() -> StoreOptions:
            try:
                return self.checked()
            except errors.KmsPluginFailed as problem:
                _log.warning("waiting for the KMS plugin", extra=fields(error=str(problem)))
                raise

        keys = retry(
            check, SystemClock(), on=(errors.KmsPluginFailed,), timeout=_PLUGIN_SECONDS, interval=_RETRY_SECONDS
        )
        assert keys.sealing is not None
        names = keys.sealing.writer_names
        _log.info("encrypting values at rest" if names else "storing values as plain text", extra=fields(keys=names))
        if is_readable_by_others(self.file):
            _log.warning(
                "the encryption key file is readable by other users on this host", extra=fields(file=str(self.file))
            )
        return keys
