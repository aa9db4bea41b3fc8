"""Data classes for the validated server settings."""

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
    """The automatic compaction mode, which retains history either for a period of time or for a number of revisions."""

    PERIODIC = "periodic"
    REVISION = "revision"


class LogFormat(Enum):
    """The format of log lines."""

    JSON = "json"
    CONSOLE = "console"


class LogLevel(Enum):
    """The minimum severity of messages to log."""

    DEBUG = "debug"
    INFO = "info"
    WARN = "warn"
    ERROR = "error"
    DPANIC = "dpanic"
    PANIC = "panic"
    FATAL = "fatal"


@dataclass(frozen=True, slots=True)
class AutoCompaction:
    """Automatic compaction settings. `retention` is in seconds or revisions, depending on `mode`."""

    mode: CompactionMode
    retention: float


@dataclass(frozen=True, slots=True)
class TlsSettings:
    """The TLS settings for client URLs. `make_certificate` corresponds to `--auto-tls`."""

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
    """The allowed TLS 1.2 cipher suites, by their RFC names. If empty, the TLS library's defaults apply."""


@dataclass(frozen=True, slots=True)
class LogSettings:
    """The server's logging settings."""

    level: LogLevel = LogLevel.INFO
    format: LogFormat = LogFormat.JSON
    outputs: tuple[str, ...] = ("default",)
    """The log destinations: `stderr`, `stdout`, file paths or `default`, which is equivalent to `stderr`."""


@dataclass(frozen=True, slots=True)
class ServerSettings:
    """The validated settings of the embedded server. Sizes are in bytes and durations in seconds."""

    data_directory: Path
    name: str = DEFAULT_NAME
    listen_client_urls: tuple[Url, ...] = (DEFAULT_CLIENT_URL,)
    listen_client_http_urls: tuple[Url, ...] = ()
    """Dedicated URLs for HTTP. If any are set, `listen_client_urls` serves only gRPC."""
    listen_metrics_urls: tuple[Url, ...] = ()
    advertise_client_urls: tuple[str, ...] = (DEFAULT_CLIENT_URL.text,)
    """The client URLs to advertise in MemberList responses."""
    peer_urls: tuple[str, ...] = (DEFAULT_PEER_URL.text,)
    """The peer URLs, which are stored when the data directory is created. The member and cluster IDs are derived from
    them and `cluster_token`.
    """
    cluster_token: str = "etcd-cluster"
    joins_existing: bool = False
    """Whether `--initial-cluster-state=existing` is set. The data directory must then already exist, because backstay
    cannot join a cluster.
    """
    tls: TlsSettings = field(default_factory=TlsSettings)
    snapshot_count: int = SNAPSHOT_COUNT
    quota_bytes: int = 0
    """The database size quota. 0 selects etcd's default of 2 GiB, and a negative value disables the quota."""
    max_operations: int = MAX_OPERATIONS
    calls: CallOptions = field(default_factory=CallOptions)
    auto_compaction: AutoCompaction | None = None
    auth_token: str = "simple"
    """The auth token type, either `simple` or `jwt`. The JWT options are in `auth_token_options`."""
    auth_token_options: Mapping[str, str] = frozendict()
    auth_token_seconds: int = 300
    bcrypt_cost: int = 10
    serves_gateway: bool = True
    cors_origins: tuple[str, ...] = ()
    host_names: tuple[str, ...] = ("*",)
    """The Host header values accepted over plain HTTP, where `*` matches any host."""
    log: LogSettings = field(default_factory=LogSettings)
    election_timeout_seconds: float = ELECTION_TIMEOUT
    progress_interval_seconds: float = PROGRESS_INTERVAL
    waits_for_disk: bool = True
    """Whether writes are synced to disk before they are acknowledged. False with --unsafe-no-fsync."""
