"""Manage the connection to an SFTP server, which is opened on demand and reopened if it is lost.

The server's host key must be in the known hosts file. `~/.ssh/config` is not read. Because the rest of backstay is
synchronous, asyncssh runs in its own thread, and all callers share one connection.
"""

import asyncio
import contextlib
import socket
import threading
from collections.abc import Coroutine, Sequence
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

import asyncssh
from asyncssh.constants import OPEN_CONNECT_FAILED

from backstay import errors
from backstay.blobs.interface import CHUNK_BYTES, not_found
from backstay.errors.suggest import ROUTINE, suggest
from backstay.https.tls import PEM_RULE, pem_text
from backstay.runtime import file_status
from backstay.runtime.small_files import read_small
from backstay.text.odd_characters import SAVE_AS_UTF_8, undecodable_line

KEEPALIVE_SECONDS = 15.0
KEEPALIVES = 4  # Detect a dead connection after one minute.
CONNECT_SECONDS = 20.0
NOTHING_THERE = (asyncssh.SFTPNoSuchFile, asyncssh.SFTPNoSuchPath, asyncssh.SFTPNotADirectory)
_DENIED = (asyncssh.SFTPPermissionDenied, asyncssh.SFTPWriteProtect, asyncssh.SFTPCannotDelete)
_FULL = (asyncssh.SFTPNoSpaceOnFilesystem, asyncssh.SFTPQuotaExceeded)
_LOST = (asyncssh.SFTPConnectionLost, asyncssh.SFTPNoConnection, asyncssh.DisconnectError, OSError, TimeoutError)


@dataclass(frozen=True, slots=True)
class SftpOptions:
    """The address and credentials of an SFTP server. Secrets are omitted from `repr`."""

    host: str
    user: str
    directory: str  # A relative path is resolved against the user's home directory.
    known_hosts: Path
    port: int = 22
    keys: tuple[Path, ...] = ()
    # Whether the user specified the key explicitly, in which case an unusable key is an error.
    key_chosen: bool = False
    passphrase: str = field(default="", repr=False)
    password: str = field(default="", repr=False)
    agent: str = ""
    creates: bool = False  # whether to create `directory` if only its parent exists


class _Session(NamedTuple):
    connection: asyncssh.SSHClientConnection
    client: asyncssh.SFTPClient


class SftpConnection:
    """An SFTP connection that runs coroutines on behalf of callers in any thread."""

    def __init__(self, options: SftpOptions) -> None:
        self.options = options
        self._root = str(PurePosixPath(options.directory))
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        self._session: _Session | None = None
        self._connecting = asyncio.Lock()
        self._locked = ""  # The path of a key that was skipped because its passphrase is missing.

    @property
    def location(self) -> str:
        options = self.options
        return f"sftp://{options.user}@{options.host}:{options.port}/{options.directory.lstrip('/')}"

    def run[T](self, work: Coroutine[Any, Any, T], name: str) -> T:
        """Run the coroutine `work` on the connection's thread and return its result. `name` is the blob name to use in
        error messages, or empty for the directory.
        """
        with self._lock:
            if self._loop is None:
                self._loop = asyncio.new_event_loop()
                self._thread = threading.Thread(target=self._loop.run_forever, name="backstay-sftp", daemon=True)
                self._thread.start()
            loop = self._loop
        try:
            return asyncio.run_coroutine_threadsafe(work, loop).result()
        except (asyncssh.Error, OSError) as problem:
            raise self._error(problem, name) from problem

    def close(self) -> None:
        with self._lock:
            loop, thread, session = self._loop, self._thread, self._session
            self._loop = self._thread = self._session = None
        if loop is None or thread is None:
            return
        if session is not None:
            asyncio.run_coroutine_threadsafe(_hang_up(session), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()

    def _error(self, problem: Exception, name: str) -> errors.BackstayError:
        where, why = self.location, getattr(problem, "reason", "") or str(problem)
        what = f"cannot read or write `{name}`" if name else "cannot list the directory"
        if isinstance(problem, NOTHING_THERE):
            return not_found(self, name)
        if isinstance(problem, asyncssh.HostKeyNotVerifiable):
            what = "the host key sent by the server is not in `known_hosts`"
            return errors.StorageHostUnknown(what, where=where, why=why, next_step=self._about_host_key())
        if isinstance(problem, socket.gaierror):
            why = f"cannot resolve the host name {self.options.host}"
            step = (
                "correct the host in the location. If the host is an alias from ~/.ssh/config, use the alias's "
                "HostName, Port and User values instead"
            )
            return errors.StorageUnreachable(what, where=where, why=why, next_step=step)
        if isinstance(problem, asyncssh.ChannelOpenError) and problem.code == OPEN_CONNECT_FAILED:
            # The connection was lost or the server has too many sessions.
            return errors.StorageUnreachable(what, where=where, why=why)
        if isinstance(problem, asyncssh.ChannelOpenError):
            why = f"the server accepts SSH connections but not SFTP: {why}"
            step = (
                "enable SFTP in the file services settings of your NAS or, for OpenSSH, add `Subsystem sftp "
                "internal-sftp` to sshd_config"
            )
            return errors.StorageUnsupported(what, where=where, why=why, next_step=step)
        if isinstance(problem, asyncssh.PermissionDenied):
            return errors.StorageDenied(what, where=where, why=why, next_step=self._about_login())
        if isinstance(problem, _DENIED):
            return errors.StorageDenied(what, where=where, why=why)
        if isinstance(problem, _FULL):
            return errors.StorageFull(what, where=where, why=why)
        if isinstance(problem, asyncssh.SFTPOpUnsupported):
            return errors.StorageUnsupported(what, where=where, why=why)
        if isinstance(problem, _LOST):
            self._session = None
            return errors.StorageUnreachable(what, where=where, why=why)
        if isinstance(problem, asyncssh.SFTPFailure) and self._is_full():
            return errors.StorageFull(what, where=where, why=why)
        return errors.StorageFailed(what, where=where, why=why)

    def _is_full(self) -> bool:
        """Check whether the server's disk is full by querying its free space. SFTP version 3 reports a full disk only
        as a generic failure.
        """
        session, loop = self._session, self._loop
        if session is None or loop is None:
            return False
        question = session.client.statvfs(self._root)
        try:
            answer = asyncio.run_coroutine_threadsafe(question, loop).result()
        except asyncssh.Error, OSError:
            return False
        free, total_files = (answer.bavail or 0) * (answer.frsize or 0), answer.files or 0
        return free < CHUNK_BYTES or (not answer.favail and total_files > 0)

    async def client(self) -> asyncssh.SFTPClient:
        """Return the SFTP client, connecting on first use. Concurrent callers wait until the connection is open."""
        session = self._session
        if session is None:
            async with self._connecting:
                session = self._session = self._session or await self._connect()
        return session.client

    def _about_host_key(self) -> str:
        """Return the suggested fix for a server whose host key is not in `known_hosts`."""
        options = self.options
        folder = options.known_hosts.parent
        make = "" if file_status.is_dir(folder) else suggest(ROUTINE, "mkdir -p -m 700 {} && ", folder)
        scan = make + suggest(ROUTINE, "ssh-keyscan -p {} {} >> {}", options.port, options.host, options.known_hosts)
        return f"add the key with `{scan}` and verify its fingerprint against the one on the server"

    def _about_login(self) -> str:
        """Return the suggested fix for a failed SSH authentication."""
        options = self.options
        if self._locked:
            return (
                f"the SSH key `{self._locked}` is protected by a passphrase; set BACKSTAY_SFTP_KEY_PASSPHRASE or use "
                "ssh-agent (with sudo, both require --preserve-env=NAME)"
            )
        copy = suggest(ROUTINE, "ssh-copy-id -p {} {}", options.port, f"{options.user}@{options.host}")
        make = "" if options.keys or options.agent else "generate a key with `ssh-keygen`, then "
        return (
            f"{make}authorise this host's SSH key on the server with `{copy}`, or set BACKSTAY_SFTP_KEY or "
            "BACKSTAY_SFTP_PASSWORD"
        )

    async def _connect(self) -> _Session:
        options = self.options
        if not file_status.is_file(options.known_hosts):
            why = f"the file `{options.known_hosts}` does not exist"
            raise errors.StorageHostUnknown(
                "the server's SSH host key is unknown",
                where=self.location,
                why=why,
                next_step=self._about_host_key(),
            )
        connection = await asyncssh.connect(
            options.host,
            options.port,
            config=None,
            username=options.user,
            password=options.password or None,
            client_keys=self._keys() or None,
            agent_path=options.agent or None,
            known_hosts=self._known_hosts(),
            preferred_auth="publickey,password,keyboard-interactive",
            gss_host=None,
            connect_timeout=CONNECT_SECONDS,
            login_timeout=CONNECT_SECONDS,
            keepalive_interval=KEEPALIVE_SECONDS,
            keepalive_count_max=KEEPALIVES,
        )
        try:
            client = await connection.start_sftp_client()
            if not await client.isdir(self._root):
                await self._create_root(client)
        except BaseException:
            connection.abort()
            raise
        return _Session(connection, client)

    def _known_hosts(self) -> asyncssh.SSHKnownHosts:
        file = self.options.known_hosts
        try:
            return asyncssh.import_known_hosts(read_small(file, 16 << 20).decode("utf-8-sig"))
        except UnicodeDecodeError as problem:
            raise errors.StorageHostUnknown(
                "the SSH known hosts file is not valid UTF-8",
                where=f"{file}:{undecodable_line(problem)}",
                next_step=SAVE_AS_UTF_8,
            ) from None

    async def _create_root(self, client: asyncssh.SFTPClient) -> None:
        """Create the missing root directory if the options allow it, otherwise raise `StorageAbsent`."""
        why = ""
        if self.options.creates:
            try:
                await client.mkdir(self._root, asyncssh.SFTPAttrs(permissions=0o700))
            except NOTHING_THERE:
                why = (
                    f"the parent directory `{PurePosixPath(self._root).parent}` is also missing, and backstay does "
                    "not create parent directories"
                )
            except (*_DENIED, asyncssh.SFTPFailure) as problem:
                why = f"the user {self.options.user} cannot create it: {problem.reason}"
            else:
                return
        raise errors.StorageAbsent(
            f"the directory `{self._root}` does not exist on the SFTP server",
            where=self.location,
            why=why,
            next_step="create the directory or correct the path; you can browse the server's directories with "
            "`sftp`. A path relative to the home directory must start with /~/. On a Synology NAS, start the path "
            "with the shared folder name, without /volume1",
        )

    def _keys(self) -> Sequence[asyncssh.SSHKey]:
        keys = []
        for path in self.options.keys:
            try:
                keys.append(asyncssh.import_private_key(pem_text(read_small(path)), self.options.passphrase or None))
            except (OSError, asyncssh.KeyImportError, asyncssh.KeyEncryptionError) as problem:
                if "passphrase" in str(problem).lower():
                    self._locked = str(path)
                if self.options.key_chosen:
                    raise errors.StorageDenied(
                        "cannot use the SSH key",
                        where=str(path),
                        why=str(problem) if self._locked or isinstance(problem, OSError) else f"{problem}; {PEM_RULE}",
                        next_step="correct the path in BACKSTAY_SFTP_KEY; "
                        "if the key has a passphrase, set BACKSTAY_SFTP_KEY_PASSPHRASE",
                    ) from problem
        if keys or self.options.password:
            # Do not report a missing key passphrase as the cause of a login failure, because another SSH key or a
            # password is available.
            self._locked = ""
        return keys


async def _hang_up(session: _Session) -> None:
    session.client.exit()
    session.connection.close()
    with contextlib.suppress(asyncssh.Error, OSError):
        await session.connection.wait_closed()
