"""An etcd inside a test: `with Etcd() as etcd:`. Nothing to install, nothing to clean up.

    with Etcd() as etcd:                            # a free port, a temporary directory
        with etcd.client() as client:
            client.kv.put(b"a", b"1")
        etcd.kill()                                 # like a crash; no acknowledged write is lost
        etcd.start()

This etcd is `backstay serve`, in a child process or on a thread. Clients see etcd 3.7. Writes do not wait for the disk, so only a
power cut could lose data, not a kill. If the test's process is killed, the child ends too, and the next store that any test
starts removes the temporary directory.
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
    """A store for a test.

    A given `data_dir` is kept; otherwise the store uses a temporary directory. `flags` are etcd's flags without `--`
    (`{"quota-backend-bytes": "16777216"}`). With `certificates` it uses TLS and demands a client certificate.
    `in_process` runs it on a thread. `waits_for_disk` makes every write wait for fsync, as in production.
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
        """Removes the temporary directory and releases the port, even if the store was never started."""
        weakref.finalize(self, self._own.close)
        self._place: Path | None = None
        self._serving: Serving | None = None
        self.certificates: Certificates | None = certificates if isinstance(certificates, Certificates) else None
        """The certificates of the store; None without TLS, or before the first start creates them."""

    # --- its address and data ---

    @property
    def data_dir(self) -> Path:
        """The data directory. Real etcd can open it too, after this store has stopped."""
        return self._kept or self._temporary() / "data"

    @property
    def port(self) -> int:
        """The port for clients, on 127.0.0.1; 0 before the first start."""
        return self._port

    @property
    def address(self) -> str:
        """`127.0.0.1:PORT`."""
        return f"127.0.0.1:{self._port}"

    @property
    def endpoint(self) -> str:
        """The client URL, for etcdctl and all other clients."""
        return f"{'https' if self.certificates is not None else 'http'}://{self.address}"

    @property
    def environment(self) -> dict[str, str]:
        """The environment variables that point etcdctl and `backstay` to this store."""
        variables = {"ETCDCTL_ENDPOINTS": self.endpoint}
        if self.certificates is not None:
            variables["ETCDCTL_CACERT"] = str(self.certificates.authority)
            variables["ETCDCTL_CERT"] = str(self.certificates.certificate)
            variables["ETCDCTL_KEY"] = str(self.certificates.key)
        return variables

    @property
    def log(self) -> str:
        """The log of the child, in etcd's JSON lines. It is empty for a store on a thread, which uses `logging`."""
        path = self._temporary() / "etcd.log"
        return path.read_text(errors="replace") if file_status.exists(path) else ""

    @property
    def pid(self) -> int | None:
        """The child's process id while it runs."""
        return self._serving.pid if isinstance(self._serving, ChildServing) else None

    @property
    def running(self) -> bool:
        """Whether the store runs."""
        return self._serving is not None and self._serving.running

    # --- start and stop ---

    def start(self) -> Etcd:
        """Start, and return when clients get answers. A store that ran before keeps its port and data.

        Raises `StoreNotStarted` if the child does not start. On a thread, raises the error of the server itself.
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
        """Wait until the child has ended, and return its exit status: -9 after SIGKILL."""
        if not isinstance(self._serving, ChildServing):
            raise ValueError("this etcd runs in a thread and does not have an exit status; omit in_process=True")
        return self._serving.wait()

    def stop(self) -> None:
        """Let running calls finish, as after SIGTERM, and then stop. The data stays until the `with` block ends."""
        if self._serving is not None:
            self._serving.stop()
            self._serving = None

    def kill(self) -> None:
        """Stop at once, with SIGKILL to the child. A store on a thread stops without waiting for running calls."""
        if self._serving is not None:
            self._serving.kill()
            self._serving = None

    def restart(self) -> Etcd:
        """Stop and start again."""
        self.stop()
        return self.start()

    def close(self) -> None:
        """Stop, and remove the temporary directory."""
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
        """A client of this store; close it, or use it in a `with` block."""
        return Client(ConnectionOptions.of([self.endpoint], self._credentials(user, password)))

    def snapshot(self, path: Path | str) -> Path:
        """Save a snapshot of the store, as `etcdctl snapshot save` does; returns its path. Nothing is overwritten."""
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
        """A free port. A socket reserves it while the store is stopped; SO_REUSEADDR lets the store bind the same port."""
        taken = self._own.enter_context(socket.socket())
        taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        taken.bind(("127.0.0.1", 0))
        return int(taken.getsockname()[1])
