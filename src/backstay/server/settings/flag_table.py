"""All flags of etcd 3.7.3, plus the flags of etcd 3.4 to 3.6 that may remain in configuration files.

`flag_types.FlagSupport` defines the support levels. A test compares the names and defaults with the help output of real
etcd binaries. The descriptions are kept short because `backstay serve --help-all` displays them.
"""

from backstay.server.settings.flag_types import Flag, FlagSupport, FlagType, Group
from backstay.store.limits import MAX_OPERATIONS, MAX_REQUEST_BYTES, SNAPSHOT_COUNT

_TEXT, _SWITCH, _NUMBER, _SIGNED = FlagType.TEXT, FlagType.SWITCH, FlagType.NUMBER, FlagType.SIGNED
_DURATION, _URLS, _WORDS = FlagType.DURATION, FlagType.URLS, FlagType.WORDS
_ACCEPTED, _REFUSED = FlagSupport.ACCEPTED, FlagSupport.REFUSED

_NO_PEERS = "a single member has no peers"
_NO_RAFT = "a single member does not use elections or heartbeats"
_NO_BBOLT = "backstay does not use bbolt to write the database file"
_NO_SERVICE = "a single member does not use discovery; set --name and --initial-advertise-peer-urls instead"
_NO_V2 = "the v2 API was removed in etcd 3.6; use v3"
_NO_PROXY = "run the etcd gRPC proxy (`etcd grpc-proxy start`) between the clients and this server"
_NO_TRACING = "scrape /metrics, or log slow requests with --warning-unary-request-duration"
_NO_ROTATION = "omit the flag and log to stderr, where journald or the container runtime handles rotation"
_NO_TIMES = "use --warning-unary-request-duration to log slow requests instead"
_A_GATE = "use --feature-gates"

FEATURE_GATES = (
    "AllAlpha",
    "AllBeta",
    "CompactHashCheck",
    "FastLeaseKeepAlive",
    "InitialCorruptCheck",
    "LeaseCheckpoint",
    "LeaseCheckpointPersist",
    "PriorityRequest",
    "SetMemberLocalAddr",
    "StopGRPCServiceOnDefrag",
    "TxnModeWriteWithSharedBuffer",
)
"""The names accepted by `--feature-gates`. They have no effect in backstay because they control etcd internals or peer traffic."""

_MEMBER = (
    Flag("name", _TEXT, "default", "Human-readable name for this member."),
    Flag("data-dir", _TEXT, "${name}.etcd", "Path to the data directory; created if it does not exist."),
    Flag(
        "wal-dir",
        _TEXT,
        "",
        "Path to a dedicated WAL directory.",
        _REFUSED,
        "mount the dedicated disk at DATA-DIR/member/wal",
    ),
    Flag(
        "snapshot-count",
        _NUMBER,
        str(SNAPSHOT_COUNT),
        "Number of writes that triggers a checkpoint, which truncates the WAL.",
    ),
    Flag("heartbeat-interval", _NUMBER, "100", "Heartbeat interval in milliseconds.", _ACCEPTED, _NO_RAFT),
    Flag("election-timeout", _NUMBER, "1000", "Time in milliseconds by which leases are extended after a restart."),
    Flag("initial-election-tick-advance", _SWITCH, "true", "Speed up the initial election.", _ACCEPTED, _NO_RAFT),
    Flag(
        "listen-peer-urls", _URLS, "http://localhost:2380", "URLs to listen on for peer traffic.", _ACCEPTED, _NO_PEERS
    ),
    Flag(
        "listen-client-urls",
        _URLS,
        "http://localhost:2379",
        "URLs to listen on for client traffic (gRPC and HTTP share a port).",
    ),
    Flag("listen-client-http-urls", _URLS, "", "Serve HTTP on these URLs instead of the client URLs."),
    Flag(
        "max-snapshots",
        _NUMBER,
        "5",
        "Maximum number of snapshot files to retain.",
        _ACCEPTED,
        "backstay retains only the latest snapshot file",
        etcd_error="--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
    ),
    Flag(
        "max-wals",
        _NUMBER,
        "5",
        "Maximum number of WAL files to retain.",
        _ACCEPTED,
        "each checkpoint deletes all WAL files that are no longer needed",
    ),
    Flag(
        "memory-mlock",
        _SWITCH,
        "false",
        "Lock the database in memory.",
        _ACCEPTED,
        "backstay leaves paging to the kernel",
    ),
    Flag(
        "quota-backend-bytes",
        _SIGNED,
        "0",
        "Reject puts when the database exceeds this size in bytes (0 for 2 GiB, -1 for no limit).",
    ),
    Flag("backend-bbolt-freelist-type", _TEXT, "map", "Type of freelist used by bbolt.", _ACCEPTED, _NO_BBOLT),
    Flag("backend-batch-interval", _DURATION, "", "Maximum time between bbolt commits.", _ACCEPTED, _NO_BBOLT),
    Flag("backend-batch-limit", _SIGNED, "0", "Maximum number of operations per bbolt commit.", _ACCEPTED, _NO_BBOLT),
    Flag("max-txn-ops", _NUMBER, str(MAX_OPERATIONS), "Maximum number of operations in a transaction."),
    Flag("max-request-bytes", _NUMBER, str(MAX_REQUEST_BYTES), "Maximum request size in bytes."),
    Flag(
        "max-concurrent-streams",
        _NUMBER,
        "math.MaxUint32",
        "Maximum concurrent streams per connection; the Rust extension caps this at 100000.",
    ),
    Flag("grpc-keepalive-min-time", _DURATION, "5s", "Minimum interval between client pings."),
    Flag(
        "grpc-keepalive-interval", _DURATION, "2h", "Ping a client after it has been idle for this long (0 to disable)."
    ),
    Flag("grpc-keepalive-timeout", _DURATION, "20s", "Time to wait for a ping response (0 to wait indefinitely)."),
    Flag(
        "socket-reuse-port",
        _SWITCH,
        "false",
        "Set SO_REUSEPORT on listeners.",
        _REFUSED,
        "use a separate port for each server",
    ),
    Flag(
        "socket-reuse-address",
        _SWITCH,
        "false",
        "Set SO_REUSEADDR on listeners.",
        _ACCEPTED,
        "address reuse is always enabled",
    ),
    Flag("enable-grpc-gateway", _SWITCH, "true", "Enable the gRPC JSON gateway."),
    Flag("raft-read-timeout", _DURATION, "5s", "Read timeout for peer connections.", _ACCEPTED, _NO_PEERS),
    Flag("raft-write-timeout", _DURATION, "5s", "Write timeout for peer connections.", _ACCEPTED, _NO_PEERS),
    Flag(
        "feature-gates",
        FlagType.GATES,
        "",
        "Feature gates for experimental features.",
        _ACCEPTED,
        "feature gates do not affect a single member",
    ),
)

_CLUSTERING = (
    Flag(
        "initial-advertise-peer-urls",
        _URLS,
        "http://localhost:2380",
        "This member's peer URLs, used when creating a new database.",
    ),
    Flag(
        "initial-cluster",
        _TEXT,
        "default=http://localhost:2380",
        "Initial cluster, containing only this member: NAME=PEER-URL.",
    ),
    Flag(
        "initial-cluster-state",
        _TEXT,
        "new",
        "Initial cluster state. If set to `existing`, the server does not create a new database.",
        choices=("new", "existing"),
    ),
    Flag(
        "initial-cluster-token",
        _TEXT,
        "etcd-cluster",
        "Unique token for this cluster. Used only when creating a new database.",
    ),
    Flag(
        "advertise-client-urls",
        _URLS,
        "http://localhost:2379",
        "Client URLs to advertise; defaults to --listen-client-urls.",
    ),
    Flag("discovery", _TEXT, "", "Address of the discovery service.", _REFUSED, _NO_SERVICE),
    Flag("discovery-token", _TEXT, "", "Token for the discovery service.", _REFUSED, _NO_SERVICE),
    Flag("discovery-endpoints", _WORDS, "", "Address of the discovery service.", _REFUSED, _NO_SERVICE),
    Flag("discovery-dial-timeout", _DURATION, "2s", "Discovery service option.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-request-timeout", _DURATION, "5s", "Discovery service option.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-keepalive-time", _DURATION, "2s", "Discovery service option.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-keepalive-timeout", _DURATION, "6s", "Discovery service option.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-insecure-transport", _SWITCH, "true", "Discovery service option.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-insecure-skip-tls-verify", _SWITCH, "false", "Discovery service option.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-cert", _TEXT, "", "Discovery service option.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-key", _TEXT, "", "Discovery service option.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-cacert", _TEXT, "", "Discovery service option.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-user", _TEXT, "", "Discovery service option.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-password", _TEXT, "", "Discovery service option.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-fallback", _TEXT, "exit", "Discovery service option.", _ACCEPTED, _NO_SERVICE, ("exit", "proxy")),
    Flag("discovery-proxy", _TEXT, "", "Discovery service option.", _REFUSED, _NO_SERVICE),
    Flag("discovery-srv", _TEXT, "", "Domain for DNS SRV discovery of members.", _REFUSED, _NO_SERVICE),
    Flag("discovery-srv-name", _TEXT, "", "Suffix for the --discovery-srv name.", _REFUSED, _NO_SERVICE),
    Flag(
        "strict-reconfig-check",
        _SWITCH,
        "true",
        "Reject membership changes that would lose quorum.",
        _ACCEPTED,
        _NO_PEERS,
    ),
    Flag("pre-vote", _SWITCH, "true", "Enable the raft pre-vote phase.", _ACCEPTED, _NO_RAFT),
    Flag(
        "auto-compaction-retention",
        _TEXT,
        "0",
        "Amount of history that auto-compaction retains, given in hours, as a duration or in revisions (0 to disable).",
    ),
    Flag("auto-compaction-mode", _TEXT, "periodic", "Auto-compaction mode: periodic or revision."),
    Flag(
        "v2-deprecation",
        _TEXT,
        "write-only",
        "Deprecation phase of the v2 store.",
        _ACCEPTED,
        _NO_V2,
        etcd_error="--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value is enforced, "
        "ignoring user input.",
    ),
)

_SECURITY = (
    Flag("cert-file", _TEXT, "", "Path to the server certificate for https client URLs."),
    Flag("key-file", _TEXT, "", "Path to the private key for the server certificate."),
    Flag("client-cert-auth", _SWITCH, "false", "Require client certificates signed by the CA in --trusted-ca-file."),
    Flag("client-cert-file", _TEXT, "", "Used for peer connections.", _ACCEPTED, _NO_PEERS),
    Flag("client-key-file", _TEXT, "", "Used for peer connections.", _ACCEPTED, _NO_PEERS),
    Flag("client-crl-file", _TEXT, "", "Path to the client certificate revocation list."),
    Flag("client-cert-allowed-hostname", _WORDS, "", "Allowed host names for client certificates."),
    Flag(
        "trusted-ca-file",
        _TEXT,
        "",
        "Path to the CA that signs client certificates. If set, clients must present a certificate.",
    ),
    Flag("auto-tls", _SWITCH, "false", "Use TLS with a self-signed certificate."),
    Flag("peer-cert-file", _TEXT, "", "Path to the peer certificate.", _ACCEPTED, _NO_PEERS),
    Flag("peer-key-file", _TEXT, "", "Path to the peer private key.", _ACCEPTED, _NO_PEERS),
    Flag("peer-client-cert-auth", _SWITCH, "false", "Require client certificates from peers.", _ACCEPTED, _NO_PEERS),
    Flag(
        "peer-client-cert-file", _TEXT, "", "Path to the client certificate for peer connections.", _ACCEPTED, _NO_PEERS
    ),
    Flag("peer-client-key-file", _TEXT, "", "Path to the client key for peer connections.", _ACCEPTED, _NO_PEERS),
    Flag("peer-trusted-ca-file", _TEXT, "", "Path to the CA for peer certificates.", _ACCEPTED, _NO_PEERS),
    Flag("peer-cert-allowed-cn", _WORDS, "", "Allowed names for peer certificates.", _ACCEPTED, _NO_PEERS),
    Flag("peer-cert-allowed-hostname", _WORDS, "", "Allowed names for peer certificates.", _ACCEPTED, _NO_PEERS),
    Flag("peer-auto-tls", _SWITCH, "false", "Use self-signed certificates for peer connections.", _ACCEPTED, _NO_PEERS),
    Flag("self-signed-cert-validity", _NUMBER, "1", "Validity period of --auto-tls certificates, in years."),
    Flag("peer-crl-file", _TEXT, "", "Path to the peer certificate revocation list.", _ACCEPTED, _NO_PEERS),
    Flag("cipher-suites", _WORDS, "", "Allowed cipher suites for TLS 1.2."),
    Flag("cors", _WORDS, "", "Allowed CORS origins for the HTTP API (* for all). Other origins are rejected."),
    Flag("host-whitelist", _WORDS, "*", "Allowed host names for plain HTTP requests."),
    Flag("tls-min-version", _TEXT, "TLS1.2", "Minimum TLS version.", choices=("TLS1.2", "TLS1.3")),
    Flag("tls-max-version", _TEXT, "", "Maximum TLS version.", choices=("", "TLS1.2", "TLS1.3")),
)

_AUTH = (
    Flag("auth-token", _TEXT, "simple", "Auth token type: simple, or jwt with options."),
    Flag("bcrypt-cost", _NUMBER, "10", "bcrypt cost for hashing passwords, from 4 to 31."),
    Flag("auth-token-ttl", _NUMBER, "300", "Time in seconds after which an unused simple token expires."),
)

_MONITORING = (
    Flag(
        "enable-pprof", _SWITCH, "false", "Enable Go runtime profiling.", _ACCEPTED, "there is no Go runtime to profile"
    ),
    Flag("metrics", _TEXT, "basic", "Metrics detail: basic, or extensive to include RPC durations."),
    Flag("listen-metrics-urls", _URLS, "", "Additional URLs to listen on for metrics and health checks."),
    Flag("enable-distributed-tracing", _SWITCH, "false", "Enable distributed tracing.", _REFUSED, _NO_TRACING),
    Flag("distributed-tracing-address", _TEXT, "localhost:4317", "Distributed tracing option.", _ACCEPTED, _NO_TRACING),
    Flag("distributed-tracing-service-name", _TEXT, "etcd", "Distributed tracing option.", _ACCEPTED, _NO_TRACING),
    Flag("distributed-tracing-instance-id", _TEXT, "", "Distributed tracing option.", _ACCEPTED, _NO_TRACING),
    Flag("distributed-tracing-sampling-rate", _NUMBER, "0", "Distributed tracing option.", _ACCEPTED, _NO_TRACING),
)

_LOGGING = (
    Flag("logger", _TEXT, "zap", "Logger to use; only zap is supported.", choices=("zap",)),
    Flag("log-outputs", _WORDS, "default", "Log destinations: stderr, stdout or file paths."),
    Flag(
        "log-level",
        _TEXT,
        "info",
        "Minimum log level.",
        choices=("debug", "info", "warn", "error", "dpanic", "panic", "fatal"),
    ),
    Flag("log-format", _TEXT, "json", "Log format: json or console.", choices=("json", "console")),
    Flag("enable-log-rotation", _SWITCH, "false", "Enable log file rotation.", _REFUSED, _NO_ROTATION),
    Flag(
        "log-rotation-config-json",
        _TEXT,
        '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}',
        "Log rotation settings.",
        _ACCEPTED,
        _NO_ROTATION,
    ),
    Flag("warning-unary-request-duration", _DURATION, "300ms", "Log requests that take longer than this duration."),
)

_FEATURES = (
    Flag(
        "corrupt-check-time",
        _DURATION,
        "0s",
        "Interval between corruption checks across members.",
        _ACCEPTED,
        _NO_PEERS,
    ),
    Flag(
        "compact-hash-check-time",
        _DURATION,
        "1m",
        "Interval between corruption checks across members.",
        _ACCEPTED,
        _NO_PEERS,
    ),
    Flag(
        "compaction-batch-limit",
        _NUMBER,
        "1000",
        "Maximum number of revisions deleted per compaction batch.",
        _ACCEPTED,
        _NO_BBOLT,
    ),
    Flag(
        "peer-skip-client-san-verification",
        _SWITCH,
        "false",
        "Skip SAN verification for peer certificates.",
        _ACCEPTED,
        _NO_PEERS,
    ),
    Flag(
        "watch-progress-notify-interval", _DURATION, "10m", "Interval between progress notifications for idle watches."
    ),
    Flag("warning-apply-duration", _DURATION, "100ms", "Log requests that are slow to apply.", _ACCEPTED, _NO_TIMES),
    Flag(
        "bootstrap-defrag-threshold-megabytes",
        _NUMBER,
        "",
        "Threshold for defragmenting at startup.",
        _ACCEPTED,
        _NO_BBOLT,
        etcd_error="Skipping defragmentation",
    ),
    Flag("max-learners", _NUMBER, "1", "Maximum number of learners in the cluster.", _ACCEPTED, _NO_PEERS),
    Flag("compaction-sleep-interval", _DURATION, "", "Pause between compaction batches.", _ACCEPTED, _NO_BBOLT),
    Flag("downgrade-check-time", _DURATION, "", "Interval between downgrade checks.", _ACCEPTED, _NO_PEERS),
    Flag(
        "snapshot-catchup-entries", _NUMBER, "", "Number of entries retained for slow followers.", _ACCEPTED, _NO_PEERS
    ),
)

_UNSAFE = (
    Flag(
        "force-new-cluster",
        _SWITCH,
        "false",
        "Force the creation of a new single-member cluster.",
        _ACCEPTED,
        "the cluster always has a single member",
    ),
    Flag("unsafe-no-fsync", _SWITCH, "false", "Disable fsync; a power failure will lose acknowledged writes."),
)

_FORMER = (
    Flag("debug", _SWITCH, "false", "Enable debug logging.", _REFUSED, "use --log-level=debug"),
    Flag("enable-v2", _SWITCH, "false", "Serve the v2 API.", _REFUSED, _NO_V2),
    Flag("log-package-levels", _TEXT, "", "Per-package log levels.", _ACCEPTED, "use --log-level"),
    Flag("proxy", _TEXT, "off", "Run a v2 proxy.", _REFUSED, _NO_PROXY),
    Flag("proxy-dial-timeout", _NUMBER, "", "v2 proxy option.", _ACCEPTED, _NO_PROXY),
    Flag("proxy-failure-wait", _NUMBER, "", "v2 proxy option.", _ACCEPTED, _NO_PROXY),
    Flag("proxy-read-timeout", _NUMBER, "", "v2 proxy option.", _ACCEPTED, _NO_PROXY),
    Flag("proxy-refresh-interval", _NUMBER, "", "v2 proxy option.", _ACCEPTED, _NO_PROXY),
    Flag("proxy-write-timeout", _NUMBER, "", "v2 proxy option.", _ACCEPTED, _NO_PROXY),
    Flag("experimental-enable-v2v3", _TEXT, "", "Emulate the v2 API.", _REFUSED, _NO_V2),
    Flag(
        "experimental-compact-hash-check-enabled", _SWITCH, "false", "Replaced by a feature gate.", _ACCEPTED, _A_GATE
    ),
    Flag("experimental-enable-lease-checkpoint", _SWITCH, "false", "Replaced by a feature gate.", _ACCEPTED, _A_GATE),
    Flag(
        "experimental-enable-lease-checkpoint-persist",
        _SWITCH,
        "false",
        "Replaced by a feature gate.",
        _ACCEPTED,
        _A_GATE,
    ),
    Flag("experimental-initial-corrupt-check", _SWITCH, "false", "Replaced by a feature gate.", _ACCEPTED, _A_GATE),
    Flag(
        "experimental-stop-grpc-service-on-defrag", _SWITCH, "false", "Replaced by a feature gate.", _ACCEPTED, _A_GATE
    ),
    Flag(
        "experimental-txn-mode-write-with-shared-buffer",
        _SWITCH,
        "true",
        "Replaced by a feature gate.",
        _ACCEPTED,
        _A_GATE,
    ),
)

RENAMED = {
    f"experimental-{name}": name
    for name in (
        "backend-bbolt-freelist-type",
        "bootstrap-defrag-threshold-megabytes",
        "compact-hash-check-time",
        "compaction-batch-limit",
        "compaction-sleep-interval",
        "corrupt-check-time",
        "distributed-tracing-address",
        "distributed-tracing-instance-id",
        "distributed-tracing-sampling-rate",
        "distributed-tracing-service-name",
        "downgrade-check-time",
        "enable-distributed-tracing",
        "max-learners",
        "memory-mlock",
        "peer-skip-client-san-verification",
        "snapshot-catchup-entries",
        "warning-apply-duration",
        "warning-unary-request-duration",
        "watch-progress-notify-interval",
    )
}
"""A mapping from the old names of renamed flags to their current names."""

GROUPS: dict[Group, tuple[Flag, ...]] = {
    Group.MEMBER: _MEMBER,
    Group.CLUSTERING: _CLUSTERING,
    Group.SECURITY: _SECURITY,
    Group.AUTH: _AUTH,
    Group.MONITORING: _MONITORING,
    Group.LOGGING: _LOGGING,
    Group.FEATURES: _FEATURES,
    Group.UNSAFE: _UNSAFE,
    Group.FORMER: _FORMER,
}

FLAGS: dict[str, Flag] = {flag.name: flag for group in GROUPS.values() for flag in group}
"""All flags, keyed by their current name."""
