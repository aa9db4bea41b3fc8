"""Findings that `doctor` reports about etcd's installation, process, configuration and certificates."""

from backstay.errors.findings import FindingKind, Severity

SERVER_REFUSES = FindingKind(
    "server-refuses",
    Severity.ERROR,
    "k3s or RKE2 exits on every start. Its log reports a problem with a setting, the token, a file or the cluster membership.",
    "fix the problem reported in the log, then start the server",
)

CHECK_NOT_RUN = FindingKind(
    "check-not-run",
    Severity.NOTE,
    "doctor skipped a check because it could not read a required file or reach a required server.",
    "run `sudo backstay doctor` on the etcd host; if the etcd data is in a non-standard directory, add --data-dir DIR",
)
NO_INSTALLATION = FindingKind(
    "no-installation",
    Severity.ERROR,
    "etcd was not found in any of the standard locations on this host. It may be running on another host, or its "
    "manifest may have been moved.",
    "run doctor on the etcd host, or specify a running etcd with --endpoints URL, a data directory with --data-dir "
    "DIR, or a backup with --snapshot FILE",
)
MANAGER_WAITS = FindingKind(
    "manager-waits",
    Severity.ERROR,
    "The kops etcd-manager has not started etcd yet.",
    "check the end of /var/log/etcd.log: etcd-manager may be waiting for its volume, for the other hosts or for a "
    "restore command",
)
NOTHING_STARTS_ETCD = FindingKind(
    "nothing-starts-etcd",
    Severity.ERROR,
    "This host no longer has a container, systemd unit or manifest to start etcd. The etcd data still exists.",
    "copy the data directory first, because an installer may delete it. Then reinstall etcd with the cluster's "
    "original installer and the same data directory",
)
UNIT_UNREADABLE = FindingKind(
    "unit-unreadable",
    Severity.ERROR,
    "systemd cannot start etcd because the unit file is invalid or refers to a file that does not exist.",
    "create the missing file or fix the unit, then run `sudo systemctl daemon-reload` and start etcd",
)
SEVERAL_INSTALLATIONS = FindingKind(
    "several-installations",
    Severity.WARNING,
    "This host has more than one etcd instance or data directory. Repairing the wrong one can cause data loss.",
    "run doctor with --data-dir DIR, where DIR is the data directory of the etcd instance to check; --etcd-servers "
    "in the API server manifest shows which instance Kubernetes uses",
)
NO_ETCD_HERE = FindingKind(
    "no-etcd-here",
    Severity.NOTE,
    "This k3s or RKE2 server stores its Kubernetes objects in a different database or on other hosts, so there is no "
    "local etcd to check.",
    "back up that database instead; for SQLite, stop the server and copy `server/db` and `server/token` from its "
    "data directory",
)
SERVER_NOT_RUNNING = FindingKind(
    "server-not-running",
    Severity.ERROR,
    "The k3s or RKE2 server on this host is not running.",
    "start the server with `sudo systemctl start UNIT`, where UNIT is the name of the systemd unit; if the server "
    "exits again, check `sudo journalctl -u UNIT` for the reason",
)
PERMISSION_MISSING = FindingKind(
    "permission-missing",
    Severity.WARNING,
    "The current user does not have permission to read the etcd configuration or data, so doctor cannot check them.",
    "run `sudo backstay doctor`",
)
UNIT_MASKED = FindingKind(
    "unit-masked",
    Severity.ERROR,
    "systemd cannot start etcd because the unit is masked. The etcd data still exists.",
    "if this unit is supposed to run etcd, unmask it with `sudo backstay doctor --fix`",
)
RECOVERY_OPEN = FindingKind(
    "recovery-open",
    Severity.ERROR,
    "A recovery was started on this host with `backstay recover` but has not finished. It may have moved manifests or data.",
    "to finish an interrupted recovery, run `sudo backstay recover --resume`. To undo it, or to finish an "
    "interrupted rollback, run `sudo backstay recover --rollback`. If this host is only waiting after --stand-by, "
    "continue the recovery on the other hosts",
)
PKI_NOT_RESTORED = FindingKind(
    "pki-not-restored",
    Severity.WARNING,
    "Nodes and users are locked out because the recovered cluster is not using its original PKI keys. A new "
    "installation generated different keys, and the recovery left them in place.",
    "run `sudo backstay recover --pki restore` to restore the keys from the backup. If all nodes and users have "
    "already switched to the new keys, suppress this warning instead by adding its code to `accept_warnings`",
)
REPAIR_OPEN = FindingKind(
    "repair-open",
    Severity.ERROR,
    "A repair was started on this host with `backstay doctor --fix` but has not finished.",
    "run `sudo backstay doctor --fix` to finish the repair, or `sudo backstay doctor --undo` to undo it",
)

LAST_ERROR = FindingKind(
    "etcd-last-error",
    Severity.NOTE,
    "The etcd log ends with an error that doctor does not recognise.",
    "check the lines before the error in the etcd log, or try `backstay explain MESSAGE`",
)
SERVER_FAILED = FindingKind(
    "server-failed",
    Severity.ERROR,
    "k3s or RKE2 exits shortly after starting, and doctor could not determine why.",
    "check the lines before the last error in the server's journal",
)

ETCD_NOT_RUNNING = FindingKind(
    "etcd-not-running",
    Severity.ERROR,
    "etcd is installed on this host but is not running.",
    "fix any other errors that doctor reports, then start etcd (static pod: `sudo systemctl restart kubelet`; "
    "systemd: `sudo systemctl start etcd`)",
)
ETCD_NOT_LISTENING = FindingKind(
    "etcd-not-listening",
    Severity.ERROR,
    "etcd is running but not yet responding to clients: it is still starting or is waiting for the other members.",
    "wait a minute; if etcd is still not responding, check the end of its log",
)
PROCESS_STOPPED = FindingKind(
    "process-stopped",
    Severity.ERROR,
    "The etcd process has been suspended by a signal and will not run until it is resumed.",
    "resume the process by sending it SIGCONT or running `sudo backstay doctor --fix`",
)
CREDENTIALS_REFUSED = FindingKind(
    "credentials-refused",
    Severity.ERROR,
    "The etcd port is open, but doctor could not authenticate to etcd.",
    "run `sudo backstay doctor` so that it can read the etcd TLS keys, or specify other credentials with --cacert, "
    "--cert and --key, or with --user",
)
PROCESSOR_UNSUPPORTED = FindingKind(
    "processor-unsupported",
    Severity.ERROR,
    "etcd does not start on this CPU architecture unless the ETCD_UNSUPPORTED_ARCH environment variable is set.",
    "in the etcd manifest or unit, set ETCD_UNSUPPORTED_ARCH to the architecture shown in the etcd log, such as `arm`",
)
FEW_FILES = FindingKind(
    "few-files",
    Severity.ERROR,
    "etcd cannot start because its open file limit is too low.",
    "set LimitNOFILE=65536 in the etcd unit, run `sudo systemctl daemon-reload`, then start etcd",
)
DATABASE_LOCKED = FindingKind(
    "database-locked",
    Severity.ERROR,
    "Another process holds a lock on the etcd database or WAL. etcd cannot start until that process releases the lock.",
    "stop the process that holds the lock, which is often a second etcd instance or a tool that reads the database",
)
PROGRAM_UNUSABLE = FindingKind(
    "program-unusable",
    Severity.ERROR,
    "systemd cannot run the command in the etcd unit: for example, the binary is not executable, or the unit refers "
    "to a file, directory or user that does not exist.",
    "create the missing file, directory or user, or fix the etcd unit and run `sudo systemctl daemon-reload`; then start etcd",
)
CONTAINER_UNUSABLE = FindingKind(
    "container-unusable",
    Severity.ERROR,
    "Docker created the etcd container but cannot start it. A common cause is that `etcd` is missing before the "
    "flags in the container command, so Docker tries to execute the first flag.",
    "fix the problem reported in Docker's error message. If Docker is trying to execute a flag, add `etcd` between "
    "the image name and the flags",
)
OUT_OF_MEMORY = FindingKind(
    "out-of-memory",
    Severity.ERROR,
    "etcd crashes because it needs more memory than its host, systemd unit or container provides.",
    "give etcd more memory: increase MemoryMax= in its systemd unit or its container memory limit, or stop other "
    "processes on this host",
)
SERVICE_TYPE_WRONG = FindingKind(
    "service-type-wrong",
    Severity.ERROR,
    "systemd stops etcd after the start timeout because the unit has the wrong Type= setting. systemd waits for the "
    "process to fork or exit, but etcd keeps running in the foreground.",
    "set Type=notify in the etcd unit, run `sudo systemctl daemon-reload`, then start etcd",
)
MEMORY_REFUSED = FindingKind(
    "memory-refused",
    Severity.ERROR,
    "The kernel refused to memory-map the etcd database. By default, etcd reserves 10 GiB of virtual memory for the "
    "database, although it usually uses far less.",
    "remove `ulimit -v` from the etcd start script, or remove LimitAS= from the etcd unit and run `sudo systemctl "
    "daemon-reload`. Then start etcd",
)
THREADS_REFUSED = FindingKind(
    "threads-refused",
    Severity.ERROR,
    "etcd cannot create threads. Either the process limit for its unit, user or container is too low, or an old "
    "container runtime is blocking the required system call.",
    "set TasksMax=infinity and LimitNPROC=infinity in the etcd unit and run `sudo systemctl daemon-reload`; for a "
    "container, increase its PID limit or update Docker and libseccomp",
)
PROGRAM_INCOMPATIBLE = FindingKind(
    "program-incompatible",
    Severity.ERROR,
    "The etcd binary cannot run on this host: it was built for a different CPU or requires a different C library.",
    "install the official etcd release for this host's architecture, which does not depend on a C library. If this "
    "host is a virtual machine, also try setting the CPU type to `host` in the hypervisor",
)
DEPENDENCY_FAILED = FindingKind(
    "dependency-failed",
    Severity.ERROR,
    "systemd has not started etcd because one of its dependencies, such as a disk mount, has failed.",
    "find the failed unit with `systemctl list-units --failed`, fix and start it, then start etcd",
)
NOTICE_IGNORED = FindingKind(
    "notice-ignored",
    Severity.ERROR,
    "systemd stops etcd after the start timeout. Because the unit starts etcd through a shell or another wrapper, "
    "systemd ignores the readiness notification from etcd.",
    "set NotifyAccess=all in the etcd unit, run `sudo systemctl daemon-reload`, then start etcd",
)
UNIT_COMMAND_FAILED = FindingKind(
    "unit-command-failed",
    Severity.ERROR,
    "The etcd service fails because an ExecStartPre= or ExecStartPost= command in its systemd unit is failing.",
    "run `systemctl status UNIT` to see the failing command and its output. Fix the problem, run `sudo systemctl "
    "daemon-reload` if you edited the unit, then start etcd",
)
SOLVED = FindingKind(
    "last-failure-solved",
    Severity.NOTE,
    "etcd has not been restarted, although the problem that caused it to exit has been resolved.",
    "start etcd; if it exits again, rerun `sudo backstay doctor`",
)

FLAG_UNKNOWN = FindingKind(
    "flag-unknown",
    Severity.ERROR,
    "etcd exits immediately because it is started with a flag that this version does not support.",
    "remove the flag from the etcd manifest or unit, or use its new name; alternatively, run a version that supports the flag",
)
FLAG_INVALID = FindingKind(
    "flag-invalid",
    Severity.ERROR,
    "etcd exits immediately because a setting has an invalid value or conflicts with another setting.",
    "fix the value in the manifest, unit or configuration file, then start etcd",
)
FLAG_SET_TWICE = FindingKind(
    "flag-set-twice",
    Severity.ERROR,
    "etcd exits immediately because a setting is specified both as a flag and as an ETCD_ environment variable.",
    "remove either the flag or the environment variable, then start etcd",
)
SETTINGS_UNREADABLE = FindingKind(
    "settings-unreadable",
    Severity.ERROR,
    "etcd exits immediately because its configuration file (--config-file) is not valid YAML.",
    "fix the error in the configuration file, then start etcd",
)
OWN_NAME_MISSING = FindingKind(
    "own-name-missing",
    Severity.ERROR,
    "etcd cannot bootstrap this member because --initial-cluster does not include the member's name and peer URL.",
    "add NAME=URL to --initial-cluster, using the values of --name and --initial-advertise-peer-urls; if etcd "
    "already has data in another directory, fix --data-dir instead",
)
DISCOVERY_FAILED = FindingKind(
    "discovery-failed",
    Severity.ERROR,
    "etcd cannot bootstrap because it cannot get a member list from the discovery service or DNS.",
    "list the members in --initial-cluster instead, create a new discovery token (each token works for only one "
    "cluster), or fix the DNS SRV records",
)
FORCE_NEW_CLUSTER = FindingKind(
    "force-new-cluster",
    Severity.WARNING,
    "etcd is configured with --force-new-cluster, so every start removes all other members from the cluster and "
    "discards any writes that exist only on those members.",
    "remove --force-new-cluster from the manifest, unit or configuration file before etcd next starts",
)

CERTIFICATE_EXPIRED = FindingKind(
    "certificate-expired",
    Severity.ERROR,
    "A certificate has expired, so TLS connections that use it are failing.",
    "check that this host's clock is correct, then renew the certificate and restart etcd and the rest of the "
    "control plane. With kubeadm, run `sudo kubeadm certs renew all`; k3s and RKE2 renew certificates when they "
    "restart. Neither method renews CA certificates",
)
CERTIFICATE_NOT_YET_VALID = FindingKind(
    "certificate-not-yet-valid",
    Severity.ERROR,
    "TLS connections are failing because a certificate is not yet valid. This usually means that this host's clock is behind.",
    "compare the output of `date -u` with a reliable clock and correct this host's time; reissue the certificate "
    "only if the time is already correct",
)
CERTIFICATE_EXPIRES_NOW = FindingKind(
    "certificate-expires-now",
    Severity.ERROR,
    "A certificate expires within 7 days. Once it expires, TLS connections that use it will fail.",
    "renew the certificate today, then restart etcd and the rest of the control plane. With kubeadm, run `sudo "
    "kubeadm certs renew all`; k3s and RKE2 renew certificates when they restart. Neither method renews CA "
    "certificates",
)
CERTIFICATE_EXPIRES_SOON = FindingKind(
    "certificate-expires-soon",
    Severity.WARNING,
    "A certificate expires within 30 days. Once it expires, TLS connections that use it will fail.",
    "renew the certificate before it expires, then restart etcd and the rest of the control plane. With kubeadm, run "
    "`sudo kubeadm certs renew all`; k3s and RKE2 renew certificates when they restart. Neither method renews CA "
    "certificates",
)
CERTIFICATE_NAMES = FindingKind(
    "certificate-names",
    Severity.ERROR,
    "A client or another member is rejecting a certificate that does not include the host's name or IP address.",
    "issue a new certificate that includes the missing hostnames and IP addresses",
)
CERTIFICATE_ISSUER = FindingKind(
    "certificate-issuer",
    Severity.ERROR,
    "TLS connections are failing because a certificate was not signed by a CA that the other side trusts.",
    "issue a new certificate from the CA that the other side trusts, or configure the other side to trust the CA "
    "that signed this certificate. A common cause is mixing files from before and after a reinstallation",
)
CERTIFICATE_KEY = FindingKind(
    "certificate-key",
    Severity.ERROR,
    "A private key does not match its certificate, so etcd or the API server cannot use the key pair.",
    "restore the private key that belongs to this certificate, or regenerate both files. A common cause is mixing "
    "files from before and after a reinstallation",
)
CERTIFICATE_UNREADABLE = FindingKind(
    "certificate-unreadable",
    Severity.ERROR,
    "etcd or the API server cannot start because a configured certificate or private key is missing or invalid.",
    "restore the missing or invalid file. If you do not have a copy, regenerate it with kubeadm: move the "
    "certificate and its key aside, then run `sudo kubeadm init phase certs all --config FILE`, where FILE is the "
    "cluster's kubeadm configuration. This command requires the CA private key, so never move the CA files aside",
)
CERTIFICATE_USAGE = FindingKind(
    "certificate-usage",
    Severity.ERROR,
    "The etcd members are rejecting each other's connections (`certificate specifies an incompatible key usage`). "
    "Each member acts as both a server and a client to its peers, but this peer certificate is valid only for server "
    "authentication.",
    "reissue the peer certificate with both the serverAuth and clientAuth extended key usages",
)
CERTIFICATE_REFUSED = FindingKind(
    "certificate-refused",
    Severity.ERROR,
    "Another member is rejecting this member's peer certificate (`remote error: tls: bad certificate`). The reason "
    "is logged only on the other member.",
    "run `sudo backstay doctor` on the other member's host, or check the etcd log there",
)
PEER_CERTIFICATE_WRONG = FindingKind(
    "peer-certificate-wrong",
    Severity.ERROR,
    "This host cannot connect to another member because of a certificate problem on that member's host. The "
    "certificates on this host are valid.",
    "run `sudo backstay doctor` on the other member's host",
)
CERTIFICATE_NOT_LOADED = FindingKind(
    "certificate-not-loaded",
    Severity.WARNING,
    "The certificates were renewed, but control-plane pods are still using the old ones. These pods may fail when "
    "the old certificates expire.",
    "restart the static pods with `sudo backstay doctor --fix`; restarting the kubelet does not restart them",
)
AUTHORITY_NOT_LOADED = FindingKind(
    "authority-not-loaded",
    Severity.ERROR,
    "etcd is rejecting certificates signed by the new CA because it loads the CA certificate only at startup.",
    "restart etcd on each host, then restart its clients, such as the API server",
)
CLOCK_UNSYNCHRONIZED = FindingKind(
    "clock-unsynchronized",
    Severity.WARNING,
    "The clock on this host is not synchronised. If the time is wrong, valid certificates may be rejected as expired "
    "or not yet valid.",
    "install and start chrony or systemd-timesyncd; if `date -u` shows the correct time, you can postpone this until "
    "after the recovery",
)

INSTALLATION_UNREADABLE = FindingKind(
    "installation-unreadable",
    Severity.WARNING,
    "An etcd configuration file on this host is unreadable or invalid.",
    "fix the file, or run the command with sudo if only root can read it. To connect without this file, specify the "
    "etcd endpoint and certificates with --endpoints, --cacert, --cert and --key",
)
