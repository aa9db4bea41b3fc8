"""Findings that `doctor` reports about members, quorum, the network and etcd versions."""

from backstay.errors.findings import FindingKind, Severity

OPEN_THE_PORTS = (
    "allow traffic to the etcd TCP ports (usually 2379 and 2380) between all members, both in each host's firewall "
    "and in any cloud security groups"
)

TWO_CLUSTERS = FindingKind(
    "two-clusters",
    Severity.ERROR,
    "The control-plane hosts have split into separate etcd clusters. This usually happens when some hosts are still "
    "running on the old data after a recovery, or when each host was restored from a backup without "
    "--initial-cluster. An API server that is configured with endpoints of both clusters writes some objects to one "
    "cluster and some to the other.",
    "choose which cluster to keep (after a recovery, keep the recovered one); keys that exist only in the other "
    "cluster will be lost. On each host of the other cluster, run `sudo backstay recover --stand-by`, then `sudo "
    "backstay recover --join URL --founder ID`. For URL and ID, use the client URL and member ID of any member in "
    "the cluster that you are keeping",
)
CLUSTER_EMPTIED = FindingKind(
    "cluster-emptied",
    Severity.ERROR,
    "etcd has lost data: its disk was wiped or replaced with an older one, or all keys were deleted. Kubernetes may "
    "appear healthy even though its objects are missing. doctor detected this by comparing the running cluster with "
    "a backup.",
    "if the original cluster is still running on other hosts, rejoin it with `sudo backstay recover --join URL`. "
    "Otherwise, run `sudo backstay recover` on a host that still has the original data. If no host has that data, "
    "run `sudo backstay recover` on this host to restore a backup",
)
MEMBERS_NOT_JOINED = FindingKind(
    "members-not-joined",
    Severity.WARNING,
    "The cluster was recovered on this host, but the other hosts have not rejoined it. Until they do, this host's "
    "disk is a single point of failure.",
    "on each of the other hosts, run `sudo backstay recover --join URL --founder ID`, where URL and ID are this "
    "member's client URL and member ID",
)
MEMBER_REMOVED = FindingKind(
    "member-removed",
    Severity.ERROR,
    "etcd exits shortly after starting because this member is no longer in the cluster's member list. Either the "
    "member was removed, or the cluster was recovered without it.",
    "rejoin this host to the cluster with `sudo backstay recover --join URL`, where URL is the client URL of a "
    "running member; the old data will be moved to another directory",
)
MANIFEST_UNSEALED = FindingKind(
    "manifest-unsealed",
    Severity.NOTE,
    "If this host loses its etcd data, etcd may bootstrap a new, empty cluster alongside the existing one. The API "
    "server on this host would then show an empty Kubernetes cluster. The --initial-cluster-state=existing flag "
    "would prevent this, but the flag is not set. kubeadm may remove the flag during any upgrade.",
    "add --initial-cluster-state=existing to the etcd configuration, and add it again after each `kubeadm upgrade`",
)
CLUSTER_MISMATCH = FindingKind(
    "cluster-mismatch",
    Severity.ERROR,
    "The other members reject this member because its data belongs to a different cluster (`cluster ID mismatch`). "
    "This can happen if only one member was restored from a backup.",
    "join this host to the other members' cluster with `sudo backstay recover --join URL`, where URL is the client "
    "URL of a running member; the old data will be moved to another directory",
)
MEMBER_WENT_BACK = FindingKind(
    "member-went-back",
    Severity.ERROR,
    "etcd panics because its data is older than the other members expect. This often means that the disk was rolled "
    "back to an earlier state, for example by restoring a VM snapshot.",
    "rejoin this host to the cluster with `sudo backstay recover --join URL`, where URL is the client URL of a "
    "running member; no data will be lost, because the other members have a complete copy",
)
MEMBER_BEHIND = FindingKind(
    "member-behind",
    Severity.WARNING,
    "The other members are running, but etcd on this host has stopped or keeps crashing. As a result, this member's "
    "data is out of date.",
    "fix the problem shown in the `last end` row of the doctor output, which describes why etcd last exited. If this "
    "member's data is corrupt, replace it with a copy from the other members by running `sudo backstay recover "
    "--join URL`, where URL is the client URL of a running member",
)
MEMBER_AHEAD = FindingKind(
    "member-ahead",
    Severity.ERROR,
    "This member has acknowledged writes that are missing from the active members. Either the other members' disks "
    "were wiped or restored while this host was down, or the cluster was recovered without this member. If you start "
    "this member, Raft could mix its history with the diverged history of the other members.",
    "do not start etcd on this host. Run `backstay recover` with --hosts to compare the members' data and choose "
    "which data to keep",
)
MEMBER_DIFFERS = FindingKind(
    "member-differs",
    Severity.ERROR,
    "etcd cannot start because the initial corruption check found that its data differs from the other members' data.",
    "rejoin this host to the cluster with `sudo backstay recover --join URL`, where URL is the client URL of a "
    "running member; the old data will be moved to another directory",
)
ALREADY_MEMBER = FindingKind(
    "already-member",
    Severity.ERROR,
    "etcd has no data and cannot join its cluster. Either this host lost its data but is still registered as a "
    "member, or --initial-cluster does not match the cluster's member list.",
    "rejoin this host to the cluster with `sudo backstay recover --join URL`, where URL is the client URL of a "
    "running member; no data will be lost, because the other members have a complete copy",
)
NOBODY_TO_JOIN = FindingKind(
    "nobody-to-join",
    Severity.ERROR,
    "etcd has no data and is configured to join an existing cluster, but no member of that cluster is responding.",
    "if the cluster has other members, start them first; if none of the members has any data, restore a backup with "
    "`sudo backstay recover --from SOURCE`, where SOURCE is a snapshot file or a repository",
)
BEGUN_APART = FindingKind(
    "begun-apart",
    Severity.ERROR,
    "The members belong to different clusters because --initial-cluster or --initial-cluster-token differed between "
    "hosts. None of the members has stored any keys yet.",
    "set --initial-cluster and --initial-cluster-token to the same values on all hosts, then restart each etcd with "
    "a new, empty data directory",
)
LEARNER = FindingKind(
    "learner",
    Severity.NOTE,
    "One member is a learner: it replicates data but does not vote or count towards quorum.",
    "once the learner has caught up, run `sudo backstay doctor --fix` on its host to promote it to a voting member",
)
LEARNER_WAITS = FindingKind(
    "learner-waits",
    Severity.ERROR,
    "This member rejects writes and linearizable reads because it is a learner: it joined the cluster but was never "
    "promoted to a voting member.",
    "promote it to a voting member with `sudo backstay doctor --fix`",
)
LEARNER_NOT_STARTED = FindingKind(
    "learner-not-started",
    Severity.WARNING,
    "A learner (a new, non-voting member) was added but has never started. This is often the result of an "
    "interrupted join. By default, etcd allows only one learner, so no other host can join as a learner.",
    "start etcd on the learner's host, or remove the learner with `sudo backstay doctor --fix`",
)
MEMBERS_DIFFER_FROM_MANIFEST = FindingKind(
    "members-differ-from-manifest",
    Severity.NOTE,
    "The --initial-cluster flag in the etcd manifest or unit does not match the cluster's member list. etcd uses "
    "this flag only when it starts without data.",
    "update --initial-cluster in the etcd manifest or unit; this is not urgent",
)
EVEN_MEMBERS = FindingKind(
    "even-members",
    Severity.NOTE,
    "The cluster has an even number of voting members. The extra member does not improve fault tolerance: a 4-member "
    "cluster tolerates only one failure, the same as a 3-member cluster.",
    "add or remove a member so that the cluster has an odd number of voting members",
)
MEMBER_DOUBLED = FindingKind(
    "member-doubled",
    Severity.WARNING,
    "The member list contains two members with the same name or peer URL. Often one of them belongs to a host that "
    "has been replaced. Upgrading to etcd 3.6 can also cause a removed member to reappear. If one of the duplicates "
    "is not running, the cluster tolerates fewer failures and new members may be unable to join.",
    "list the IDs of the running members with `sudo backstay ctl endpoint status --cluster -w table`. If only one of "
    "the duplicate members is running, save a snapshot and then remove the stale member. Do this during a quiet "
    "period, because the removal can cause a one-time crash in etcd 3.6. If both members are running, give one of "
    "them a different --name",
)
MEMBER_LIST_DAMAGED = FindingKind(
    "member-list-damaged",
    Severity.ERROR,
    "etcd panics on every start because the member list in its data is inconsistent with its WAL. This can happen "
    "after a restore or a cluster reset, or because of bugs in etcd 3.5. Keys and values are not affected.",
    "if a majority of members are still healthy, run `sudo backstay recover --join URL` with the client URL of one "
    "of them. If this is the only member, run `sudo backstay recover --from DIR`, which keeps all keys and writes a "
    "new member list. Otherwise, see `backstay recover --help`",
)
PEER_URL_DEFAULT = FindingKind(
    "peer-url-default",
    Severity.WARNING,
    "This member is registered with the peer URL http://localhost:2380, so members on other hosts cannot connect to "
    "it. This usually means that a backup was restored without --initial-cluster. If several hosts were restored "
    "this way, each host is now running a separate cluster.",
    "update the peer URL with `sudo backstay doctor --fix --cause server-address-old`, then run doctor on the other hosts",
)
SERVER_ADDRESS_OLD = FindingKind(
    "server-address-old",
    Severity.ERROR,
    "k3s or RKE2 cannot start Kubernetes because this host's address has changed and the etcd member list still "
    "contains the old one (`not a member of the etcd cluster`).",
    "update the address in the member list with `sudo backstay doctor --fix`; the server will resume startup within seconds",
)

PORT_TAKEN = FindingKind(
    "port-taken",
    Severity.ERROR,
    "etcd cannot start because another process is using a port that it needs.",
    "run `sudo ss -tanp` to find the process that is using the port, stop that process, then start etcd",
)
ADDRESS_NOT_HERE = FindingKind(
    "address-not-here",
    Severity.ERROR,
    "etcd cannot start because it is configured to listen on an IP address that is not assigned to this host. This "
    "often happens after a host is moved to a different network.",
    "if the old IP address is still available, reassign it to this host; otherwise, update the etcd configuration "
    "and certificates with the new address",
)
NAME_UNRESOLVED = FindingKind(
    "name-unresolved",
    Severity.ERROR,
    "A hostname that etcd uses does not resolve, or resolves to the wrong address, in DNS and /etc/hosts.",
    "fix the DNS record, or add the hostname and its address to /etc/hosts on each host; then restart etcd",
)
PROXY_BETWEEN_MEMBERS = FindingKind(
    "proxy-between-members",
    Severity.ERROR,
    "etcd is connecting to the other members through a proxy because HTTP_PROXY or HTTPS_PROXY is set in its environment.",
    "remove these environment variables from the etcd unit or manifest, or add the addresses of all members to "
    "NO_PROXY; then restart etcd",
)
PEERS_BLOCKED = FindingKind(
    "peers-blocked",
    Severity.ERROR,
    "etcd members are running but cannot reach each other on the peer port (usually 2380). A common cause is a "
    "firewall that allows only the client port.",
    OPEN_THE_PORTS,
)
PACKET_LOSS = FindingKind(
    "packet-loss",
    Severity.WARNING,
    "There is packet loss on the network between the members. Some connections succeed, so the ports are not blocked.",
    "check for a saturated or lossy link: look for interface errors and drops, a faulty cable or a full conntrack table",
)
PEER_PORT_LOCAL = FindingKind(
    "peer-port-local",
    Severity.ERROR,
    "The other members cannot reach this member because --listen-peer-urls contains only a loopback address.",
    "set this host's IP address in --listen-peer-urls, then restart etcd",
)
PEER_SCHEME = FindingKind(
    "peer-scheme",
    Severity.ERROR,
    "The etcd members cannot communicate because some use HTTP and others use HTTPS.",
    "check whether the peer URLs in the member list use http or https, then use that scheme in --listen-peer-urls "
    "and --initial-advertise-peer-urls on all hosts",
)
OPEN_CLIENT_PORT = FindingKind(
    "open-client-port",
    Severity.WARNING,
    "The etcd client port is reachable from other hosts and does not require a client certificate. Unless password "
    "authentication is enabled, anyone on the network has full read and write access.",
    "in the etcd configuration, use only https URLs in --listen-client-urls and set --cert-file, --key-file, "
    "--client-cert-auth and --trusted-ca-file; until then, use a firewall to restrict this port to etcd clients and "
    "members",
)
NO_CLIENT_CERTIFICATE = FindingKind(
    "no-client-certificate",
    Severity.WARNING,
    "etcd does not require a client certificate. Unless password authentication is enabled, every user on this host "
    "has full read and write access.",
    "in the etcd configuration, use only https URLs in --listen-client-urls and set --cert-file, --key-file, "
    "--client-cert-auth and --trusted-ca-file",
)
OTHER_CLIENTS = FindingKind(
    "other-clients",
    Severity.NOTE,
    "Processes other than the API server and etcd are connected to the etcd client port.",
    "check that each of these processes needs access to etcd. Some network plugins and monitoring tools do, but "
    "applications should not use the etcd cluster that backs Kubernetes",
)

MEMBER_UNREACHABLE = FindingKind(
    "member-unreachable",
    Severity.ERROR,
    "An etcd member is not responding at its client URL.",
    "run `sudo backstay doctor` on that member's host; if etcd is running there, check the network and firewall "
    "between the hosts",
)
NO_QUORUM = FindingKind(
    "no-quorum",
    Severity.ERROR,
    "etcd is running but cannot serve writes or linearizable reads because it has no leader. To elect a leader, a "
    "majority of members must be running and able to reach each other.",
    "try to start the other members first. If they are permanently lost, create a new cluster from the best "
    "surviving copy of the data; see `backstay recover --help` for an example with three hosts",
)
NO_LEADER = FindingKind(
    "no-leader",
    Severity.ERROR,
    "An etcd member has no leader, so it cannot accept writes.",
    "start the members that are down until a majority is running; if a majority is already running, check that the "
    "members can reach each other on the peer port (usually 2380)",
)
MEMBER_LAGS = FindingKind(
    "member-lags",
    Severity.WARNING,
    "A member is lagging far behind the others in applying writes. The usual cause is a slow disk or network.",
    "measure this member's disk latency by running `sudo backstay doctor --probe` on its host",
)
MEMBER_SLOW = FindingKind(
    "member-slow",
    Severity.ERROR,
    "etcd has a leader and quorum, but reads are timing out. The usual cause is an overloaded disk or CPU.",
    "check the load on this host and on the leader's host; run `sudo backstay doctor --probe` to measure disk latency",
)
MEMBER_NOT_STARTED = FindingKind(
    "member-not-started",
    Severity.WARNING,
    "The member list contains a voting member that has never started. Because this member counts towards the quorum "
    "size, the cluster tolerates fewer failures.",
    "start etcd on that member's host with an empty data directory. If the member was added to an existing cluster, "
    "also set --initial-cluster-state=existing. Alternatively, if the cluster still has quorum, remove the member",
)
MEMBERS_MOVED = FindingKind(
    "members-moved",
    Severity.ERROR,
    "etcd is waiting for the other members at the addresses stored in its data, but --initial-cluster specifies "
    "different addresses. Either the addresses of all hosts have changed, or the data is left over from an earlier "
    "installation.",
    "if you need the data, run `backstay recover --hosts LIST`. If you cannot use SSH, choose the host whose data "
    "the new cluster should use. Then run `sudo backstay recover --stand-by --for NAME` on every host, where NAME is "
    "the etcd --name of the chosen host. This command stops the control plane and prints the next steps. If the data "
    "is left over from an earlier installation, start etcd with an empty data directory on each host instead",
)
NOT_HEALTHY = FindingKind(
    "not-healthy",
    Severity.ERROR,
    "An etcd cluster is unhealthy, but doctor could not find the cause on this host.",
    "run doctor with --hosts to check all hosts in the cluster; to check a second etcd on this host, use --data-dir",
)
HASHES_DIFFER = FindingKind(
    "hashes-differ",
    Severity.ERROR,
    "The members have inconsistent data: their hashes (HashKV) differ at the same revision.",
    "do not compact, defragment or restart etcd. Run `backstay recover` with --hosts to compare the members' data "
    "and choose the correct copy; the data on the majority of members is not necessarily correct",
)
ALARM_CORRUPT = FindingKind(
    "alarm-corrupt",
    Severity.ERROR,
    "etcd is rejecting writes because its members have inconsistent data (CORRUPT alarm).",
    "find the member whose hash differs from the others. On a healthy member's host, save a snapshot with `sudo "
    "backstay snapshot save FILE --skip-other-members`. On the inconsistent member's host, run `sudo backstay "
    "recover --join URL` with the URL of a healthy member. Then run `sudo backstay ctl alarm disarm`",
)

RELEASE_LOSES_DATA = FindingKind(
    "release-loses-data",
    Severity.WARNING,
    "This etcd release has a known bug that can cause a member to silently lose data or become inconsistent with the "
    "other members.",
    "upgrade to the latest patch release of the same minor version, one member at a time; then run `sudo backstay "
    "doctor` again to compare the members' data",
)
RELEASE_DEFECT = FindingKind(
    "release-defect",
    Severity.NOTE,
    "This etcd release has a known bug that can corrupt data or block an upgrade.",
    "upgrade to the latest patch release of the same minor version",
)
RELEASE_MIXED = FindingKind(
    "release-mixed",
    Severity.WARNING,
    "The members are running different etcd versions.",
    "upgrade all members to the same version; a cluster should run mixed versions only during an upgrade",
)
RELEASE_UNSUPPORTED = FindingKind(
    "release-unsupported",
    Severity.NOTE,
    "This etcd version has reached end of life and no longer receives bug or security fixes.",
    "upgrade to a supported version, one minor version at a time",
)
RELEASE_APART = FindingKind(
    "release-apart",
    Severity.ERROR,
    "etcd cannot join its cluster because the version on this host is incompatible with the version on the other members.",
    "install the same etcd version as the other members",
)
V2_CONTENT = FindingKind(
    "v2-content",
    Severity.ERROR,
    "etcd 3.6 cannot start because the data still contains keys from the legacy v2 API (`disallowed custom content "
    "in v2store`).",
    "use one of these options. (1) Roll back to etcd 3.5 with --enable-v2 and delete the v2 keys (use etcdctl 3.5 "
    "with ETCDCTL_API=2). Do not upgrade again until every member has logged `saved snapshot`. (2) For a "
    "single-member cluster, stay on etcd 3.6 and run `sudo backstay recover --from DIR`, which removes the v2 keys "
    "and keeps all other keys with their current values",
)
V2_CONTENT_AHEAD = FindingKind(
    "v2-content-ahead",
    Severity.NOTE,
    "The data still contains keys from the legacy v2 API. Your current etcd version accepts them, but etcd 3.6 will "
    "not start until they are deleted.",
    "delete the v2 keys before upgrading to etcd 3.6: run etcd with --enable-v2 and use etcdctl 3.5 with "
    'ETCDCTL_API=2. Then wait until every member has written its next Raft snapshot (logged as "saved snapshot")',
)
V2_REQUESTS = FindingKind(
    "v2-requests",
    Severity.ERROR,
    "etcd 3.6 cannot start because the WAL contains requests from the legacy v2 API (`detected disallowed v2 WAL`). "
    "This happens even if the v2 keys have since been deleted.",
    "roll back to etcd 3.5 and run it without --enable-v2 until every member has written a Raft snapshot (logged as "
    '"saved snapshot"; lower --snapshot-count to trigger one sooner). Then upgrade again',
)
DATA_NEWER = FindingKind(
    "data-newer",
    Severity.ERROR,
    "etcd cannot start because its data was written by a newer etcd version.",
    "start the newer version again; for a single-member cluster, you can instead convert the data with `sudo "
    "backstay recover --from DIR`",
)
LOG_TOO_OLD = FindingKind(
    "log-too-old",
    Severity.ERROR,
    "etcd 3.7 cannot start because the WAL contains entries in the etcd 3.5 format (`unmarshal should never fail`).",
    "run etcd 3.6 until it logs `saved snapshot`, then start 3.7 again; for a single-member cluster, you can instead "
    "convert the data with `sudo backstay recover --from DIR`",
)
LEARNERS_KEPT = FindingKind(
    "learners-kept",
    Severity.ERROR,
    "etcd 3.6 and 3.7 cannot start because several voting members are incorrectly recorded as learners (`too many "
    "learner members`).",
    "start every member once on etcd 3.5.24 or a later 3.5 release, which repairs the member list; then upgrade again",
)
MEMBERS_KEPT = FindingKind(
    "members-kept",
    Severity.ERROR,
    "The database contains an outdated member list, often left by a restore with etcdctl 3.4. etcd 3.5 ignores this "
    "list, but etcd 3.6 reads it. On 3.6, former members therefore reappear and the cluster rejects membership "
    "changes.",
    "before upgrading, start every member once on etcd 3.5.26 or a later 3.5 release, which repairs the member list",
)
MINOR_SKIPPED = FindingKind(
    "minor-skipped",
    Severity.ERROR,
    "This upgrade skips an etcd minor version. etcd supports upgrading only one minor version at a time; if you skip "
    "a version, a member may fail to start or be incompatible with the others.",
    "first upgrade all members to the next minor version, and run that version until every member has written a Raft "
    'snapshot (logged as "saved snapshot")',
)
