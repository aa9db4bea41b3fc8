"""Runs a disposable etcd-compatible server for tests, with no installation or manual cleanup required.

    with Etcd() as etcd:                            # uses a free port and a temporary directory
        with etcd.client() as client:
            client.kv.put(b"a", b"1")
        etcd.kill()                                 # simulates a crash; acknowledged writes survive
        etcd.start()

The server is `backstay serve`, running in a child process or on a thread, and appears to clients as etcd 3.7. By
default writes are not fsynced, so data survives a killed process but not a power failure. If the test process is
killed, the child process exits too, and the leftover temporary directory is removed the next time any test starts a
server.
"""

import socket
import tempfile
import weakref
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from types import TracebackType

from backstay.runtime import file_status
from backstay.testing.certificates import Certificates
from backstay.testing.servers import ChildServing, Serving, ThreadServing
lazy from backstay.durable import LocalDisk, durable_file, scratch_directory
lazy from backstay.etcd import Client, ConnectionOptions, Credentials


class Etcd:
    """An etcd-compatible server for use in tests.

    If `data_dir` is given, it is preserved afterwards; otherwise a temporary directory is used. `flags` are etcd flags
    without the leading `--`, such as `{"quota-backend-bytes": "16777216"}`. `certificates` enables TLS and requires
    client certificates. `in_process` runs the server on a thread. `waits_for_disk` makes every write wait for fsync, as
    in production.
    """

    def __init__(
        self,
        data_dir: Path | str | None = None,
        *,
        flags: Mapping[str, str] | None = None,
        certificates: bool | Certificates = False,
        in_process: bool = False,
        waits_for_disk: bool = False,
        port: int = 0,
    ) -> None:
        self._flags = dict(flags or {})
        self._in_process = in_process
        self._waits_for_disk = waits_for_disk
        self._wanted = certificates
        self._kept = Path(data_dir) if data_dir is not None else None
        self._port = port
        self._own = ExitStack()
        """Cleanup actions that remove the temporary directory and release the port, even if the server was never started."""
        weakref.finalize(self, self._own.close)
        self._place: Path | None = None
        self._serving: Serving | None = None
        self.certificates: Certificates | None = certificates if isinstance(certificates, Certificates) else None
        """The server's TLS certificates. None if TLS is disabled or the certificates have not been generated yet, which
        happens on the first start.
        """

    # --- address and data -------

    @property
    def data_dir(self) -> Path:
        """The data directory. A real etcd can also open it once this server has stopped."""
        return self._kept or self._temporary() / "data"

    @property
    def port(self) -> int:
        """The client port on 127.0.0.1. If no port was specified, this is 0 until the first start."""
        return self._port

    @property
    def address(self) -> str:
        """The client address in the form `127.0.0.1:PORT`."""
        return f"127.0.0.1:{self._port}"

    @property
    def endpoint(self) -> str:
        """The client URL, for use with etcdctl and other clients."""
        return f"{'https' if self.certificates is not None else 'http'}://{self.address}"

    @property
    def environment(self) -> dict[str, str]:
        """The environment variables that configure etcdctl and `backstay` to connect to this server."""
        variables = {"ETCDCTL_ENDPOINTS": self.endpoint}
        if self.certificates is not None:
            variables["ETCDCTL_CACERT"] = str(self.certificates.authority)
            variables["ETCDCTL_CERT"] = str(self.certificates.certificate)
            variables["ETCDCTL_KEY"] = str(self.certificates.key)
        return variables

    @property
    def log(self) -> str:
        """The child process's log output, in etcd's JSON lines format. Empty for an in-process server, which logs
        through `logging`.
        """
        path = self._temporary() / "etcd.log"
        return path.read_text(errors="replace") if file_status.exists(path) else ""

    @property
    def pid(self) -> int | None:
        """The process ID of the child, or None if no child process is running."""
        return self._serving.pid if isinstance(self._serving, ChildServing) else None

    @property
    def running(self) -> bool:
        """Whether the server is running."""
        return self._serving is not None and self._serving.running

    # --- start and stop ---

    def start(self) -> Etcd:
        """Start the server and wait until it accepts requests. A restarted server keeps its port and data.

        Raises `StoreNotStarted` if the child process fails to start. For an in-process server, the server's own error
        is raised.
        """
        if self.running:
            return self
        directory = self._temporary()
        if not self._port:
            self._port = self._take_port()
        if self._wanted and self.certificates is None:
            self.certificates = Certificates.make(directory / "certificates")
        flags = {
            "name": "test",
            "data-dir": str(self.data_dir),
            "listen-client-urls": self.endpoint,
            **(self.certificates.flags if self.certificates is not None else {}),
            **({} if self._waits_for_disk else {"unsafe-no-fsync": "true"}),
            **self._flags,
        }
        self._serving = ThreadServing(flags) if self._in_process else ChildServing(flags, directory / "etcd.log")
        self._port = int(self._serving.start().rpartition(":")[2])
        return self

    def wait(self) -> int:
        """Wait for the child process to exit and return its exit status, which is -9 after SIGKILL."""
        if self._serving is None:
            raise ValueError("this etcd has been stopped or was never started, so there is no process to wait for")
        if not isinstance(self._serving, ChildServing):
            raise ValueError("this etcd runs in a thread and does not have an exit status; omit in_process=True")
        return self._serving.wait()

    def stop(self) -> None:
        """Stop the server gracefully, letting in-flight requests finish as on SIGTERM. The data is kept until the
        `with` block exits.
        """
        if self._serving is not None:
            self._serving.stop()
            self._serving = None

    def kill(self) -> None:
        """Stop the server immediately by sending SIGKILL to the child process. An in-process server stops without
        waiting for in-flight requests.
        """
        if self._serving is not None:
            self._serving.kill()
            self._serving = None

    def restart(self) -> Etcd:
        """Stop the server and start it again."""
        self.stop()
        return self.start()

    def close(self) -> None:
        """Stop the server and remove its temporary directory."""
        try:
            self.stop()
        finally:
            self._own.close()
            self._place = None

    def __enter__(self) -> Etcd:
        try:
            return self.start()
        except BaseException:
            self.close()
            raise

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()

    # --- clients ---

    def client(self, *, user: str = "", password: str = "") -> Client:
        """Return a new client for this server. The caller must close it or use it as a context manager."""
        return Client(ConnectionOptions.of([self.endpoint], self._credentials(user, password)))

    def snapshot(self, path: Path | str) -> Path:
        """Save a snapshot to `path`, like `etcdctl snapshot save`, and return the path. An existing file is not overwritten."""
        final = Path(path)
        with self.client() as client, client.maintenance.snapshot() as stream, durable_file(LocalDisk(), final) as file:
            for chunk in stream:
                file.write([chunk.blob])
        return final

    def _credentials(self, user: str, password: str) -> Credentials:
        files = self.certificates
        if files is None:
            return Credentials(user=user, password=password)
        return Credentials(
            cacert=str(files.authority),
            cert=str(files.certificate),
            key=str(files.key),
            user=user,
            password=password,
        )

    def _temporary(self) -> Path:
        if self._place is None:
            self._place = self._own.enter_context(scratch_directory(Path(tempfile.gettempdir())))
        return self._place

    def _take_port(self) -> int:
        """Reserve a free port and return it. A bound socket holds the port while the server is stopped, and
        SO_REUSEADDR lets the server bind to it as well.
        """
        taken = self._own.enter_context(socket.socket())
        taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        taken.bind(("127.0.0.1", 0))
        return int(taken.getsockname()[1])
