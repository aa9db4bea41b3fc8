"""The checked settings of a server, as values."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path

from backstay.server.calls.options import CallOptions
from backstay.store.limits import ELECTION_TIMEOUT, MAX_OPERATIONS, PROGRESS_INTERVAL, SNAPSHOT_COUNT
from backstay.text.go_syntax import Url

DEFAULT_NAME = "default"
DEFAULT_PEER_URL = Url("http", "localhost", 2380)
DEFAULT_CLIENT_URL = Url("http", "localhost", 2379)

HOUR = 3600.0


class CompactionMode(Enum):
    """Whether automatic compaction keeps a period of time, or a number of revisions."""

    PERIODIC = "periodic"
    REVISION = "revision"


class LogFormat(Enum):
    """The format of log lines."""

    JSON = "json"
    CONSOLE = "console"


class LogLevel(Enum):
    """The lowest level that is logged."""

    DEBUG = "debug"
    INFO = "info"
    WARN = "warn"
    ERROR = "error"
    DPANIC = "dpanic"
    PANIC = "panic"
    FATAL = "fatal"


@dataclass(frozen=True, slots=True)
class AutoCompaction:
    """How much history is kept: `retention` seconds or revisions, depending on `mode`."""

    mode: CompactionMode
    retention: float


@dataclass(frozen=True, slots=True)
class TlsSettings:
    """The certificates for client URLs. `make_certificate` is --auto-tls."""

    certificate: Path | None = None
    key: Path | None = None
    trusted_authority: Path | None = None
    requires_client_certificate: bool = False
    allowed_common_names: tuple[str, ...] = ()
    allowed_hostnames: tuple[str, ...] = ()
    revoked: Path | None = None
    make_certificate: bool = False
    validity_years: int = 1
    minimum_version: str = "TLS1.2"
    maximum_version: str = ""
    cipher_suites: tuple[str, ...] = ()
    """Names from RFCs, only for TLS 1.2. If empty, the TLS library chooses."""


@dataclass(frozen=True, slots=True)
class LogSettings:
    """The server's own log."""

    level: LogLevel = LogLevel.INFO
    format: LogFormat = LogFormat.JSON
    outputs: tuple[str, ...] = ("default",)
    """`default` (the same as `stderr`), `stderr`, `stdout`, or paths of files."""


@dataclass(frozen=True, slots=True)
class ServerSettings:
    """The settings of one server. Sizes are in bytes, times in seconds."""

    data_directory: Path
    name: str = DEFAULT_NAME
    listen_client_urls: tuple[Url, ...] = (DEFAULT_CLIENT_URL,)
    listen_client_http_urls: tuple[Url, ...] = ()
    """If there are any, HTTP is served only at these URLs, and not at `listen_client_urls`."""
    listen_metrics_urls: tuple[Url, ...] = ()
    advertise_client_urls: tuple[str, ...] = (DEFAULT_CLIENT_URL.text,)
    """The URLs that clients get from MemberList, exactly as the user has written them."""
    peer_urls: tuple[str, ...] = (DEFAULT_PEER_URL.text,)
    """Stored when the data directory is created. The ids of member and cluster depend on `peer_urls` and `cluster_token`."""
    cluster_token: str = "etcd-cluster"
    joins_existing: bool = False
    """--initial-cluster-state=existing. The data directory must exist, because backstay cannot join other members."""
    tls: TlsSettings = field(default_factory=TlsSettings)
    snapshot_count: int = SNAPSHOT_COUNT
    quota_bytes: int = 0
    """0 means etcd's default of 2 GiB; a negative number means no quota."""
    max_operations: int = MAX_OPERATIONS
    calls: CallOptions = field(default_factory=CallOptions)
    auto_compaction: AutoCompaction | None = None
    auth_token: str = "simple"
    """`simple`, or `jwt`, whose options are in `auth_token_options`."""
    auth_token_options: Mapping[str, str] = frozendict()
    auth_token_seconds: int = 300
    bcrypt_cost: int = 10
    serves_gateway: bool = True
    cors_origins: tuple[str, ...] = ()
    host_names: tuple[str, ...] = ("*",)
    """The Host headers that plain HTTP accepts; `*` means any."""
    log: LogSettings = field(default_factory=LogSettings)
    election_timeout_seconds: float = ELECTION_TIMEOUT
    progress_interval_seconds: float = PROGRESS_INTERVAL
    waits_for_disk: bool = True
    """Whether writes are synced to disk before they are acknowledged. False with --unsafe-no-fsync."""
