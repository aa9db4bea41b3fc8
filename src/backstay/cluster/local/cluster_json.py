"""Reads and writes `cluster.json`, which describes a local cluster's members, addresses and etcd binary.

    {"format": 1, "name": "local", "token": "local-5f0c...", "etcd": {"path": "/usr/bin/etcd", "version": "3.7.3"},
     "tls": true, "origin": "directory", "source": "/var/lib/store",
     "members": [{"name": "default", "client_url": "https://127.0.0.1:21000", "peer_url": "https://127.0.0.1:21001"}, ...]}

The file is written before any member starts and is never modified; each member's process is recorded in a separate
file. The cluster's files are all in the same directory as `cluster.json`, with one exception: if the cluster was
created from an existing data directory, that directory stays in place and is used by the first member.
"""

import json
import re
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Any

from backstay import errors
from backstay.cluster import MOST_MEMBERS
from backstay.cluster.certificates import AUTHORITY
from backstay.cluster.certificates.layout import HEALTHCHECK
from backstay.cluster.etcd_binary import EtcdProgram
from backstay.etcd.connection_options import ConnectionOptions, Credentials, Endpoint
from backstay.runtime import file_status

FILE_NAME = "cluster.json"
FORMAT = 1
SIZE_LIMIT_BYTES = 1 << 20
SAFE_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}", re.ASCII)


class Origin(Enum):
    """The source of a cluster's initial data: none, a snapshot file, or an existing data directory that is used for the
    first member.
    """

    NEW = "new"
    FILE = "file"
    DIRECTORY = "directory"


@dataclass(frozen=True, slots=True)
class LocalMember:
    """A member of a local cluster. `number` starts at 1."""

    number: int
    name: str
    data_directory: Path
    client_url: str
    peer_url: str

    @property
    def has_data(self) -> bool:
        """Whether the member has a WAL directory, which means that it has been started or restored."""
        return file_status.is_dir(self.data_directory / "member" / "wal")


@dataclass(frozen=True, slots=True)
class LocalCluster:
    """An etcd cluster that runs on this machine. `directory` is an absolute path."""

    directory: Path
    name: str
    token: str
    program: EtcdProgram
    is_tls: bool
    origin: Origin
    source: Path | None
    members: tuple[LocalMember, ...]

    @property
    def pki(self) -> Path:
        """The directory that contains the certificates if the cluster uses TLS."""
        return self.directory / "pki"

    @property
    def data(self) -> Path:
        """The directory that contains the data directories created by `cluster up`."""
        return self.directory / "data"

    @property
    def initial_cluster(self) -> str:
        """The member list in the format of etcd's --initial-cluster flag."""
        return ",".join(f"{member.name}={member.peer_url}" for member in self.members)

    def log(self, member: LocalMember) -> Path:
        """Return the path of a member's log file."""
        return self.directory / f"{member.number}.log"

    def process_file(self, member: LocalMember) -> Path:
        """Return the path of the file that identifies a member's process."""
        return self.directory / f"{member.number}.process.json"

    def emptied_file(self, member: LocalMember) -> Path:
        """Return the path of a member's marker file. `fault_injection` creates this file when it removes the member's
        data, and the file is deleted once the member has rejoined.
        """
        return self.directory / f"{member.number}.emptied"

    def credentials(self, user: str = "", password: str = "") -> Credentials:
        """Return the client credentials: the health check certificate if TLS is enabled, and the user name and password
        if given.
        """
        if not self.is_tls:
            return Credentials(user=user, password=password)
        certificate, key = HEALTHCHECK.certificate_in(self.pki), HEALTHCHECK.key_in(self.pki)
        authority = AUTHORITY.certificate_in(self.pki)
        return Credentials(str(authority), str(certificate), str(key), user=user, password=password)

    def options(self, *members: LocalMember, user: str = "", password: str = "") -> ConnectionOptions:
        """Return the connection options for the given members, or for all members by default."""
        urls = [member.client_url for member in members or self.members]
        return ConnectionOptions.of(urls, self.credentials(user, password))

    def environment(self) -> dict[str, str]:
        """Return the environment variables that point etcdctl and backstay at this cluster."""
        fields = {"ETCDCTL_ENDPOINTS": ",".join(member.client_url for member in self.members)}
        credentials = self.credentials()
        files = {"CACERT": credentials.cacert, "CERT": credentials.cert, "KEY": credentials.key}
        return fields | {f"ETCDCTL_{name}": path for name, path in files.items() if path}


def encode_cluster(cluster: LocalCluster) -> bytes:
    """Serialise a cluster description as the contents of `cluster.json`."""
    fields = {
        "format": FORMAT,
        "name": cluster.name,
        "token": cluster.token,
        "etcd": {"path": str(cluster.program.path), "version": cluster.program.version},
        "tls": cluster.is_tls,
        "origin": cluster.origin.value,
        "source": str(cluster.source) if cluster.source is not None else None,
        "members": [
            {"name": member.name, "client_url": member.client_url, "peer_url": member.peer_url}
            for member in cluster.members
        ],
    }
    return json.dumps(fields, ensure_ascii=False, indent=2).encode() + b"\n"


def load_cluster(directory: Path) -> LocalCluster:
    """Load the cluster description from `directory`. Raise `ClusterAbsent` if there is no `cluster.json`, and
    `FormatInvalid` if it is invalid.
    """
    directory = directory.absolute()
    path = directory / FILE_NAME
    try:
        with path.open("rb") as file:
            content = file.read(SIZE_LIMIT_BYTES)
    except FileNotFoundError, NotADirectoryError:
        raise errors.ClusterAbsent(
            f"`{directory}` does not contain a cluster created by `backstay cluster up`", where=str(path)
        ) from None
    except OSError as problem:
        raise errors.SourceUnreadable(
            f"cannot read `{path}`", where=str(path), why=problem.strerror or str(problem)
        ) from problem
    try:
        return _decode(directory, json.loads(content))
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError, errors.BackstayError) as problem:
        raise errors.FormatInvalid(
            f"`{path}` is not a valid cluster description",
            where=str(path),
            why=str(problem),
            next_step="if this file was written by a different version of backstay, use that version. If the file is "
            "corrupt, stop the members manually and create a new cluster with `backstay cluster up --directory NEW`. "
            "`pgrep -a etcd` lists every etcd process on this machine, so take care to stop only this cluster's "
            "members",
        ) from problem


def _decode(directory: Path, fields: dict[str, Any]) -> LocalCluster:
    if fields["format"] != FORMAT:
        raise ValueError(f"this version of backstay does not support format {fields['format']!r}")
    origin = Origin(fields["origin"])
    source = Path(_text(fields["source"])) if fields["source"] is not None else None
    if (source is None) != (origin is Origin.NEW):
        raise ValueError("the fields `origin` and `source` contradict each other")
    listed = fields["members"]
    if not isinstance(listed, list) or not 0 < len(listed) <= MOST_MEMBERS:
        raise ValueError(f"the number of members must be between 1 and {MOST_MEMBERS}")
    members = []
    for number, entry in enumerate(listed, start=1):
        name = _text(entry["name"])
        is_grown = number == 1 and origin is Origin.DIRECTORY
        if not is_grown and not SAFE_NAME.fullmatch(name):
            raise ValueError(f"{name!r} is not a valid member name")
        data_dir = source if is_grown else directory / "data" / name
        assert data_dir is not None
        urls = (_text(entry["client_url"]), _text(entry["peer_url"]))
        for url in urls:
            Endpoint.parse(url)
        members.append(LocalMember(number, name, data_dir, *urls))
    program = EtcdProgram(Path(_text(fields["etcd"]["path"])), _text(fields["etcd"]["version"]))
    name, token = _text(fields["name"]), _text(fields["token"])
    return LocalCluster(directory, name, token, program, fields["tls"] is True, origin, source, tuple(members))


def _text(value: object) -> str:
    if not isinstance(value, str) or "\0" in value:
        raise ValueError(f"{value!r} is not a string")
    return value
