"""Errors about a running etcd and the machine it runs on."""

from __future__ import annotations

from backstay.errors.kinds import ExitStatus, Side, declare

# Talking to a running etcd.

ENDPOINT_UNREACHABLE = declare(
    "endpoint-unreachable",
    ExitStatus.SOURCE_UNREACHABLE,
    Side.CLUSTER,
    "No etcd answers at the endpoint. Usually nothing listens there, or the network blocks the connection.",
    "check that the address and port are right, and that etcd runs there; on etcd's host, `ss -ltn` lists the ports on which "
    "programs listen",
    retryable=True,
)
ENDPOINT_TLS = declare(
    "endpoint-tls",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The TLS handshake with the endpoint failed. Common causes: the CA is wrong, a certificate is missing or has expired, or "
    "only one side uses TLS.",
    "check the files of --cacert, --cert and --key, their dates (`openssl x509 -noout -dates -in FILE`), and whether the endpoint "
    "begins with http:// or https://",
)
CREDENTIALS_UNREADABLE = declare(
    "credentials-unreadable",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "A certificate or key file cannot be read.",
    "run the command with sudo, or as a user who may read the file",
)
CREDENTIALS_INVALID = declare(
    "credentials-invalid",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "A certificate or key cannot be used: the file is not PEM, the certificate has expired, or the key does not belong to the "
    "certificate.",
    "specify the right files with --cacert, --cert and --key",
)
AUTHENTICATION_FAILED = declare(
    "authentication-failed",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "etcd refused the user name, the password or the token.",
    "check --user and --password",
)
PERMISSION_DENIED = declare(
    "permission-denied",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The etcd user has no permission for the request.",
    "with --user, specify a user who has the role root; snapshots and hashes need this role",
)
REQUEST_REFUSED = declare(
    "request-refused",
    ExitStatus.ERROR,
    Side.CLUSTER,
    "etcd answered the request with an error.",
    "read the reason in the message; etcd's log may have more details",
)
DEADLINE_EXCEEDED = declare(
    "deadline-exceeded",
    ExitStatus.TRANSIENT,
    Side.CLUSTER,
    "The member did not answer before the deadline. It may be overloaded or stopped, or the cluster may have no quorum.",
    "check the member's health, or wait longer with --command-timeout",
    retryable=True,
)
CLUSTER_UNAVAILABLE = declare(
    "cluster-unavailable",
    ExitStatus.TRANSIENT,
    Side.CLUSTER,
    "The member answered, but cannot serve the request now: there is no leader, the leader is changing, or the member is stopping.",
    "wait for the election and try again; `etcdctl endpoint status --cluster` shows the leader",
    retryable=True,
)
STREAM_BROKEN = declare(
    "stream-broken",
    ExitStatus.TRANSIENT,
    Side.CLUSTER,
    "The connection to etcd ended before all data had arrived.",
    "try again; etcd may have restarted in the meantime",
    retryable=True,
)
SESSION_ENDED = declare(
    "session-ended",
    ExitStatus.ERROR,
    Side.CLUSTER,
    "The etcd lease of this client expired while the client waited for a lock or an election.",
    "try again; if the connection is slow, use a lease with a longer time to live (for a lock, with --ttl)",
    retryable=True,
)
NO_HEALTHY_ENDPOINT = declare(
    "no-healthy-endpoint",
    ExitStatus.SOURCE_UNREACHABLE,
    Side.CLUSTER,
    "None of the endpoints is healthy enough for the request.",
    "read the error of each endpoint; if etcd is down, specify a snapshot or etcd's data directory instead of `live`",
    retryable=True,
)
NO_ETCD_FOUND = declare(
    "no-etcd-found",
    ExitStatus.SOURCE_UNREACHABLE,
    Side.YOU,
    "You specified no etcd, and backstay found no etcd on this host.",
    "run the command on the host where etcd runs, or specify its address: `--endpoints https://HOST:2379`",
)
ENDPOINTS_NOT_IN_DNS = declare(
    "endpoints-not-in-dns",
    ExitStatus.SOURCE_UNREACHABLE,
    Side.YOU,
    "You specified etcd by a DNS domain, but the domain has no SRV records for etcd.",
    "add records such as `_etcd-client-ssl._tcp.DOMAIN`, or specify the addresses of the members with --endpoints",
)
MEMBERS_DISAGREE = declare(
    "members-disagree",
    ExitStatus.VERIFICATION_FAILED,
    Side.CLUSTER,
    "Members of one cluster have different data at the same revision: their HashKV values differ.",
    "do not compact etcd or restart members; save a snapshot of each member with `backstay snapshot save FILE --endpoints "
    "MEMBER --skip-other-members`, and compare the snapshots with `backstay kube diff A B`",
)


# The machine.

HOST_REFUSED = declare(
    "host-refused",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The service manager, the container runtime or the kernel of this host refused a request.",
    "run the command with sudo; if that does not help, correct the problem that the message names",
)


# Certificates and clusters of our own.

PKI_UNFIT = declare(
    "pki-unfit",
    ExitStatus.REFUSED,
    Side.YOU,
    "The certificates and keys in a directory do not fit together: a key is missing or wrong, or certificates come from different "
    "authorities. Nothing was written.",
    "`backstay pki show DIR` lists etcd's certificates. If one does not fit, move it and its key to another directory. Then repeat "
    "your command",
)
CLUSTER_ABSENT = declare(
    "cluster-absent",
    ExitStatus.USAGE,
    Side.YOU,
    "The directory contains no cluster that `backstay cluster up` has created: the file `cluster.json` is missing.",
    "specify the directory of the cluster with --directory, or create a cluster with `backstay cluster up`",
)
CLUSTER_DIFFERS = declare(
    "cluster-differs",
    ExitStatus.REFUSED,
    Side.YOU,
    "The directory already contains a cluster, whose settings differ from the options that you specified.",
    "to start the existing cluster, leave out these options; to create a new cluster, specify another --directory, or delete "
    "the existing cluster with `backstay cluster down --purge --directory DIR`",
)
CLUSTER_BUSY = declare(
    "cluster-busy",
    ExitStatus.TRANSIENT,
    Side.YOU,
    "Another backstay command is starting or stopping members of this cluster.",
    "wait until the other command has ended, then try again",
    retryable=True,
)
CLUSTER_NOT_READY = declare(
    "cluster-not-ready",
    ExitStatus.TRANSIENT,
    Side.CLUSTER,
    "A member of a cluster on this machine did not start, join or stop in time.",
    "read the log of the member; then run the same command again to continue, or `backstay cluster down` to stop all members",
    retryable=True,
)
DEFRAGMENT_REFUSED = declare(
    "defragment-refused",
    ExitStatus.REFUSED,
    Side.CLUSTER,
    "backstay refuses to defragment the cluster, because a member is not healthy. A defragmentation blocks one member at a "
    "time, and the cluster needs the other members during that time.",
    "repair or remove the unhealthy member, then try again; `backstay doctor` shows what is wrong with the cluster",
)
DEFRAGMENT_UNFINISHED = declare(
    "defragment-unfinished",
    ExitStatus.TRANSIENT,
    Side.CLUSTER,
    "A member does not answer yet after the request to defragment its database. The defragmentation may still be running.",
    "wait until the member answers `backstay ctl endpoint status`, then run the same command again",
)
ETCD_PROGRAM_OLD = declare(
    "etcd-program-old",
    ExitStatus.USAGE,
    Side.YOU,
    "The etcd program is too old for this data: a newer release of etcd has written the data.",
    "specify a newer etcd program with --etcd FILE",
)
ETCD_PROGRAM_NEW = declare(
    "etcd-program-new",
    ExitStatus.USAGE,
    Side.YOU,
    "etcd 3.7 or newer cannot start with this data directory: its write-ahead log has entries that etcd 3.5 or older wrote in "
    "the v2 format.",
    "specify an etcd 3.6 program with --etcd FILE. Or create a new cluster of one member from the data: `backstay snapshot "
    "restore OLD --data-dir NEW`, where OLD is this data directory. NEW gets a new log, which etcd 3.7 can read",
)
