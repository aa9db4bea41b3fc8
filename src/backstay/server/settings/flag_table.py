"""All flags of etcd 3.7.3, and the flags of etcd 3.4 to 3.6 that may still be in configuration files.

`flag_types.FlagSupport` explains which flags are supported. A test compares names and defaults with the help texts of real etcds.
The meanings of the flags are short, because `backstay serve --help-all` shows them.
"""

from backstay.server.settings.flag_types import Flag, FlagSupport, FlagType, Group
from backstay.store.limits import MAX_OPERATIONS, MAX_REQUEST_BYTES, SNAPSHOT_COUNT

_TEXT, _SWITCH, _NUMBER, _SIGNED = FlagType.TEXT, FlagType.SWITCH, FlagType.NUMBER, FlagType.SIGNED
_DURATION, _URLS, _WORDS = FlagType.DURATION, FlagType.URLS, FlagType.WORDS
_ACCEPTED, _REFUSED = FlagSupport.ACCEPTED, FlagSupport.REFUSED

_NO_PEERS = "a single member has no peers"
_NO_RAFT = "a single member needs no elections and no heartbeats"
_NO_BBOLT = "backstay writes the database file without bbolt"
_NO_SERVICE = "a single member needs no discovery: set --name and --initial-advertise-peer-urls instead"
_NO_V2 = "etcd 3.6 has removed the v2 API: use v3"
_NO_PROXY = "run `etcd grpc-proxy start` of real etcd between the clients and this server"
_NO_TRACING = "scrape /metrics, or log slow requests with --warning-unary-request-duration"
_NO_ROTATION = "omit the flag and log to stderr: journald or the container runtime rotates that log"
_NO_TIMES = "backstay logs slow calls instead, with --warning-unary-request-duration"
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
"""The names that --feature-gates accepts. They have no effect, because they concern etcd's internals or traffic between members."""

_MEMBER = (
    Flag("name", _TEXT, "default", "A name for this member."),
    Flag("data-dir", _TEXT, "${name}.etcd", "The data directory; it is created if it does not exist."),
    Flag(
        "wal-dir", _TEXT, "", "Another directory for the log.", _REFUSED, "mount the other disk at DATA-DIR/member/wal"
    ),
    Flag("snapshot-count", _NUMBER, str(SNAPSHOT_COUNT), "How many writes before a checkpoint shortens the log."),
    Flag("heartbeat-interval", _NUMBER, "100", "Milliseconds between heartbeats.", _ACCEPTED, _NO_RAFT),
    Flag("election-timeout", _NUMBER, "1000", "Milliseconds by which leases are extended after a restart."),
    Flag("initial-election-tick-advance", _SWITCH, "true", "Shorten the first election.", _ACCEPTED, _NO_RAFT),
    Flag("listen-peer-urls", _URLS, "http://localhost:2380", "Where peers connect.", _ACCEPTED, _NO_PEERS),
    Flag("listen-client-urls", _URLS, "http://localhost:2379", "Where clients connect, gRPC and HTTP on one port."),
    Flag("listen-client-http-urls", _URLS, "", "Move HTTP from the client URLs to these URLs."),
    Flag(
        "max-snapshots",
        _NUMBER,
        "5",
        "Snapshot files to keep.",
        _ACCEPTED,
        "backstay keeps only the newest snapshot file",
        etcd_says="--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
    ),
    Flag(
        "max-wals", _NUMBER, "5", "Log files to keep.", _ACCEPTED, "a checkpoint deletes every file that is not needed"
    ),
    Flag(
        "memory-mlock",
        _SWITCH,
        "false",
        "Lock the database in memory.",
        _ACCEPTED,
        "the kernel decides what stays in memory",
    ),
    Flag(
        "quota-backend-bytes",
        _SIGNED,
        "0",
        "Above this size in bytes, puts are refused; 0: 2 GiB, -1: no limit.",
    ),
    Flag("backend-bbolt-freelist-type", _TEXT, "map", "bbolt's free list.", _ACCEPTED, _NO_BBOLT),
    Flag("backend-batch-interval", _DURATION, "", "bbolt's commit interval.", _ACCEPTED, _NO_BBOLT),
    Flag("backend-batch-limit", _SIGNED, "0", "bbolt's commit size.", _ACCEPTED, _NO_BBOLT),
    Flag("max-txn-ops", _NUMBER, str(MAX_OPERATIONS), "The most operations in a transaction."),
    Flag("max-request-bytes", _NUMBER, str(MAX_REQUEST_BYTES), "The largest request in bytes."),
    Flag(
        "max-concurrent-streams",
        _NUMBER,
        "math.MaxUint32",
        "The limit of open calls per connection; the Rust extension caps it at 100000.",
    ),
    Flag("grpc-keepalive-min-time", _DURATION, "5s", "How often a client may ping."),
    Flag("grpc-keepalive-interval", _DURATION, "2h", "Ping a client after this time without data; 0: never."),
    Flag("grpc-keepalive-timeout", _DURATION, "20s", "How long to wait for the answer to a ping; 0: forever."),
    Flag("socket-reuse-port", _SWITCH, "false", "Share the port.", _REFUSED, "give every server a port of its own"),
    Flag(
        "socket-reuse-address",
        _SWITCH,
        "false",
        "Reuse the address at once.",
        _ACCEPTED,
        "addresses are always reused at once",
    ),
    Flag("enable-grpc-gateway", _SWITCH, "true", "Serve the JSON gateway."),
    Flag("raft-read-timeout", _DURATION, "5s", "Peers' read timeout.", _ACCEPTED, _NO_PEERS),
    Flag("raft-write-timeout", _DURATION, "5s", "Peers' write timeout.", _ACCEPTED, _NO_PEERS),
    Flag(
        "feature-gates",
        FlagType.GATES,
        "",
        "Switches for experimental features.",
        _ACCEPTED,
        "none of them affects a single member",
    ),
)

_CLUSTERING = (
    Flag("initial-advertise-peer-urls", _URLS, "http://localhost:2380", "This member's peer URLs, for a new store."),
    Flag("initial-cluster", _TEXT, "default=http://localhost:2380", "The member itself: NAME=PEER-URL."),
    Flag(
        "initial-cluster-state", _TEXT, "new", "`existing` refuses to create a new store.", choices=("new", "existing")
    ),
    Flag(
        "initial-cluster-token",
        _TEXT,
        "etcd-cluster",
        "A token that distinguishes this cluster from others, for a new store.",
    ),
    Flag(
        "advertise-client-urls",
        _URLS,
        "http://localhost:2379",
        "Client URLs to advertise; default: --listen-client-urls.",
    ),
    Flag("discovery", _TEXT, "", "A discovery service.", _REFUSED, _NO_SERVICE),
    Flag("discovery-token", _TEXT, "", "A token of a discovery service.", _REFUSED, _NO_SERVICE),
    Flag("discovery-endpoints", _WORDS, "", "A discovery service.", _REFUSED, _NO_SERVICE),
    Flag("discovery-dial-timeout", _DURATION, "2s", "For a discovery service.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-request-timeout", _DURATION, "5s", "For a discovery service.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-keepalive-time", _DURATION, "2s", "For a discovery service.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-keepalive-timeout", _DURATION, "6s", "For a discovery service.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-insecure-transport", _SWITCH, "true", "For a discovery service.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-insecure-skip-tls-verify", _SWITCH, "false", "For a discovery service.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-cert", _TEXT, "", "For a discovery service.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-key", _TEXT, "", "For a discovery service.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-cacert", _TEXT, "", "For a discovery service.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-user", _TEXT, "", "For a discovery service.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-password", _TEXT, "", "For a discovery service.", _ACCEPTED, _NO_SERVICE),
    Flag("discovery-fallback", _TEXT, "exit", "For a discovery service.", _ACCEPTED, _NO_SERVICE, ("exit", "proxy")),
    Flag("discovery-proxy", _TEXT, "", "For a discovery service.", _REFUSED, _NO_SERVICE),
    Flag("discovery-srv", _TEXT, "", "A domain with DNS records of the members.", _REFUSED, _NO_SERVICE),
    Flag("discovery-srv-name", _TEXT, "", "A suffix for --discovery-srv.", _REFUSED, _NO_SERVICE),
    Flag("strict-reconfig-check", _SWITCH, "true", "Keep the quorum when members change.", _ACCEPTED, _NO_PEERS),
    Flag("pre-vote", _SWITCH, "true", "Ask for votes before an election.", _ACCEPTED, _NO_RAFT),
    Flag("auto-compaction-retention", _TEXT, "0", "History to keep: hours, a duration, or revisions; 0 keeps all."),
    Flag("auto-compaction-mode", _TEXT, "periodic", "The unit of the retention: periodic or revision."),
    Flag(
        "v2-deprecation",
        _TEXT,
        "write-only",
        "The phase of removing v2.",
        _ACCEPTED,
        _NO_V2,
        etcd_says="--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value is enforced, "
        "ignoring user input.",
    ),
)

_SECURITY = (
    Flag("cert-file", _TEXT, "", "The server's certificate, for https client URLs."),
    Flag("key-file", _TEXT, "", "The key of the server's certificate."),
    Flag("client-cert-auth", _SWITCH, "false", "Require client certificates, signed by --trusted-ca-file."),
    Flag("client-cert-file", _TEXT, "", "For connections between peers.", _ACCEPTED, _NO_PEERS),
    Flag("client-key-file", _TEXT, "", "For connections between peers.", _ACCEPTED, _NO_PEERS),
    Flag("client-crl-file", _TEXT, "", "A list of revoked client certificates."),
    Flag("client-cert-allowed-hostname", _WORDS, "", "A client's certificate must have one of these names."),
    Flag("trusted-ca-file", _TEXT, "", "The CA of client certificates, which are then required."),
    Flag("auto-tls", _SWITCH, "false", "Use TLS with a self-signed certificate."),
    Flag("peer-cert-file", _TEXT, "", "The certificate for peers.", _ACCEPTED, _NO_PEERS),
    Flag("peer-key-file", _TEXT, "", "The key for peers.", _ACCEPTED, _NO_PEERS),
    Flag("peer-client-cert-auth", _SWITCH, "false", "Whether peers need certificates.", _ACCEPTED, _NO_PEERS),
    Flag("peer-client-cert-file", _TEXT, "", "The client certificate for peers.", _ACCEPTED, _NO_PEERS),
    Flag("peer-client-key-file", _TEXT, "", "The client key for peers.", _ACCEPTED, _NO_PEERS),
    Flag("peer-trusted-ca-file", _TEXT, "", "The CA of peers.", _ACCEPTED, _NO_PEERS),
    Flag("peer-cert-allowed-cn", _WORDS, "", "Names of peers.", _ACCEPTED, _NO_PEERS),
    Flag("peer-cert-allowed-hostname", _WORDS, "", "Names of peers.", _ACCEPTED, _NO_PEERS),
    Flag("peer-auto-tls", _SWITCH, "false", "Self-signed certificates for peers.", _ACCEPTED, _NO_PEERS),
    Flag("self-signed-cert-validity", _NUMBER, "1", "Years that a certificate of --auto-tls is valid."),
    Flag("peer-crl-file", _TEXT, "", "Revoked certificates of peers.", _ACCEPTED, _NO_PEERS),
    Flag("cipher-suites", _WORDS, "", "The only cipher suites for TLS 1.2."),
    Flag("cors", _WORDS, "", "Origins of web pages that may use the HTTP API; * for all. Other origins are rejected."),
    Flag("host-whitelist", _WORDS, "*", "Host names for which plain HTTP is answered."),
    Flag("tls-min-version", _TEXT, "TLS1.2", "The oldest supported TLS version.", choices=("TLS1.2", "TLS1.3")),
    Flag("tls-max-version", _TEXT, "", "The newest supported TLS version.", choices=("", "TLS1.2", "TLS1.3")),
)

_AUTH = (
    Flag("auth-token", _TEXT, "simple", "The type of auth tokens: simple, or jwt with options."),
    Flag("bcrypt-cost", _NUMBER, "10", "The cost of hashing a password, 4 to 31."),
    Flag("auth-token-ttl", _NUMBER, "300", "Seconds after which an unused simple token expires."),
)

_MONITORING = (
    Flag("enable-pprof", _SWITCH, "false", "Profiles of Go.", _ACCEPTED, "there is no Go runtime to profile"),
    Flag("metrics", _TEXT, "basic", "The metrics: basic, or extensive with the duration of calls."),
    Flag("listen-metrics-urls", _URLS, "", "More addresses for metrics and health."),
    Flag("enable-distributed-tracing", _SWITCH, "false", "Trace requests.", _REFUSED, _NO_TRACING),
    Flag("distributed-tracing-address", _TEXT, "localhost:4317", "For tracing.", _ACCEPTED, _NO_TRACING),
    Flag("distributed-tracing-service-name", _TEXT, "etcd", "For tracing.", _ACCEPTED, _NO_TRACING),
    Flag("distributed-tracing-instance-id", _TEXT, "", "For tracing.", _ACCEPTED, _NO_TRACING),
    Flag("distributed-tracing-sampling-rate", _NUMBER, "0", "For tracing.", _ACCEPTED, _NO_TRACING),
)

_LOGGING = (
    Flag("logger", _TEXT, "zap", "The logger; there is only one.", choices=("zap",)),
    Flag("log-outputs", _WORDS, "default", "Where the log goes: stderr, stdout, or files."),
    Flag(
        "log-level",
        _TEXT,
        "info",
        "The lowest level that is logged.",
        choices=("debug", "info", "warn", "error", "dpanic", "panic", "fatal"),
    ),
    Flag("log-format", _TEXT, "json", "The format of the log: json or console.", choices=("json", "console")),
    Flag("enable-log-rotation", _SWITCH, "false", "Rotate a log file.", _REFUSED, _NO_ROTATION),
    Flag(
        "log-rotation-config-json",
        _TEXT,
        '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}',
        "How a log file is rotated.",
        _ACCEPTED,
        _NO_ROTATION,
    ),
    Flag("warning-unary-request-duration", _DURATION, "300ms", "Log calls that take longer."),
)

_FEATURES = (
    Flag("corrupt-check-time", _DURATION, "0s", "How often to compare members.", _ACCEPTED, _NO_PEERS),
    Flag("compact-hash-check-time", _DURATION, "1m", "How often to compare members.", _ACCEPTED, _NO_PEERS),
    Flag("compaction-batch-limit", _NUMBER, "1000", "Revisions removed at once.", _ACCEPTED, _NO_BBOLT),
    Flag("peer-skip-client-san-verification", _SWITCH, "false", "Do not check peers' names.", _ACCEPTED, _NO_PEERS),
    Flag("watch-progress-notify-interval", _DURATION, "10m", "How often an idle watch gets a progress notification."),
    Flag("warning-apply-duration", _DURATION, "100ms", "Log slow applies.", _ACCEPTED, _NO_TIMES),
    Flag(
        "bootstrap-defrag-threshold-megabytes",
        _NUMBER,
        "",
        "Defragment at the start.",
        _ACCEPTED,
        _NO_BBOLT,
        etcd_says="Skipping defragmentation",
    ),
    Flag("max-learners", _NUMBER, "1", "Learners that a cluster may have.", _ACCEPTED, _NO_PEERS),
    Flag(
        "compaction-sleep-interval", _DURATION, "", "The pause between two steps of a compaction.", _ACCEPTED, _NO_BBOLT
    ),
    Flag("downgrade-check-time", _DURATION, "", "How often to check for a downgrade.", _ACCEPTED, _NO_PEERS),
    Flag("snapshot-catchup-entries", _NUMBER, "", "Entries kept for slow followers.", _ACCEPTED, _NO_PEERS),
)

_UNSAFE = (
    Flag(
        "force-new-cluster",
        _SWITCH,
        "false",
        "Start a new cluster with only this member.",
        _ACCEPTED,
        "the cluster always has a single member",
    ),
    Flag("unsafe-no-fsync", _SWITCH, "false", "Do not sync to disk; a power cut loses acknowledged writes."),
)

_FORMER = (
    Flag("debug", _SWITCH, "false", "Log everything.", _REFUSED, "write --log-level=debug"),
    Flag("enable-v2", _SWITCH, "false", "Serve the v2 API.", _REFUSED, _NO_V2),
    Flag("log-package-levels", _TEXT, "", "Log levels of packages.", _ACCEPTED, "use --log-level"),
    Flag("proxy", _TEXT, "off", "Run a v2 proxy.", _REFUSED, _NO_PROXY),
    Flag("proxy-dial-timeout", _NUMBER, "", "For a v2 proxy.", _ACCEPTED, _NO_PROXY),
    Flag("proxy-failure-wait", _NUMBER, "", "For a v2 proxy.", _ACCEPTED, _NO_PROXY),
    Flag("proxy-read-timeout", _NUMBER, "", "For a v2 proxy.", _ACCEPTED, _NO_PROXY),
    Flag("proxy-refresh-interval", _NUMBER, "", "For a v2 proxy.", _ACCEPTED, _NO_PROXY),
    Flag("proxy-write-timeout", _NUMBER, "", "For a v2 proxy.", _ACCEPTED, _NO_PROXY),
    Flag("experimental-enable-v2v3", _TEXT, "", "Emulate the v2 API.", _REFUSED, _NO_V2),
    Flag("experimental-compact-hash-check-enabled", _SWITCH, "false", "A feature gate now.", _ACCEPTED, _A_GATE),
    Flag("experimental-enable-lease-checkpoint", _SWITCH, "false", "A feature gate now.", _ACCEPTED, _A_GATE),
    Flag("experimental-enable-lease-checkpoint-persist", _SWITCH, "false", "A feature gate now.", _ACCEPTED, _A_GATE),
    Flag("experimental-initial-corrupt-check", _SWITCH, "false", "A feature gate now.", _ACCEPTED, _A_GATE),
    Flag("experimental-stop-grpc-service-on-defrag", _SWITCH, "false", "A feature gate now.", _ACCEPTED, _A_GATE),
    Flag("experimental-txn-mode-write-with-shared-buffer", _SWITCH, "true", "A feature gate now.", _ACCEPTED, _A_GATE),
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
"""The present names of renamed flags."""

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
"""Every flag by its present name."""
