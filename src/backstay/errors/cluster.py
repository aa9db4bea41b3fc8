"""Errors about a running etcd and the machine it runs on."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side

# Talking to a running etcd.


class EndpointUnreachable(BackstayError):
    kind = ErrorKind(
        code="endpoint-unreachable",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.CLUSTER,
        meaning="No etcd answers at the endpoint. Usually nothing listens there, or the network blocks the connection.",
        next_step="check that the address and port are right, and that etcd runs there; on etcd's host, `sudo backstay doctor` "
        "says why it does not answer",
        retryable=True,
    )


class EndpointTls(BackstayError):
    kind = ErrorKind(
        code="endpoint-tls",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The TLS handshake with the endpoint failed. Common causes: the CA is wrong, a certificate is missing or has "
        "expired, or only one side uses TLS.",
        next_step="check the files of --cacert, --cert and --key, their dates (`openssl x509 -noout -dates -in FILE`), and "
        "whether the endpoint begins with http:// or https://",
    )


class CredentialsUnreadable(BackstayError):
    kind = ErrorKind(
        code="credentials-unreadable",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="A certificate or key file cannot be read.",
        next_step="run the command with sudo, or as a user who may read the file",
    )


class CredentialsInvalid(BackstayError):
    kind = ErrorKind(
        code="credentials-invalid",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="A certificate or key cannot be used: the file is not PEM, the certificate has expired, or the key does not "
        "belong to the certificate.",
        next_step="specify the right files with --cacert, --cert and --key",
    )


class AuthenticationFailed(BackstayError):
    kind = ErrorKind(
        code="authentication-failed",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="etcd refused the user name, the password or the token.",
        next_step="check --user and --password",
    )


class PermissionDenied(BackstayError):
    kind = ErrorKind(
        code="permission-denied",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The etcd user has no permission for the request.",
        next_step="with --user, specify a user who has the role root; snapshots and hashes need this role",
    )


class RequestRefused(BackstayError):
    kind = ErrorKind(
        code="request-refused",
        exit_status=ExitStatus.ERROR,
        side=Side.CLUSTER,
        meaning="etcd answered the request with an error.",
        next_step="read the reason in the message; etcd's log may have more details",
    )


class DeadlineExceeded(BackstayError):
    kind = ErrorKind(
        code="deadline-exceeded",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="The member did not answer before the deadline. It may be overloaded or stopped, or the cluster may have no "
        "quorum.",
        next_step="check the member's health, or wait longer with --command-timeout",
        retryable=True,
    )


class ClusterUnavailable(BackstayError):
    kind = ErrorKind(
        code="cluster-unavailable",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="The member answered, but cannot serve the request now: there is no leader, the leader is changing, or the "
        "member is stopping.",
        next_step="wait for the election and try again; `etcdctl endpoint status --cluster` shows the leader",
        retryable=True,
    )


class StreamBroken(BackstayError):
    kind = ErrorKind(
        code="stream-broken",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="The connection to etcd ended before all data had arrived.",
        next_step="try again; etcd may have restarted in the meantime",
        retryable=True,
    )


class SessionEnded(BackstayError):
    kind = ErrorKind(
        code="session-ended",
        exit_status=ExitStatus.ERROR,
        side=Side.CLUSTER,
        meaning="The etcd lease of this client has ended, so the client has lost its place in the queue of a lock or an election.",
        next_step="try again; if the connection is slow, use a lease with a longer time to live (for a lock, with --ttl)",
        retryable=True,
    )


class NoHealthyEndpoint(BackstayError):
    kind = ErrorKind(
        code="no-healthy-endpoint",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.CLUSTER,
        meaning="None of the endpoints is healthy enough for the request.",
        next_step="read the error of each endpoint; if etcd is down, specify a snapshot or etcd's data directory instead of "
        "`live`",
        retryable=True,
    )


class NoEtcdFound(BackstayError):
    kind = ErrorKind(
        code="no-etcd-found",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.YOU,
        meaning="You specified no etcd, and backstay found no etcd on this host.",
        next_step="run the command on the host where etcd runs, or specify its address: `--endpoints https://HOST:2379`",
    )


class EndpointsNotInDns(BackstayError):
    kind = ErrorKind(
        code="endpoints-not-in-dns",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.YOU,
        meaning="You specified etcd by a DNS domain, but the domain has no SRV records for etcd.",
        next_step="add records such as `_etcd-client-ssl._tcp.DOMAIN`, or specify the addresses of the members with --endpoints",
    )


class MembersDisagree(BackstayError):
    kind = ErrorKind(
        code="members-disagree",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.CLUSTER,
        meaning="Members of one cluster have different data at the same revision: their HashKV values differ.",
        next_step="do not compact etcd or restart members; save a snapshot of each member with `backstay snapshot save FILE "
        "--endpoints MEMBER --skip-other-members`, and compare the snapshots with `backstay kube diff A B`",
    )


# The machine.


class HostRefused(BackstayError):
    kind = ErrorKind(
        code="host-refused",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The service manager, the container runtime or the kernel of this host refused a request.",
        next_step="run the command with sudo; if that does not help, correct the problem that the message names",
    )


# Certificates and clusters of our own.


class PkiUnfit(BackstayError):
    kind = ErrorKind(
        code="pki-unfit",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The certificates and keys in a directory do not fit together: a key is missing or wrong, or certificates "
        "come from different authorities. Nothing was written.",
        next_step="`backstay pki show DIR` lists etcd's certificates. If one does not fit, move it and its key to another "
        "directory. Then repeat your command",
    )


class ClusterAbsent(BackstayError):
    kind = ErrorKind(
        code="cluster-absent",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The directory contains no cluster that `backstay cluster up` has created: the file `cluster.json` is "
        "missing.",
        next_step="specify the directory of the cluster with --directory, or create a cluster with `backstay cluster up`",
    )


class ClusterDiffers(BackstayError):
    kind = ErrorKind(
        code="cluster-differs",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The directory already contains a cluster, whose settings differ from the options that you specified.",
        next_step="to start the existing cluster, leave out these options; to create a new cluster, specify another "
        "--directory, or delete the existing cluster with `backstay cluster down --purge --directory DIR`",
    )


class ClusterBusy(BackstayError):
    kind = ErrorKind(
        code="cluster-busy",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.YOU,
        meaning="Another backstay command is starting or stopping members of this cluster.",
        next_step="wait until the other command has ended, then try again",
        retryable=True,
    )


class ClusterNotReady(BackstayError):
    kind = ErrorKind(
        code="cluster-not-ready",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="A member of a cluster on this machine did not start, join or stop in time.",
        next_step="read the log of the member; then run the same command again to continue, or `backstay cluster down` to stop "
        "all members",
        retryable=True,
    )


class CompactionRefused(BackstayError):
    kind = ErrorKind(
        code="compaction-refused",
        exit_status=ExitStatus.REFUSED,
        side=Side.CLUSTER,
        meaning="backstay did not compact etcd's history, because it could not save the latest changes in any repository. "
        "The compaction would have removed overwritten and deleted values for good.",
        next_step="make a repository available and run the command again; to compact without saving these changes, add "
        "--allow-unsaved",
    )


class DefragmentRefused(BackstayError):
    kind = ErrorKind(
        code="defragment-refused",
        exit_status=ExitStatus.REFUSED,
        side=Side.CLUSTER,
        meaning="backstay refuses to defragment the cluster, because a member is not healthy. A defragmentation blocks one "
        "member at a time, and the cluster needs the other members during that time.",
        next_step="repair or remove the unhealthy member, then try again; `backstay doctor` shows what is wrong with the "
        "cluster",
    )


class DefragmentUnfinished(BackstayError):
    kind = ErrorKind(
        code="defragment-unfinished",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="A member does not answer yet after the request to defragment its database. The defragmentation may still be "
        "running.",
        next_step="wait until the member answers `backstay ctl endpoint status`, then run the same command again",
    )


class EtcdProgramOld(BackstayError):
    kind = ErrorKind(
        code="etcd-program-old",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The etcd program is too old for this data: a newer release of etcd has written the data.",
        next_step="specify a newer etcd program with --etcd FILE",
    )


class EtcdProgramNew(BackstayError):
    kind = ErrorKind(
        code="etcd-program-new",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="etcd 3.7 or newer cannot start with this data directory: its write-ahead log has entries that etcd 3.5 or "
        "older wrote in the v2 format.",
        next_step="specify an etcd 3.6 program with --etcd FILE. Or create a new cluster of one member from the data: `backstay "
        "snapshot restore DIR --data-dir NEW`. NEW gets a new log, which etcd 3.7 "
        "can read",
    )
