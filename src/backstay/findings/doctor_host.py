"""Findings of `doctor` about etcd's installation, process, settings and certificates."""

from backstay.errors.findings import FindingKind, Severity

SERVER_REFUSES = FindingKind(
    "server-refuses",
    Severity.ERROR,
    "k3s or RKE2 exits at each start. Its log names the reason: a setting, the token, a file, or the members of the cluster.",
    "correct the problem that the log names, then start the server",
)

CHECK_NOT_RUN = FindingKind(
    "check-not-run",
    Severity.NOTE,
    "doctor has skipped a check, because it could not read a file or reach a server that the check needs.",
    "run `sudo backstay doctor` on the host where etcd runs; if etcd's data is in an unusual directory, add "
    "--data-dir DIR",
)
NO_INSTALLATION = FindingKind(
    "no-installation",
    Severity.ERROR,
    "No etcd was found in the usual places of this host. It may run on another host, or somebody may have moved its manifest "
    "away.",
    "run doctor on the host where etcd runs; or add --endpoints URL for a running etcd, --data-dir DIR for its data, or "
    "--snapshot FILE for a backup",
)
MANAGER_WAITS = FindingKind(
    "manager-waits",
    Severity.ERROR,
    "The etcd-manager of kops has not started etcd yet.",
    "read the end of /var/log/etcd.log: etcd-manager may be waiting for its volume, for the other hosts, or for a command to "
    "restore a backup",
)
NOTHING_STARTS_ETCD = FindingKind(
    "nothing-starts-etcd",
    Severity.ERROR,
    "Nothing on this host starts etcd: its container, systemd unit or manifest is gone. Its data still exists.",
    "copy the data directory first, because an installer may delete it; then install etcd again with the original installer of "
    "this cluster, and specify the same data directory",
)
UNIT_UNREADABLE = FindingKind(
    "unit-unreadable",
    Severity.ERROR,
    "systemd cannot start etcd, because etcd's unit has a mistake, or names a file that does not exist.",
    "create the missing file, or correct the unit; then run `sudo systemctl daemon-reload`, and start etcd",
)
SEVERAL_INSTALLATIONS = FindingKind(
    "several-installations",
    Severity.WARNING,
    "This host has more than one etcd or data directory. If you repair the wrong one, you can lose data.",
    "run doctor with --data-dir DIR, where DIR is the data directory of the etcd that you mean; --etcd-servers in the API "
    "server's manifest shows which etcd Kubernetes uses",
)
NO_ETCD_HERE = FindingKind(
    "no-etcd-here",
    Severity.NOTE,
    "This k3s or RKE2 server stores its Kubernetes objects in another database or on other hosts, so there is no etcd to check "
    "here.",
    "back up that database; if it is SQLite, stop the server and copy `server/db` and `server/token` from the "
    "server's data directory",
)
SERVER_NOT_RUNNING = FindingKind(
    "server-not-running",
    Severity.ERROR,
    "The k3s or RKE2 server of this host does not run.",
    "start the server with `sudo systemctl start UNIT`, where UNIT is its systemd unit; if it exits again, `sudo journalctl -u "
    "UNIT` shows why",
)
PERMISSION_MISSING = FindingKind(
    "permission-missing",
    Severity.WARNING,
    "This user has no permission to read etcd's settings or data, so doctor cannot check them.",
    "run `sudo backstay doctor`",
)
UNIT_MASKED = FindingKind(
    "unit-masked",
    Severity.ERROR,
    "systemd does not start etcd, because somebody has masked etcd's unit. etcd's data still exists.",
    "if this unit should run etcd, remove the mask with `sudo backstay doctor --fix`",
)
RECOVERY_OPEN = FindingKind(
    "recovery-open",
    Severity.ERROR,
    "A recovery of this host was started with `backstay recover`, but is not finished. It may have moved manifests or "
    "data.",
    "to finish an interrupted recovery, run `sudo backstay recover --resume`. To undo it, or to finish an interrupted rollback, "
    "run `sudo backstay recover --rollback`. If this host only waits after --stand-by, continue the recovery on the other "
    "hosts",
)
PKI_NOT_RESTORED = FindingKind(
    "pki-not-restored",
    Severity.WARNING,
    "The recovered cluster runs with other keys than it had, so its nodes and users are locked out. A new installation has "
    "made these keys, and the recovery has left them in place.",
    "`sudo backstay recover --pki restore` puts the saved keys back. If all nodes and users have the new ones, add this code to "
    "`accept_warnings` instead",
)
REPAIR_OPEN = FindingKind(
    "repair-open",
    Severity.ERROR,
    "A repair of this host was started with `backstay doctor --fix`, but is not finished.",
    "`sudo backstay doctor --fix` finishes the repair; `sudo backstay doctor --undo` takes it back",
)

LAST_ERROR = FindingKind(
    "etcd-last-error",
    Severity.NOTE,
    "The log of etcd ends with an error that doctor does not know.",
    "read the lines before the error in etcd's log; `backstay explain MESSAGE` may explain the error",
)
SERVER_FAILED = FindingKind(
    "server-failed",
    Severity.ERROR,
    "k3s or RKE2 exits soon after its start, for a reason that doctor does not know.",
    "in the journal of the server, read the lines before its last error",
)

ETCD_NOT_RUNNING = FindingKind(
    "etcd-not-running",
    Severity.ERROR,
    "etcd is installed on this host, but does not run.",
    "if doctor reports other errors, repair them first; then start etcd (static pod: `sudo systemctl restart kubelet`; "
    "systemd: `sudo systemctl start etcd`)",
)
ETCD_NOT_LISTENING = FindingKind(
    "etcd-not-listening",
    Severity.ERROR,
    "etcd runs, but does not answer clients yet: it is still starting, or waits for the other members.",
    "wait a minute; if etcd still does not answer, read the end of its log",
)
PROCESS_STOPPED = FindingKind(
    "process-stopped",
    Severity.ERROR,
    "A signal has suspended the process of etcd: the process still exists, but does nothing.",
    "resume the process with the signal CONT, as `sudo backstay doctor --fix` does",
)
CREDENTIALS_REFUSED = FindingKind(
    "credentials-refused",
    Severity.ERROR,
    "etcd's port is open, but the credentials that doctor uses fail.",
    "run `sudo backstay doctor`, so that doctor can read etcd's TLS keys; or name other credentials with --cacert, --cert and "
    "--key, or with --user",
)
PROCESSOR_UNSUPPORTED = FindingKind(
    "processor-unsupported",
    Severity.ERROR,
    "etcd does not start on this type of processor unless the environment variable ETCD_UNSUPPORTED_ARCH allows it.",
    "in etcd's manifest or unit, set ETCD_UNSUPPORTED_ARCH to the processor type that etcd's log shows, such as `arm`",
)
FEW_FILES = FindingKind(
    "few-files",
    Severity.ERROR,
    "etcd does not start, because its limit of open files is too low.",
    "set LimitNOFILE=65536 in etcd's unit, run `sudo systemctl daemon-reload`, then start etcd",
)
DATABASE_LOCKED = FindingKind(
    "database-locked",
    Severity.ERROR,
    "Another process has locked etcd's database or write-ahead log. etcd cannot start until that process releases the lock.",
    "end the process that holds the lock; often it is a second etcd, or a tool that reads the database",
)
PROGRAM_UNUSABLE = FindingKind(
    "program-unusable",
    Severity.ERROR,
    "systemd cannot run the program in etcd's unit: for example, the program is not executable, or a file, directory or user "
    "that the unit names does not exist.",
    "create the missing file, directory or user, or correct etcd's unit and run `sudo systemctl daemon-reload`; then start etcd",
)
CONTAINER_UNUSABLE = FindingKind(
    "container-unusable",
    Severity.ERROR,
    "docker has created etcd's container, but cannot start it. A common cause is that the word `etcd` is missing before etcd's "
    "flags, so docker takes the first flag for the name of the program.",
    "read docker's error message, and correct the problem that it names. If docker tries to run a flag as a program, write "
    "`etcd` between the name of the image and the flags",
)
OUT_OF_MEMORY = FindingKind(
    "out-of-memory",
    Severity.ERROR,
    "etcd ends abruptly, because it needs more memory than this host has, or than its systemd unit or container "
    "may use.",
    "give etcd more memory: raise MemoryMax= in its systemd unit or the memory limit of its container, or stop other "
    "programs on this host",
)
SERVICE_TYPE_WRONG = FindingKind(
    "service-type-wrong",
    Severity.ERROR,
    "systemd stops etcd after the start timeout, because the Type= in etcd's unit is wrong: systemd waits until the program "
    "forks or exits, and etcd does neither.",
    "set Type=notify in etcd's unit, run `sudo systemctl daemon-reload`, then start etcd",
)
MEMORY_REFUSED = FindingKind(
    "memory-refused",
    Severity.ERROR,
    "The kernel refuses to map etcd's database into memory. By default, etcd reserves 10 GiB of virtual memory for the "
    "database, although it usually uses far less.",
    "delete `ulimit -v` from etcd's start script, or LimitAS= from its unit; after a change of the unit, run `sudo systemctl "
    "daemon-reload`; then start etcd",
)
THREADS_REFUSED = FindingKind(
    "threads-refused",
    Severity.ERROR,
    "etcd cannot create threads, because the process limit of its unit, its user or its container is too low, or because an old "
    "container runtime forbids the necessary system call.",
    "set TasksMax=infinity and LimitNPROC=infinity in etcd's unit, and run `sudo systemctl daemon-reload`; for a container, "
    "raise its limit of processes, or update docker and libseccomp",
)
PROGRAM_INCOMPATIBLE = FindingKind(
    "program-incompatible",
    Severity.ERROR,
    "The program of etcd does not run on this host: it is built for another processor, or it needs another C library.",
    "install etcd's official release for the processor of this host. That release needs no C library. If this host is a virtual "
    "machine, also try the CPU type `host` in the hypervisor",
)
DEPENDENCY_FAILED = FindingKind(
    "dependency-failed",
    Severity.ERROR,
    "systemd has not started etcd, because etcd's unit depends on a unit that has failed, such as the mount of a disk.",
    "`systemctl list-units --failed` shows the other unit: repair and start it, then start etcd",
)
NOTICE_IGNORED = FindingKind(
    "notice-ignored",
    Severity.ERROR,
    "systemd stops etcd after the start timeout. etcd has reported that it is ready, but systemd ignores this report, because "
    "the unit starts etcd through a shell or another program.",
    "set NotifyAccess=all in etcd's unit, run `sudo systemctl daemon-reload`, then start etcd",
)
UNIT_COMMAND_FAILED = FindingKind(
    "unit-command-failed",
    Severity.ERROR,
    "systemd does not start etcd, or stops it again, because another command of its unit fails (ExecStartPre=, ExecStartPost=).",
    "`systemctl status UNIT` shows the command and its message: remove the cause of its failure, or correct the unit and run "
    "`sudo systemctl daemon-reload`; then start etcd",
)
SOLVED = FindingKind(
    "last-failure-solved",
    Severity.NOTE,
    "etcd has exited because of a problem that no longer exists, and has not started since.",
    "start etcd; if it exits again, run `sudo backstay doctor` again",
)

FLAG_UNKNOWN = FindingKind(
    "flag-unknown",
    Severity.ERROR,
    "etcd exits at once, because it is started with a flag that this release does not have.",
    "in etcd's manifest or unit, delete the flag or use its new name; or start a release that has the flag",
)
FLAG_INVALID = FindingKind(
    "flag-invalid",
    Severity.ERROR,
    "etcd exits at once, because one of its settings has a wrong value or contradicts another setting.",
    "correct the value in the manifest, unit or settings file, then start etcd",
)
FLAG_SET_TWICE = FindingKind(
    "flag-set-twice",
    Severity.ERROR,
    "etcd exits at once, because a setting is given twice: as a flag and as an ETCD_ variable.",
    "delete either the flag or the variable, then start etcd",
)
SETTINGS_UNREADABLE = FindingKind(
    "settings-unreadable",
    Severity.ERROR,
    "etcd exits at once, because its settings file (--config-file) is not valid YAML.",
    "correct the error in the settings file, then start etcd",
)
OWN_NAME_MISSING = FindingKind(
    "own-name-missing",
    Severity.ERROR,
    "etcd has no data yet and cannot start, because --initial-cluster does not list this member with its name and "
    "peer address.",
    "add NAME=URL to --initial-cluster, with the values of --name and --initial-advertise-peer-urls; if etcd already has "
    "data in another directory, correct --data-dir instead",
)
DISCOVERY_FAILED = FindingKind(
    "discovery-failed",
    Severity.ERROR,
    "etcd has no data and cannot start, because it gets no list of members from the discovery service or from DNS.",
    "list the members in --initial-cluster instead; or create a new discovery token, because a token works for only one "
    "cluster; or correct the SRV records in DNS",
)
FORCE_NEW_CLUSTER = FindingKind(
    "force-new-cluster",
    Severity.WARNING,
    "etcd is started with --force-new-cluster: each start removes all other members from the cluster, and loses the "
    "writes that only those members have.",
    "delete --force-new-cluster from the manifest, unit or settings file before etcd starts again",
)

CERTIFICATE_EXPIRED = FindingKind(
    "certificate-expired",
    Severity.ERROR,
    "A certificate has expired, so TLS connections that use it fail.",
    "make sure that the clock of this host is right. Then renew the certificate, and restart etcd and the rest of the control "
    "plane. With kubeadm, `sudo kubeadm certs renew all` renews the certificates. With k3s and RKE2, a restart renews them. "
    "Neither method renews the certificate of a CA",
)
CERTIFICATE_NOT_YET_VALID = FindingKind(
    "certificate-not-yet-valid",
    Severity.ERROR,
    "TLS connections fail, because a certificate is not valid yet. Usually the clock of this host is behind.",
    "compare the output of `date -u` with another clock, and correct the clock of this host; only if the clock is right, "
    "create the certificate again",
)
CERTIFICATE_EXPIRES_NOW = FindingKind(
    "certificate-expires-now",
    Severity.ERROR,
    "A certificate expires within seven days. After that, TLS connections that use it fail.",
    "renew the certificate today, and restart etcd and the rest of the control plane. With kubeadm, `sudo kubeadm certs renew "
    "all` renews the certificates. With k3s and RKE2, a restart renews them. Neither method renews the certificate of a CA",
)
CERTIFICATE_EXPIRES_SOON = FindingKind(
    "certificate-expires-soon",
    Severity.WARNING,
    "A certificate expires within thirty days. After that, TLS connections that use it fail.",
    "renew the certificate in time, and restart etcd and the rest of the control plane. With kubeadm, `sudo kubeadm certs renew "
    "all` renews the certificates. With k3s and RKE2, a restart renews them. Neither method renews the certificate of a CA",
)
CERTIFICATE_NAMES = FindingKind(
    "certificate-names",
    Severity.ERROR,
    "A client or another member refuses a certificate, because the certificate does not contain the name or IP address of its "
    "host.",
    "create a new certificate that also contains the missing names and addresses",
)
CERTIFICATE_ISSUER = FindingKind(
    "certificate-issuer",
    Severity.ERROR,
    "TLS connections fail, because a certificate was not signed by the CA that the other side trusts.",
    "sign a new certificate with the CA that the other side trusts, or make the other side trust the CA that signed this "
    "certificate. A common cause is a mix of files from before and after a reinstallation",
)
CERTIFICATE_KEY = FindingKind(
    "certificate-key",
    Severity.ERROR,
    "A private key does not belong to its certificate, so etcd or the API server cannot use the two files.",
    "put back the private key that was created with this certificate, or create both files again. A common cause is a mix of "
    "files from before and after a reinstallation",
)
CERTIFICATE_UNREADABLE = FindingKind(
    "certificate-unreadable",
    Severity.ERROR,
    "etcd or the API server cannot start, because a certificate or a private key in its settings is missing or not valid.",
    "put the file back. If it is lost, kubeadm can create it again: move the certificate and its key away, then run `sudo "
    "kubeadm init phase certs all --config FILE`, where FILE is the cluster's kubeadm configuration. This needs the CA's "
    "private key. Never move the files of a CA away",
)
CERTIFICATE_USAGE = FindingKind(
    "certificate-usage",
    Severity.ERROR,
    "The members of etcd refuse each other (`certificate specifies an incompatible key usage`). Each member is both a server and "
    "a client of the others, but this peer certificate is valid only for a server.",
    "create the peer certificate again, with both extended key usages: serverAuth and clientAuth",
)
CERTIFICATE_REFUSED = FindingKind(
    "certificate-refused",
    Severity.ERROR,
    "Another member refuses the peer certificate of this member (`remote error: tls: bad certificate`). Only the log of the "
    "other member has the reason.",
    "run `sudo backstay doctor` on the host of the other member, or read the log of its etcd",
)
PEER_CERTIFICATE_WRONG = FindingKind(
    "peer-certificate-wrong",
    Severity.ERROR,
    "This host cannot connect to another member, because of a certificate on that member's host. The certificates on this host "
    "are valid.",
    "run `sudo backstay doctor` on the host of the other member",
)
CERTIFICATE_NOT_LOADED = FindingKind(
    "certificate-not-loaded",
    Severity.WARNING,
    "The certificates were renewed, but pods of the control plane still run with the old ones. These pods can fail when the old "
    "certificates expire.",
    "restart the static pods, as `sudo backstay doctor --fix` does; a restart of the kubelet does not restart them",
)
AUTHORITY_NOT_LOADED = FindingKind(
    "authority-not-loaded",
    Severity.ERROR,
    "etcd refuses certificates of its new CA, because it reads the CA only when it starts.",
    "restart etcd on each host, and then its clients, such as the API server",
)
CLOCK_UNSYNCHRONIZED = FindingKind(
    "clock-unsynchronized",
    Severity.WARNING,
    "No program synchronizes the clock of this host. If the clock is wrong, valid certificates can be refused as expired or "
    "not yet valid.",
    "install and start chrony or systemd-timesyncd; if `date -u` shows the right time, this can wait until after a recovery",
)

INSTALLATION_UNREADABLE = FindingKind(
    "installation-unreadable",
    Severity.WARNING,
    "A configuration file of an etcd on this host cannot be read, or has a mistake.",
    "correct the file; if only root may read it, run the command with sudo. To connect without this file, specify etcd's "
    "address and the certificates with --endpoints, --cacert, --cert and --key",
)
