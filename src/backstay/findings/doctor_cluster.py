"""Findings of `doctor` about members, quorum, the network and etcd versions."""

from backstay.errors.findings import FindingKind, Severity

OPEN_THE_PORTS = (
    "allow etcd's TCP ports (usually 2379 and 2380) between all members, in the firewall of each host and in the security groups "
    "of the cloud"
)

TWO_CLUSTERS = FindingKind(
    "two-clusters",
    Severity.ERROR,
    "The control-plane hosts form separate etcd clusters. Usually some hosts still run on the old data after a recovery, or "
    "each host has restored a backup without --initial-cluster. An API server that has the addresses of both clusters writes "
    "some objects to one cluster and some to the other.",
    "choose the cluster to keep (after a recovery, the recovered one); keys that exist only in the other cluster are lost. On "
    "each host of the other cluster, run `sudo backstay recover --stand-by`, then `sudo backstay recover --join URL --founder "
    "ID`, with the client address and the id of a member of the cluster that you keep",
)
CLUSTER_EMPTIED = FindingKind(
    "cluster-emptied",
    Severity.ERROR,
    "etcd has lost data: its disk was emptied or replaced by an older one, or somebody has deleted all keys. Kubernetes may "
    "look healthy, although its objects are gone. doctor has found this by comparing the running cluster with a backup.",
    "if the old cluster still works on other hosts, join it: `sudo backstay recover --join URL`. If it does not, run `sudo "
    "backstay recover` on a host that still has the old data. If no host has it, run `sudo backstay recover` here to restore "
    "a backup",
)
MEMBERS_NOT_JOINED = FindingKind(
    "members-not-joined",
    Severity.WARNING,
    "The cluster was recovered on this host, and the other hosts have not joined it. Until they do, everything depends on one "
    "disk.",
    "on each other host, run `sudo backstay recover --join URL --founder ID`, with the client address and the id of this member",
)
MEMBER_REMOVED = FindingKind(
    "member-removed",
    Severity.ERROR,
    "etcd exits soon after each start, because the running cluster no longer lists this member. Somebody has removed the "
    "member, or has recovered the cluster without it.",
    "let this host join the cluster again: `sudo backstay recover --join URL`, where URL is the client address of a "
    "running member; the old data is moved to another directory",
)
MANIFEST_UNSEALED = FindingKind(
    "manifest-unsealed",
    Severity.NOTE,
    "If this host loses its etcd data, its etcd may create a new, empty cluster beside the running one. The API server of "
    "this host then shows a Kubernetes without objects. The flag --initial-cluster-state=existing prevents this, but is missing "
    "here. kubeadm can remove the flag at each upgrade.",
    "add --initial-cluster-state=existing to etcd's settings, and again after each `kubeadm upgrade`",
)
CLUSTER_MISMATCH = FindingKind(
    "cluster-mismatch",
    Severity.ERROR,
    "The other members refuse this member, because its data belongs to another cluster (`cluster ID mismatch`). This "
    "can happen if only one member was restored from a backup.",
    "let this host join the cluster of the others: `sudo backstay recover --join URL`, where URL is the client address "
    "of a running member; the old data is moved to another directory",
)
MEMBER_WENT_BACK = FindingKind(
    "member-went-back",
    Severity.ERROR,
    "etcd panics, because its data is older than the other members expect. Often the disk was reset to an earlier "
    "state, for example by restoring a snapshot of the virtual machine.",
    "let this host join the cluster again: `sudo backstay recover --join URL`, where URL is the client address of a "
    "running member; nothing is lost, because the other members have all data",
)
MEMBER_BEHIND = FindingKind(
    "member-behind",
    Severity.WARNING,
    "The other members run, but etcd on this host has stopped or keeps crashing. So the data of this member is out of date.",
    "correct what doctor's row `last end` shows; if the member's data is damaged, replace it with a copy from the other "
    "members: `sudo backstay recover --join URL`, where URL is the client address of a running member",
)
MEMBER_AHEAD = FindingKind(
    "member-ahead",
    Severity.ERROR,
    "This member has acknowledged writes that the serving members lack. Their disks were emptied or restored while this host was "
    "off, or somebody has recovered the cluster without it. If this member started, raft could mix both histories.",
    "do not start etcd on this host. With the option --hosts, `backstay recover` shows the data of each member, and asks "
    "which one to keep",
)
MEMBER_DIFFERS = FindingKind(
    "member-differs",
    Severity.ERROR,
    "etcd does not start, because it has compared its data with the other members and found a difference (initial "
    "corruption check).",
    "let this host join the cluster again: `sudo backstay recover --join URL`, where URL is the client address of a "
    "running member; the old data is moved to another directory",
)
ALREADY_MEMBER = FindingKind(
    "already-member",
    Severity.ERROR,
    "etcd has no data and cannot join its cluster. Either this host has lost its data and the cluster still lists its old "
    "member, or --initial-cluster does not list the same members as the cluster.",
    "let this host join the cluster again: `sudo backstay recover --join URL`, where URL is the client address of a "
    "running member; nothing is lost, because the other members have all data",
)
NOBODY_TO_JOIN = FindingKind(
    "nobody-to-join",
    Severity.ERROR,
    "etcd has no data and is configured to join a cluster, but no member of this cluster answers.",
    "if the cluster has other members, start them first; if no member has data, restore a backup with `sudo backstay recover "
    "--from SOURCE`, where SOURCE is a snapshot file or a repository",
)
BEGUN_APART = FindingKind(
    "begun-apart",
    Severity.ERROR,
    "The members belong to different clusters, because --initial-cluster or --initial-cluster-token was not the same on all "
    "hosts. No member has stored a key yet.",
    "write the same --initial-cluster and --initial-cluster-token on all hosts; then start each etcd again with a new, empty "
    "data directory",
)
LEARNER = FindingKind(
    "learner",
    Severity.NOTE,
    "A member is a learner: it copies the data, but does not vote and does not count for the quorum.",
    "when the learner has copied all data, run `sudo backstay doctor --fix` on its host, to make it a voting member",
)
LEARNER_WAITS = FindingKind(
    "learner-waits",
    Severity.ERROR,
    "This member refuses writes and normal reads, because it is a learner: it has joined the cluster, but nobody has made it a "
    "voting member.",
    "make it a voting member, as `sudo backstay doctor --fix` does",
)
LEARNER_NOT_STARTED = FindingKind(
    "learner-not-started",
    Severity.WARNING,
    "A learner (a new member that does not vote yet) was added, but has never started. Often a join was interrupted. By "
    "default, etcd allows only one learner, so no other host can join as a learner.",
    "start etcd on the host of this learner, or remove the learner with `sudo backstay doctor --fix`",
)
MEMBERS_DIFFER_FROM_MANIFEST = FindingKind(
    "members-differ-from-manifest",
    Severity.NOTE,
    "--initial-cluster in etcd's manifest or unit does not list the same members as the cluster. etcd uses this flag only when "
    "it starts without data.",
    "correct --initial-cluster in etcd's manifest or unit; this is not urgent",
)
EVEN_MEMBERS = FindingKind(
    "even-members",
    Severity.NOTE,
    "The cluster has an even number of voting members. With one member fewer, it would tolerate just as many failures: a "
    "cluster of 4 survives the loss of only one member, like a cluster of 3.",
    "add or remove one member, so that the number is odd",
)
MEMBER_DOUBLED = FindingKind(
    "member-doubled",
    Severity.WARNING,
    "The cluster lists two members with the same name or the same peer address. Often one of them belongs to a host that was "
    "replaced; an upgrade to etcd 3.6 can also bring back a removed member. If one of the two does not run, the cluster "
    "tolerates fewer failures, and new members may not be able to join.",
    "`sudo backstay ctl endpoint status --cluster -w table` shows the IDs of the members that run; if it shows only one of the "
    "two, save a snapshot, and remove the other at a quiet time (etcd 3.6 may crash once when you do); if it shows both, give "
    "one of them another --name",
)
MEMBER_LIST_DAMAGED = FindingKind(
    "member-list-damaged",
    Severity.ERROR,
    "etcd panics at each start, because the list of members in its data contradicts its write-ahead log. This can happen after "
    "a restore or a reset of the cluster, and through defects of etcd 3.5. The keys and values are not affected.",
    "if most members still work, run `sudo backstay recover --join URL` with the client URL of one of them. If this is the only "
    "member, run `sudo backstay recover --from DIR`. That keeps all keys, and writes a new "
    "list of members. Otherwise see `backstay recover --help`",
)
PEER_URL_DEFAULT = FindingKind(
    "peer-url-default",
    Severity.WARNING,
    "The cluster lists this member with the peer URL http://localhost:2380, so members on other hosts cannot connect to it. "
    "Usually somebody has restored a backup without --initial-cluster. If that was done on several hosts, each of them now runs "
    "a separate cluster.",
    "correct the address with `sudo backstay doctor --fix --cause server-address-old`, then run doctor on the other hosts",
)
SERVER_ADDRESS_OLD = FindingKind(
    "server-address-old",
    Severity.ERROR,
    "k3s or RKE2 does not start Kubernetes, because this host has a new address, and etcd's list of members has the old one "
    "(`not a member of the etcd cluster`).",
    "write the new address into the list, as `sudo backstay doctor --fix` does; the server continues within seconds",
)

PORT_TAKEN = FindingKind(
    "port-taken",
    Severity.ERROR,
    "Another program uses a port that etcd needs, so etcd cannot start.",
    "run `sudo ss -tanp` to see which program uses the port; stop that program, then start etcd",
)
ADDRESS_NOT_HERE = FindingKind(
    "address-not-here",
    Severity.ERROR,
    "etcd cannot start, because its settings tell it to listen on an IP address that this host does not have. Often the "
    "host has moved to another network.",
    "if the old IP address is still free, give it to this host again; otherwise write the new address into etcd's settings and "
    "certificates",
)
NAME_UNRESOLVED = FindingKind(
    "name-unresolved",
    Severity.ERROR,
    "etcd cannot use a host name, because DNS and /etc/hosts have no address for this name, or a wrong one.",
    "correct the name in DNS, or add a line with its address to /etc/hosts on each host; then restart etcd",
)
PROXY_BETWEEN_MEMBERS = FindingKind(
    "proxy-between-members",
    Severity.ERROR,
    "etcd connects to the other members through a proxy, because its environment has HTTP_PROXY or HTTPS_PROXY.",
    "remove these variables from etcd's unit or manifest, or add the addresses of all members to NO_PROXY; then restart etcd",
)
PEERS_BLOCKED = FindingKind(
    "peers-blocked",
    Severity.ERROR,
    "Members of etcd run, but do not reach each other's peer port (usually 2380). Often a firewall allows only the client "
    "port.",
    OPEN_THE_PORTS,
)
PACKET_LOSS = FindingKind(
    "packet-loss",
    Severity.WARNING,
    "The network between the members loses packets. No port is closed, because some connections succeed.",
    "look for a full or lossy link: errors and drops of the interfaces, a bad cable, or a full table of conntrack",
)
PEER_PORT_LOCAL = FindingKind(
    "peer-port-local",
    Severity.ERROR,
    "The other members cannot reach this member, because --listen-peer-urls has only an address of the loopback interface.",
    "write the IP address of this host into --listen-peer-urls; then restart etcd",
)
PEER_SCHEME = FindingKind(
    "peer-scheme",
    Severity.ERROR,
    "The members of etcd cannot talk to each other, because some use http and others use https.",
    "see whether the peer URLs in the cluster's list of members begin with http or https; on all hosts, use that scheme in "
    "--listen-peer-urls and --initial-advertise-peer-urls",
)
OPEN_CLIENT_PORT = FindingKind(
    "open-client-port",
    Severity.WARNING,
    "etcd's client port can be reached from other hosts and requires no client certificate. Unless etcd requires a password, "
    "anybody on the network can read and write everything.",
    "in etcd's settings, use only https in --listen-client-urls, and set --cert-file, --key-file, --client-cert-auth "
    "and --trusted-ca-file; until then, let the firewall allow only etcd's clients and members on this port",
)
NO_CLIENT_CERTIFICATE = FindingKind(
    "no-client-certificate",
    Severity.WARNING,
    "etcd requires no client certificate. Unless it requires a password, every user of this host can read and write everything.",
    "in etcd's settings, use only https in --listen-client-urls, and set --cert-file, --key-file, --client-cert-auth "
    "and --trusted-ca-file",
)
OTHER_CLIENTS = FindingKind(
    "other-clients",
    Severity.NOTE,
    "Programs other than the API server and etcd are connected to etcd's client port.",
    "check that each of these programs needs etcd. Some network plugins and monitoring tools need it, but applications should "
    "not use the etcd of Kubernetes",
)

MEMBER_UNREACHABLE = FindingKind(
    "member-unreachable",
    Severity.ERROR,
    "A member of etcd does not answer at its client address.",
    "run `sudo backstay doctor` on the host of this member; if etcd runs on that host, check the network and the "
    "firewall between the hosts",
)
NO_QUORUM = FindingKind(
    "no-quorum",
    Severity.ERROR,
    "etcd runs, but cannot answer writes or normal (linearizable) reads, because it has no leader. To elect a leader, more "
    "than half of all members must run and reach each other.",
    "start the other members first; only if they cannot run again, create a new cluster from the best remaining data. `backstay "
    "recover --help` has an example with three hosts",
)
NO_LEADER = FindingKind(
    "no-leader",
    Severity.ERROR,
    "A member of etcd has no leader, so it accepts no writes.",
    "start the members that are down, until more than half of all members run; if enough run, check that they reach each "
    "other's peer port (usually 2380)",
)
MEMBER_LAGS = FindingKind(
    "member-lags",
    Severity.WARNING,
    "A member applies writes much later than the others. Usually its disk or its network is slow.",
    "measure the disk of this member: run `sudo backstay doctor --probe` on its host",
)
MEMBER_SLOW = FindingKind(
    "member-slow",
    Severity.ERROR,
    "etcd has a leader and a majority, but does not answer a read in time. Usually its disk or its processor is overloaded.",
    "check the load on this host and on the leader's host; `sudo backstay doctor --probe` measures the disk",
)
MEMBER_NOT_STARTED = FindingKind(
    "member-not-started",
    Severity.WARNING,
    "The cluster lists a voting member whose etcd has never started. The member counts for the quorum, so the "
    "cluster tolerates fewer failures.",
    "start etcd on the host of this member, without data; a member that was added later needs --initial-cluster-state=existing. "
    "Or remove the member, if the cluster still has a quorum",
)
MEMBERS_MOVED = FindingKind(
    "members-moved",
    Severity.ERROR,
    "etcd waits for the other members at the addresses that are stored in its data, but --initial-cluster names other "
    "addresses. Either all hosts have got new addresses, or the data is left over from an earlier installation.",
    "if you need the data, run `backstay recover --hosts LIST`. Without ssh, choose one host that will create a new cluster "
    "from its data. First run `sudo backstay recover "
    "--stand-by --for NAME` on every host, including the chosen one; this stops the control planes. NAME is the etcd --name of "
    "the chosen host. Then follow the printed steps. If the data is left over, give etcd an empty data directory on each host",
)
NOT_HEALTHY = FindingKind(
    "not-healthy",
    Severity.ERROR,
    "A cluster is not healthy, although no other check has found a cause on this host.",
    "examine all hosts of the cluster with the option --hosts of doctor; for a second etcd on this host, use --data-dir",
)
HASHES_DIFFER = FindingKind(
    "hashes-differ",
    Severity.ERROR,
    "The members hold different data: at the same revision, their hashes (HashKV) differ.",
    "do not compact, defragment or restart etcd. With the option --hosts, `backstay recover` shows the data of each member, "
    "and asks which one is right: that need not be the majority",
)
ALARM_CORRUPT = FindingKind(
    "alarm-corrupt",
    Severity.ERROR,
    "etcd refuses writes, because its members hold different data (alarm CORRUPT).",
    "find the member whose hash differs from the others. On the host of a healthy member, save a snapshot with `sudo backstay "
    "snapshot save FILE --skip-other-members`. On the host of the differing member, run `sudo backstay recover --join URL` with "
    "a healthy member's URL. Then run `sudo backstay ctl alarm disarm`",
)

RELEASE_LOSES_DATA = FindingKind(
    "release-loses-data",
    Severity.WARNING,
    "This release of etcd has a known defect: without any error message, a member can lose data, or its data can "
    "differ from that of the other members.",
    "upgrade to the newest patch release of the same minor version, one member after the other; then run `sudo backstay doctor` "
    "again, which compares the data of the members",
)
RELEASE_DEFECT = FindingKind(
    "release-defect",
    Severity.NOTE,
    "This release of etcd has a known defect that can damage data or prevent an upgrade.",
    "upgrade to the newest patch release of the same minor version",
)
RELEASE_MIXED = FindingKind(
    "release-mixed",
    Severity.WARNING,
    "The members run different releases of etcd.",
    "upgrade all members to the same release; members with different releases should run together only during an "
    "upgrade",
)
RELEASE_UNSUPPORTED = FindingKind(
    "release-unsupported",
    Severity.NOTE,
    "This version of etcd gets no more fixes, not even for security problems.",
    "upgrade to a supported version, one minor version at a time",
)
RELEASE_APART = FindingKind(
    "release-apart",
    Severity.ERROR,
    "etcd cannot join its cluster, because the other members run a release that does not work with the release on this "
    "host.",
    "install the release of etcd that the other members run",
)
V2_CONTENT = FindingKind(
    "v2-content",
    Severity.ERROR,
    "etcd 3.6 does not start, because the data still has keys of the old v2 API (`disallowed custom content in v2store`).",
    "choose one of two ways. (1) Go back to etcd 3.5 with --enable-v2, and delete the v2 keys (etcdctl 3.5 with "
    "ETCDCTL_API=2). Upgrade again only after each member has logged `saved snapshot`. (2) If the cluster has only one member, "
    "stay with etcd 3.6, and run `sudo backstay recover --from DIR`. This command removes the "
    "v2 keys, and keeps all other keys with their current values",
)
V2_CONTENT_AHEAD = FindingKind(
    "v2-content-ahead",
    Severity.NOTE,
    "The data still has keys of the old v2 API. The release of etcd that you run now accepts them, but etcd 3.6 refuses to "
    "start while they exist.",
    "before the upgrade to etcd 3.6, delete the v2 keys. To do so, run etcd with --enable-v2, and use etcdctl 3.5 with "
    'ETCDCTL_API=2. Then wait until each member has written its next raft snapshot (its log then says "saved snapshot")',
)
V2_REQUESTS = FindingKind(
    "v2-requests",
    Severity.ERROR,
    "etcd 3.6 does not start, because the write-ahead log has requests of the old v2 API (`detected disallowed v2 WAL`). It does "
    "not matter whether their keys still exist.",
    "go back to etcd 3.5, without --enable-v2, until every member has written a raft snapshot (its log then says "
    '"saved snapshot"; a low --snapshot-count brings that about sooner). Then upgrade again',
)
DATA_NEWER = FindingKind(
    "data-newer",
    Severity.ERROR,
    "etcd does not start, because its data was written by a newer release of etcd.",
    "start the newer release again; in a cluster of one member, you can instead convert the data with `sudo backstay recover "
    "--from DIR`",
)
LOG_TOO_OLD = FindingKind(
    "log-too-old",
    Severity.ERROR,
    "etcd 3.7 does not start, because the write-ahead log has entries in the format of etcd 3.5 (`unmarshal should never "
    "fail`).",
    "run etcd 3.6 until it logs `saved snapshot`, then start 3.7 again; in a cluster of one member, you can instead convert the "
    "data with `sudo backstay recover --from DIR`",
)
LEARNERS_KEPT = FindingKind(
    "learners-kept",
    Severity.ERROR,
    "etcd 3.6 and 3.7 do not start, because the data still lists several voting members as learners (`too many learner "
    "members`).",
    "start every member once with etcd 3.5.24 or a later 3.5 release, which corrects the list; then upgrade again",
)
MEMBERS_KEPT = FindingKind(
    "members-kept",
    Severity.ERROR,
    "The database has an outdated list of members, often from a restore with etcdctl 3.4. etcd 3.5 ignores that list, but 3.6 "
    "uses it: former members return, and the cluster refuses changes of its members.",
    "before the upgrade, run every member once with etcd 3.5.26 or a later 3.5 release, which corrects the list",
)
MINOR_SKIPPED = FindingKind(
    "minor-skipped",
    Severity.ERROR,
    "This upgrade skips a minor version of etcd. etcd supports only upgrades to the next minor version: after a larger "
    "step, a member may not start, or not work with the others.",
    "first upgrade all members to the next minor version, and run that version until each member has written a raft "
    'snapshot (its log then says "saved snapshot")',
)
