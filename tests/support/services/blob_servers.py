"""Real storage servers on the loopback interface: versitygw, MinIO and rclone (S3), Azurite (Azure) and OpenSSH's sshd
(SFTP).

Each server stores its files in a temporary directory and stops when its `with` block exits.
"""

import hashlib
import hmac
import http.client
import os
import pwd
import shutil
import socket
import subprocess
import tempfile
import time
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from email.utils import formatdate
from pathlib import Path
from types import TracebackType
from typing import Self

import asyncssh

from backstay.blobs.s3.bucket_requests import BucketRequests
from backstay.https.aws_credentials import AwsCredentials
from backstay.runtime.clock import SystemClock
from tests.support.etcd.etcd_process import free_ports
from tests.support.harness.peers import Tool

READY_SECONDS = 30.0
POLL_SECONDS = 0.02
PORT_ATTEMPTS = 5
# Use `daemon`, which exists on every Unix system. `nobody` is unsuitable because that account is treated as locked on
# systems where systemd provides it.
OTHER_USER = "daemon"


class ServerFailed(AssertionError):
    """Raised when a test server exits or does not respond. The message includes the end of its log or its error response."""


class LoopbackServer:
    """A server process that listens on a free local port. Use it as a context manager."""

    HOST = "127.0.0.1"
    """The listen address. Tests with a private network can override it."""

    def __init__(self, tool: Tool, base: Path) -> None:
        self.tool = tool
        self.base = base
        self.port = 0
        self._log = base / f"{tool.name}.log"
        self._process: subprocess.Popen[bytes] | None = None

    def command(self) -> Sequence[str | Path]:
        """Return the command that starts the server on `self.port`."""
        raise NotImplementedError

    def environment_of_process(self) -> dict[str, str]:
        """Return the environment variables for the server process."""
        return dict(self.tool.environment)

    def __enter__(self) -> Self:
        for _ in range(PORT_ATTEMPTS):
            if self._starts(*free_ports(1)):
                return self
        raise self._failed()

    def start_on(self, port: int) -> None:
        """Start the server on a specific port that clients already use."""
        if not self._starts(port):
            raise self._failed()

    def _starts(self, port: int) -> bool:
        self.port = port
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(
                self.command(),
                cwd=self.base,
                env=self.environment_of_process(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        if self._answers():
            return True
        self.stop()
        return False

    def _failed(self) -> ServerFailed:
        return ServerFailed(f"{self.tool.name} does not answer:\n{self._log.read_text(errors='replace')[-2000:]}")

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.stop()

    def stop(self) -> None:
        """Stop the server if it is running."""
        if self._process is not None and self._process.poll() is None:
            self._process.terminate()
            try:
                self._process.wait(READY_SECONDS)
            except subprocess.TimeoutExpired:
                self._process.kill()
                self._process.wait()

    def _answers(self) -> bool:
        assert self._process is not None
        deadline = time.monotonic() + READY_SECONDS
        while time.monotonic() < deadline and self._process.poll() is None:
            try:
                with socket.create_connection((self.HOST, self.port), timeout=1.0):
                    return True
            except OSError:
                time.sleep(POLL_SECONDS)
        return False


class S3Server(LoopbackServer):
    """A versitygw S3 server that stores each bucket as a directory.

    If `is_quick` is true and the file system supports it, metadata is stored in extended attributes, which halves the
    time for a listing.
    """

    ACCESS_KEY, SECRET_KEY, BUCKET = "backstay", "not-a-secret-at-all", "backups"

    def __init__(self, tool: Tool, base: Path, *, is_quick: bool = False) -> None:
        super().__init__(tool, base)
        self.data, sidecar = base / "s3", base / "sidecar"
        for directory in (self.data, self.data / self.BUCKET, sidecar):
            directory.mkdir(exist_ok=True)
        self._metadata = () if is_quick and _has_extended_attributes(sidecar) else ("--sidecar", sidecar)

    def environment_of_process(self) -> dict[str, str]:
        # With the default settings, the server spends a third of its time on garbage collection.
        return {**super().environment_of_process(), "GOGC": "800", "VGW_POSIX_IO_BUFFER_SIZE": "65536"}

    def command(self) -> Sequence[str | Path]:
        keys = ("--access", self.ACCESS_KEY, "--secret", self.SECRET_KEY)
        options = ("--port", f"{self.HOST}:{self.port}", "--quiet", *keys)
        return (self.tool.program, *options, "posix", *self._metadata, self.data)

    def location(self, prefix: str = "", bucket: str = BUCKET) -> str:
        """Return the repository URL for `prefix` in the bucket."""
        return f"s3://{bucket}/{prefix}?endpoint=http://{self.HOST}:{self.port}"

    @property
    def environment(self) -> Mapping[str, str]:
        """The environment variables with the credentials that `open_store` needs."""
        return {"AWS_ACCESS_KEY_ID": self.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": self.SECRET_KEY}


def _has_extended_attributes(directory: Path) -> bool:
    try:
        os.setxattr(directory, "user.probe", b"")
    except AttributeError, OSError:
        return False
    return True


class LockingS3Server(S3Server):
    """A versitygw S3 server with versioning and a bucket that has Object Lock enabled."""

    LOCKED = "locked"

    def __init__(self, tool: Tool, base: Path) -> None:
        super().__init__(tool, base)
        self._versions = base / "versions"
        self._versions.mkdir()

    def command(self) -> Sequence[str | Path]:
        *options, _, _, data = super().command()
        # Do not store metadata in a sidecar directory. In that mode, a deleted object stays deleted even after it is
        # uploaded again.
        return (*options, "--versioning-dir", self._versions, data)

    def __enter__(self) -> Self:
        super().__enter__()
        keys = {"AWS_ACCESS_KEY_ID": self.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": self.SECRET_KEY}
        requests = BucketRequests(self.LOCKED, f"http://127.0.0.1:{self.port}", AwsCredentials(keys, SystemClock()), "")
        answer = requests.call("create_bucket", ObjectLockEnabledForBucket=True)
        assert answer.status == 200, answer
        return self


class MinioServer(LoopbackServer):
    """A MinIO server with a key for server-side encryption, administered with `mc`."""

    ACCESS_KEY, SECRET_KEY = "backstay", "not-a-secret-at-all"

    def command(self) -> Sequence[str | Path]:
        options = ("--quiet", "--address", f"127.0.0.1:{self.port}", "--certs-dir", self.base / "certs")
        return (self.tool.program, "server", *options, self.base / "minio")

    def environment_of_process(self) -> dict[str, str]:
        return {
            "HOME": str(self.base),
            "MINIO_ROOT_USER": self.ACCESS_KEY,
            "MINIO_ROOT_PASSWORD": self.SECRET_KEY,
            "MINIO_BROWSER": "off",
            "MINIO_UPDATE": "off",
            "MINIO_KMS_SECRET_KEY": f"own:{b64encode(bytes(32)).decode()}",
            "MC_UPDATE": "off",
            "MC_HOST_s3": self.endpoint.replace("//", f"//{self.ACCESS_KEY}:{self.SECRET_KEY}@"),
        }

    def __enter__(self) -> Self:
        super().__enter__()
        try:
            self.mc("ready", "s3")
        except BaseException:
            self.stop()
            raise
        return self

    @property
    def endpoint(self) -> str:
        """The server's URL, which uses HTTPS if its `certs/` directory contains a certificate."""
        return f"{'https' if (self.base / 'certs/public.crt').exists() else 'http'}://127.0.0.1:{self.port}"

    def mc(self, *words: str | Path) -> str:
        """Run an `mc` command and return its output. The server's alias is `s3`."""
        command = (self.tool.directory / "mc", "--insecure", *words)
        done = subprocess.run(command, env=self.environment_of_process(), capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


class RcloneServer(LoopbackServer):
    """An `rclone serve s3` server, which ignores create-only conditions on uploads and does not support range reads."""

    ACCESS_KEY, SECRET_KEY, BUCKET = "backstay", "not-a-secret-at-all", "backups"

    def command(self) -> Sequence[str | Path]:
        data = self.base / "rclone"
        (data / self.BUCKET).mkdir(parents=True, exist_ok=True)
        keys = ("--auth-key", f"{self.ACCESS_KEY},{self.SECRET_KEY}")
        options = ("--addr", f"127.0.0.1:{self.port}", "--config", "/dev/null", "--vfs-cache-mode", "off", *keys)
        return (self.tool.program, "serve", "s3", *options, data)

    def location(self, prefix: str = "") -> str:
        """Return the repository URL for `prefix` in the bucket."""
        return f"s3://{self.BUCKET}/{prefix}?endpoint=http://127.0.0.1:{self.port}"

    @property
    def environment(self) -> Mapping[str, str]:
        """The environment variables with the credentials that `open_store` needs."""
        return {"AWS_ACCESS_KEY_ID": self.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": self.SECRET_KEY}


class AzureServer(LoopbackServer):
    """An Azurite blob service with one account and one container."""

    ACCOUNT, CONTAINER = "backstay", "backups"
    KEY = b64encode(b"not a secret at all").decode()
    _API = "2021-12-02"

    def command(self) -> Sequence[str | Path]:
        data = self.base / "azure"
        address = ("--blobHost", "127.0.0.1", "--blobPort", str(self.port))
        # Skip the API version check, because Azurite works even if it is older than the version that obstore requests.
        return (
            self.tool.program,
            *address,
            "--location",
            data,
            "--silent",
            "--skipApiVersionCheck",
            "--disableTelemetry",
        )

    def environment_of_process(self) -> dict[str, str]:
        return {**self.tool.environment, "AZURITE_ACCOUNTS": f"{self.ACCOUNT}:{self.KEY}"}

    def __enter__(self) -> Self:
        super().__enter__()
        try:
            self._create_container()
        except BaseException:
            self.stop()
            raise
        return self

    def _create_container(self) -> None:
        """Create the container with a request signed using Azure Shared Key, because backstay's client cannot create
        containers.
        """
        date, path = formatdate(usegmt=True), f"/{self.ACCOUNT}/{self.CONTAINER}"
        headers = f"x-ms-date:{date}\nx-ms-version:{self._API}"
        signed = "PUT" + "\n" * 12 + f"{headers}\n/{self.ACCOUNT}{path}\nrestype:container"
        signature = b64encode(hmac.new(b64decode(self.KEY), signed.encode(), hashlib.sha256).digest()).decode()
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=READY_SECONDS)
        try:
            authorization = f"SharedKey {self.ACCOUNT}:{signature}"
            sent = {"x-ms-date": date, "x-ms-version": self._API, "Authorization": authorization, "Content-Length": "0"}
            connection.request("PUT", f"{path}?restype=container", headers=sent)
            answer = connection.getresponse()
            if answer.status != 201:
                raise ServerFailed(f"{self.tool.name} made no container: {answer.status} {answer.read()[:500]!r}")
        finally:
            connection.close()

    @property
    def endpoint(self) -> str:
        """The URL of the storage account."""
        return f"http://127.0.0.1:{self.port}/{self.ACCOUNT}"

    def location(self, prefix: str = "", container: str = CONTAINER) -> str:
        """Return the repository URL for `prefix` in the container."""
        return f"az://{container}/{prefix}?endpoint={self.endpoint}"

    @property
    def environment(self) -> Mapping[str, str]:
        """The environment variables with the credentials that `open_store` needs."""
        return {"AZURE_STORAGE_ACCOUNT": self.ACCOUNT, "AZURE_STORAGE_KEY": self.KEY}


class SftpServer(LoopbackServer):
    """An SFTP server for one user and one key.

    It runs as the current user, or as `daemon` if the tests run as root, because an sshd running as root would need a
    system account and directory. Its files are copied to a directory that the server's user can access.
    """

    def __init__(self, tool: Tool, base: Path) -> None:
        super().__init__(tool, base)
        self._as_other = os.getuid() == 0
        account = pwd.getpwnam(OTHER_USER) if self._as_other else pwd.getpwuid(os.getuid())
        self.user, self._owner = account.pw_name, (account.pw_uid, account.pw_gid)
        self._place = tempfile.TemporaryDirectory(prefix="backstay-sshd-", ignore_cleanup_errors=True)
        self.home = Path(self._place.name)
        self.data = self.home / "data"
        self.data.mkdir()
        for file in tool.directory.iterdir():
            shutil.copy2(file, self.home / file.name)
        self.host_key = asyncssh.generate_private_key("ssh-ed25519")
        key = asyncssh.generate_private_key("ssh-ed25519")
        self.host_key.write_private_key(self.home / "host_key")
        key.write_public_key(self.home / "authorized_keys")
        self.key = base / "id_ed25519"
        self.known_hosts = base / "known_hosts"
        key.write_private_key(self.key)
        for file in (self.home / "host_key", self.key):
            file.chmod(0o600)
        self.home.chmod(0o755)
        if self._as_other:
            for path in (self.home, *self.home.iterdir()):
                os.chown(path, *self._owner, follow_symlinks=False)

    def command(self) -> Sequence[str | Path]:
        public = self.host_key.export_public_key().decode().strip()
        self.known_hosts.write_text(f"[127.0.0.1]:{self.port} {public}\n")
        options = {
            "ListenAddress": f"127.0.0.1:{self.port}",
            "HostKey": self.home / "host_key",
            "AuthorizedKeysFile": self.home / "authorized_keys",
            "PidFile": "none",
            "UsePAM": "no",
            "StrictModes": "no",
            "PasswordAuthentication": "no",
            "AllowUsers": self.user,
            "ForceCommand": "internal-sftp",
            "Subsystem": "sftp internal-sftp",
        }
        user, group = self._owner
        become = ("setpriv", f"--reuid={user}", f"--regid={group}", "--clear-groups") if self._as_other else ()
        settings = [part for name, value in options.items() for part in ("-o", f"{name}={value}")]
        # -E needs an absolute path, because connection handlers start in a different working directory.
        return (*become, self.home / "sshd", "-D", "-f", os.devnull, "-E", self.home / "sshd.log", *settings)

    def environment_of_process(self) -> dict[str, str]:
        return {**self.tool.environment, "LD_LIBRARY_PATH": str(self.home)}

    def stop(self) -> None:
        super().stop()
        if (log := self.home / "sshd.log").exists():
            self._log.write_bytes(log.read_bytes())

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.stop()
        self._place.cleanup()

    def directory(self, name: str) -> Path:
        """Create a directory that the server's user can write to."""
        path = self.data / name
        path.mkdir(mode=0o700)
        if self._as_other:
            os.chown(path, *self._owner)
        return path

    def location(self, directory: Path) -> str:
        """Return the repository URL for `directory`."""
        return f"sftp://{self.user}@127.0.0.1:{self.port}{directory}"

    @property
    def environment(self) -> Mapping[str, str]:
        """The environment variables with the SSH key and known hosts file that `open_store` needs."""
        return {"BACKSTAY_SFTP_KEY": str(self.key), "BACKSTAY_SFTP_KNOWN_HOSTS": str(self.known_hosts)}
