"""Errors related to a running etcd and its host."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side

# Errors from requests to a running etcd.


class EndpointUnreachable(BackstayError):
    kind = ErrorKind(
        code="endpoint-unreachable",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.CLUSTER,
        meaning="The etcd endpoint is unreachable. Usually either no process is listening at that address or the "
        "network is blocking the connection.",
        next_step="check that the address and port are correct and that etcd is running; to find out why it is not "
        "responding, run `sudo backstay doctor` on the etcd host",
        retryable=True,
    )


class EndpointTls(BackstayError):
    kind = ErrorKind(
        code="endpoint-tls",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The TLS handshake with the endpoint failed. Common causes are a wrong CA, a missing or expired "
        "certificate, or TLS being enabled on only one side.",
        next_step="check the files passed to --cacert, --cert and --key, the certificate validity dates (`openssl "
        "x509 -noout -dates -in FILE`), and the endpoint scheme (http:// or https://)",
    )


class CredentialsUnreadable(BackstayError):
    kind = ErrorKind(
        code="credentials-unreadable",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="A certificate or key file cannot be read.",
        next_step="run the command with sudo, or as a user with permission to read the file",
    )


class CredentialsInvalid(BackstayError):
    kind = ErrorKind(
        code="credentials-invalid",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="A certificate or key cannot be used because the file is not in PEM format, the certificate has "
        "expired, or the key does not match the certificate.",
        next_step="specify the correct files with --cacert, --cert and --key",
    )


class AuthenticationFailed(BackstayError):
    kind = ErrorKind(
        code="authentication-failed",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="etcd rejected the user name, password or token.",
        next_step="check --user and --password",
    )


class PermissionDenied(BackstayError):
    kind = ErrorKind(
        code="permission-denied",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The etcd user does not have permission to perform this request.",
        next_step="use --user to specify a user with the root role, which is required for snapshots and hashes",
    )


class RequestRefused(BackstayError):
    kind = ErrorKind(
        code="request-refused",
        exit_status=ExitStatus.ERROR,
        side=Side.CLUSTER,
        meaning="etcd returned an error for the request.",
        next_step="see the error message for the reason; the etcd log may contain more details",
    )


class DeadlineExceeded(BackstayError):
    kind = ErrorKind(
        code="deadline-exceeded",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="The etcd member did not respond before the deadline. It may be overloaded or stopped, or the "
        "cluster may have lost quorum.",
        next_step="check the member's health, or increase --command-timeout",
        retryable=True,
    )


class ClusterUnavailable(BackstayError):
    kind = ErrorKind(
        code="cluster-unavailable",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="The etcd member responded but cannot serve the request at the moment, because there is no leader, "
        "the leader is changing, or the member is shutting down.",
        next_step="wait for the leader election to complete and try again; `etcdctl endpoint status --cluster` shows "
        "the current leader",
        retryable=True,
    )


class StreamBroken(BackstayError):
    kind = ErrorKind(
        code="stream-broken",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="The connection to etcd was closed before all data had been received.",
        next_step="try again; etcd may have restarted in the meantime",
        retryable=True,
    )


class SessionEnded(BackstayError):
    kind = ErrorKind(
        code="session-ended",
        exit_status=ExitStatus.ERROR,
        side=Side.CLUSTER,
        meaning="This client's etcd lease has expired or been revoked, so the client has lost its position in the "
        "queue for a lock or election.",
        next_step="try again; if the connection is slow, use a lease with a longer TTL (for a lock, set --ttl)",
        retryable=True,
    )


class NoHealthyEndpoint(BackstayError):
    kind = ErrorKind(
        code="no-healthy-endpoint",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.CLUSTER,
        meaning="None of the endpoints is healthy enough to serve the request.",
        next_step="check the error reported for each endpoint; if etcd is down, specify a snapshot or an etcd data "
        "directory instead of `live`",
        retryable=True,
    )


class NoEtcdFound(BackstayError):
    kind = ErrorKind(
        code="no-etcd-found",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.YOU,
        meaning="No etcd endpoint was specified, and backstay could not find etcd on this host.",
        next_step="run the command on the etcd host, or specify the etcd address with `--endpoints https://HOST:2379`",
    )


class EndpointsNotInDns(BackstayError):
    kind = ErrorKind(
        code="endpoints-not-in-dns",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.YOU,
        meaning="DNS discovery was requested, but the domain does not have any SRV records for etcd.",
        next_step="add SRV records such as `_etcd-client-ssl._tcp.DOMAIN`, or specify the member addresses with --endpoints",
    )


class MembersDisagree(BackstayError):
    kind = ErrorKind(
        code="members-disagree",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.CLUSTER,
        meaning="Members of the same cluster returned different HashKV values for the same revision, which means "
        "that their data is inconsistent.",
        next_step="do not compact etcd or restart any members; save a snapshot of each member with `backstay "
        "snapshot save FILE --endpoints MEMBER --skip-other-members`, then compare the snapshots with `backstay kube "
        "diff A B`",
    )


# Host errors.


class HostRefused(BackstayError):
    kind = ErrorKind(
        code="host-refused",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The service manager, container runtime or kernel on this host rejected a request.",
        next_step="run the command with sudo; if that does not help, fix the problem described in the error message",
    )


# Errors from managing certificates and clusters.


class PkiUnfit(BackstayError):
    kind = ErrorKind(
        code="pki-unfit",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The certificates and keys in the directory are inconsistent: a key is missing or does not match, or "
        "the certificates were issued by different CAs. No files were written.",
        next_step="list the etcd certificates with `backstay pki show DIR`. Move any mismatched certificate and its "
        "key to another directory, then run the command again",
    )


class ClusterAbsent(BackstayError):
    kind = ErrorKind(
        code="cluster-absent",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The directory does not contain a cluster created by `backstay cluster up`: `cluster.json` is missing.",
        next_step="specify the cluster directory with --directory, or create a cluster with `backstay cluster up`",
    )


class ClusterDiffers(BackstayError):
    kind = ErrorKind(
        code="cluster-differs",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The directory already contains a cluster whose settings differ from the specified options.",
        next_step="to start the existing cluster, omit these options. To create a new cluster, specify a different "
        "--directory, or first delete the existing cluster with `backstay cluster down --purge --directory DIR`",
    )


class ClusterBusy(BackstayError):
    kind = ErrorKind(
        code="cluster-busy",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.YOU,
        meaning="Another backstay command is starting or stopping members of this cluster.",
        next_step="wait for the other command to finish, then try again",
        retryable=True,
    )


class ClusterNotReady(BackstayError):
    kind = ErrorKind(
        code="cluster-not-ready",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="Timed out waiting for a member of the local cluster to start, join or stop.",
        next_step="check the member's log, then run the same command again to continue, or run `backstay cluster "
        "down` to stop all members",
        retryable=True,
    )


class CompactionRefused(BackstayError):
    kind = ErrorKind(
        code="compaction-refused",
        exit_status=ExitStatus.REFUSED,
        side=Side.CLUSTER,
        meaning="backstay did not compact etcd because the latest changes could not be saved to any repository. "
        "Compaction would have permanently discarded old values that have not been backed up.",
        next_step="make sure that a repository is available and run the command again; to compact without saving "
        "these changes, add --allow-unsaved",
    )


class DefragmentRefused(BackstayError):
    kind = ErrorKind(
        code="defragment-refused",
        exit_status=ExitStatus.REFUSED,
        side=Side.CLUSTER,
        meaning="backstay did not defragment the cluster because a member is unhealthy. Defragmentation blocks one "
        "member at a time, so the remaining members must be available.",
        next_step="repair or remove the unhealthy member, then try again; run `backstay doctor` to diagnose the cluster",
    )


class DefragmentUnfinished(BackstayError):
    kind = ErrorKind(
        code="defragment-unfinished",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="An etcd member stopped responding after backstay requested a defragmentation. The defragmentation "
        "may still be in progress.",
        next_step="wait until the member responds to `backstay ctl endpoint status`, then run the same command again",
    )


class EtcdProgramOld(BackstayError):
    kind = ErrorKind(
        code="etcd-program-old",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The etcd binary is too old for this data, which was written by a newer version of etcd.",
        next_step="specify a newer etcd binary with --etcd FILE",
    )


class EtcdProgramNew(BackstayError):
    kind = ErrorKind(
        code="etcd-program-new",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="etcd 3.7 and later cannot start from this data directory because its WAL contains v2-format entries "
        "written by etcd 3.5 or earlier.",
        next_step="specify an etcd 3.6 binary with --etcd FILE. Alternatively, create a new single-member cluster "
        "from the data with `backstay snapshot restore DIR --data-dir NEW`, which writes a new WAL that etcd 3.7 can "
        "read",
    )
