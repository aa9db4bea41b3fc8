"""Log messages from etcd 3.4 to 3.7, systemd, the kubelet, k3s and RKE2 that confirm a finding, and pure functions to
match them.

`doctor` searches logs for these signatures, and `backstay explain` searches pasted text. Matching ignores case, quotes
and log levels (etcd logs some causes as warnings), and ` ... ` matches any text. In `doctor`, the first match wins.
Host problems are therefore listed first, because etcd reports them with generic messages such as
`failed to open database`.
"""

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from backstay.doctor.facts import Facts, StoredFacts
from backstay.doctor.subjects import disk, network, tls
from backstay.errors.findings import Finding, FindingKind
from backstay.errors.suggest import advice
from backstay.findings.doctor_cluster import (
    ADDRESS_NOT_HERE,
    ALREADY_MEMBER,
    CLUSTER_MISMATCH,
    DATA_NEWER,
    LEARNERS_KEPT,
    LOG_TOO_OLD,
    MEMBER_DIFFERS,
    MEMBER_LIST_DAMAGED,
    MEMBER_REMOVED,
    MEMBER_WENT_BACK,
    NAME_UNRESOLVED,
    NOBODY_TO_JOIN,
    PEER_SCHEME,
    PORT_TAKEN,
    PROXY_BETWEEN_MEMBERS,
    RELEASE_APART,
    V2_CONTENT,
    V2_REQUESTS,
)
from backstay.findings.doctor_control_plane import CGROUPS_UNSUITABLE, IMAGE_MISSING, KUBELET_FAILS
from backstay.findings.doctor_host import (
    CERTIFICATE_EXPIRED,
    CERTIFICATE_ISSUER,
    CERTIFICATE_KEY,
    CERTIFICATE_NAMES,
    CERTIFICATE_NOT_YET_VALID,
    CERTIFICATE_REFUSED,
    CERTIFICATE_UNREADABLE,
    CERTIFICATE_USAGE,
    CONTAINER_UNUSABLE,
    DATABASE_LOCKED,
    DEPENDENCY_FAILED,
    DISCOVERY_FAILED,
    FEW_FILES,
    FLAG_INVALID,
    FLAG_SET_TWICE,
    FLAG_UNKNOWN,
    MEMORY_REFUSED,
    NOTICE_IGNORED,
    OUT_OF_MEMORY,
    OWN_NAME_MISSING,
    PROCESSOR_UNSUPPORTED,
    PROGRAM_INCOMPATIBLE,
    PROGRAM_UNUSABLE,
    SERVER_REFUSES,
    SETTINGS_UNREADABLE,
    THREADS_REFUSED,
    UNIT_COMMAND_FAILED,
)
from backstay.findings.doctor_storage import (
    CLOSED_TO_ETCD,
    DATABASE_DAMAGED,
    DISK_FAILING,
    DISK_FULL,
    DISK_READ_ONLY,
    FILE_SYSTEM_UNSUITABLE,
    LOG_DIRECTORY_MOUNTED,
    MODE_REFUSED,
    SPACE_REFUSED,
    WRITE_FORBIDDEN,
)
from backstay.findings.etcd_files import DATABASE_BEHIND_SNAPSHOT, DIRECTORY_PROXY, LOG_DAMAGED
from backstay.host.logs import BEGINS, Log, message_of
from backstay.host.silent_mounts import WITH_SERVER
from backstay.recover.host import intact_data
from backstay.text.phrases import contains_phrase, normalized

_OF_PEERS = ("rafthttp", "peer", "cluster response")
_HARMLESS = ("failed to lock file ... file already locked",)
"""Warnings that a healthy etcd logs when it tries to purge a WAL file that is still in use."""
_STEP = re.compile(
    "^Starting |^Started |^Stopping |Main process exited|Control process exited|start operation timed out"
)
"""Matches systemd's messages about the lifecycle of a unit."""


def _always(facts: Facts) -> bool:
    return True


@dataclass(frozen=True, slots=True)
class Signature:
    """A log message that indicates a known problem. A log line matches if it contains one of `phrases`.

    * `proves`: the finding that a matching line confirms
    * `remedy`: if set, the advice to show instead of the finding's own remedy
    * `beside`: additional words, one of which must also appear in the line
    * `applies`: whether the message has this meaning on this host; if not, later signatures can match
    * `holds`: whether the problem still exists
    * `ended_by`: phrases that show that the problem has been resolved if they appear in a later line
    """

    proves: FindingKind
    phrases: tuple[str, ...]
    remedy: str = ""
    beside: tuple[str, ...] = ()
    applies: Callable[[Facts], object] = _always
    holds: Callable[[Facts], object] = _always
    ended_by: tuple[str, ...] = ()
    is_about_runtime: bool = False

    @property
    def is_general(self) -> bool:
        """Whether the signature applies on every host."""
        return self.applies is _always

    @property
    def is_about_network(self) -> bool:
        """Whether this log message may explain why members cannot connect to each other."""
        return self.beside == _OF_PEERS or self.proves in (NAME_UNRESOLVED, PROXY_BETWEEN_MEMBERS, CERTIFICATE_NAMES)

    def is_ended_by(self, later_lines: Iterable[str]) -> bool:
        """Check whether any of the `later_lines` shows that the problem has been resolved."""
        return bool(self.ended_by) and any(contains_phrase(self.ended_by, normalized(line)) for line in later_lines)

    def finding(self, place: str, line: str) -> Finding:
        """Create the finding that `line` confirms."""
        return self.proves.at(place, message_of(line), remedy=advice(self.remedy))


def match(table: Iterable[Signature], line: str, facts: Facts) -> Signature | None:
    """Return the first signature in `table` that matches `line` and applies to this host, or None. Known harmless
    warnings never match.
    """
    text = normalized(line)
    if is_harmless(text):
        return None
    found = (
        row
        for row in table
        if contains_phrase(row.phrases, text) and (not row.beside or contains_phrase(row.beside, text))
    )
    return next((row for row in found if row.applies(facts)), None)


def is_harmless(text: str) -> bool:
    """Check whether the normalised log message `text` is a harmless etcd warning that resembles one of the known
    failure messages.
    """
    return contains_phrase(_HARMLESS, text)


def _is_shared(facts: Facts) -> bool:
    return any(WITH_SERVER.match(found.file_system) for found in facts.disks)


def _is_btrfs_with_space(facts: Facts) -> bool:
    return any(found.file_system == "btrfs" for found in facts.disks) and not disk.is_full(facts)


def _is_read_only(facts: Facts) -> bool:
    return not facts.disks or any(found.is_read_only for found in facts.disks)


def _is_data_open(facts: Facts) -> bool:
    return all(private.mode & 0o077 for private in facts.private_paths if private.path == facts.data_dir)


def _is_early(facts: Facts) -> bool:
    return any(found.not_before is not None and facts.now < found.not_before for found in facts.certificates)


def _has_proxy(facts: Facts) -> bool:
    found = facts.stored.log_findings if isinstance(facts.stored, StoredFacts) else ()
    return any(finding.code == DIRECTORY_PROXY.code for finding in found)


def _steps(facts: Facts) -> list[str]:
    return [found[0] for line in facts.lines if (found := _STEP.search(line) or BEGINS.search(line))]


def _has_served(facts: Facts) -> bool:
    return isinstance(facts.log, Log) and facts.log.has_served


def _has_failed_at_start(facts: Facts) -> bool:
    """Check whether one of the systemd unit's commands failed during startup.

    The command must have failed either before etcd's latest start, or after etcd was ready but before systemd marked
    the unit as started. This excludes a failed `ExecStop=`, which systemd reports with the same message. It also
    excludes a command that failed while waiting for an etcd without a leader.
    """
    steps = _steps(facts)
    while steps[-1:] == ["Starting "]:  # Ignore systemd's retry attempts.
        steps.pop()
    is_unstarted = _has_served(facts) and any(line.startswith("Failed to start") for line in facts.lines)
    return steps[-2:] == ["Starting ", "Control process exited"] or (
        steps[:1] == ["Control process exited"] and is_unstarted
    )


def _was_ready_in_vain(facts: Facts) -> bool:
    is_notify = facts.installation is not None and facts.installation.service_type == "notify"
    return is_notify and _has_served(facts) and _steps(facts)[:1] == ["start operation timed out"]


_RESOLVED = ("resolved URL Host", "netutil: resolving ...  to ")
_CGROUPS = ("find memory cgroup", "host using cgroup v1")

OF_ETCD = (
    # Host problems
    Signature(FILE_SYSTEM_UNSUITABLE, intact_data.LOCKED, applies=_is_shared),
    Signature(FILE_SYSTEM_UNSUITABLE, intact_data.UNSUPPORTED),
    Signature(FILE_SYSTEM_UNSUITABLE, intact_data.FAILED, beside=intact_data.OWN_FILES),
    Signature(LOG_DIRECTORY_MOUNTED, ("unlinkat ... : device or resource busy", "rename ... : device or resource busy")),
    Signature(LOG_DIRECTORY_MOUNTED, ("mkdir ... .tmp: permission denied", "mkdir ... .tmp: read-only"),
        applies=lambda facts: "wal-dir" in facts.flags),
    Signature(SPACE_REFUSED, ("disk quota exceeded",), applies=lambda facts: not disk.is_full(facts)),
    Signature(SPACE_REFUSED, ("no space left on device",), applies=_is_btrfs_with_space),
    Signature(DISK_FULL, ("no space left on device", "disk quota exceeded"), holds=disk.is_full),
    Signature(WRITE_FORBIDDEN, ("read-only file system",),
        applies=lambda facts: facts.forbids_writing and not _is_read_only(facts)),
    Signature(DISK_READ_ONLY, ("read-only file system",), holds=_is_read_only),
    Signature(DISK_FAILING, ("structure needs cleaning", ": bad message", "input/output error", "stale ... file handle"),
        holds=lambda facts: facts.disk_error),
    Signature(MODE_REFUSED, ("exist without desired file permission",), holds=_is_data_open),
    Signature(DATABASE_LOCKED, ("flocked by another process",), holds=lambda facts: facts.lock),
    Signature(DATABASE_LOCKED, ("file already locked",)),
    Signature(MEMORY_REFUSED, ("cannot allocate memory",)),
    Signature(OUT_OF_MEMORY, ("killed by the OOM killer", "result oom-kill", "fatal error: ... out of memory")),
    Signature(THREADS_REFUSED, ("failed to create new OS thread", "pthread_create failed", "fatal error: newosproc")),
    Signature(FEW_FILES, ("file descriptor limit", ": too many open files")),
    Signature(PROCESSOR_UNSUPPORTED, ("on unsupported platform", "on unsupported architecture")),
    Signature(PROGRAM_INCOMPATIBLE, ("GLIBC_ ... not found", "Fatal glibc error", "while loading shared libraries",
        "exec format error", "cannot execute binary")),
    Signature(CGROUPS_UNSUITABLE, _CGROUPS),
    # systemd unit and container problems
    Signature(PROGRAM_UNUSABLE, ("Failed at step ... spawning", "Failed to load environment files",
        "Failed to set up mount namespacing", "exec / ... : permission denied")),
    Signature(CONTAINER_UNUSABLE, ("exec: ... : executable file not found", "exec: ... : stat ")),
    Signature(NOTICE_IGNORED, ("reception only permitted for main PID",)),
    Signature(NOTICE_IGNORED, ("start operation timed out",), applies=_was_ready_in_vain),
    Signature(UNIT_COMMAND_FAILED, ("Control process exited",), applies=_has_failed_at_start),
    Signature(DEPENDENCY_FAILED, ("Dependency failed for", "failed with result dependency"),
        ended_by=("starting an etcd server", "etcd Version:")),
    Signature(FLAG_INVALID, ("bind: permission denied",),
        "choose a port above 1023, or allow the etcd user to bind to privileged ports"),
    Signature(CLOSED_TO_ETCD, ("/ ... : permission denied", ": operation not permitted"),
        holds=lambda facts: facts.installation is None or "data-dir" not in facts.installation.unmounted),
    # Configuration and network problems
    Signature(FLAG_UNKNOWN, ("flag provided but not defined", "is not a valid flag")),
    Signature(FLAG_SET_TWICE, ("conflicting environment variable",)),
    Signature(SETTINGS_UNREADABLE, ("error converting YAML", "error unmarshaling JSON", "yaml: line",
        "yaml: unmarshal")),
    Signature(DISCOVERY_FAILED, ("discovery token was already used", "in SRV records", "error querying DNS SRV",
        "discovery: ", "discovery service", "discovery cluster")),
    Signature(CERTIFICATE_NAMES, ("does not match any of DNSNames",)),
    Signature(CERTIFICATE_NAMES, ("x509: cannot validate certificate", "certificate relies on legacy",
        "x509: certificate is ... valid for"), beside=_OF_PEERS),
    Signature(CERTIFICATE_ISSUER, ("certificate signed by unknown authority",), beside=_OF_PEERS),
    Signature(CERTIFICATE_USAGE, ("incompatible key usage",), beside=_OF_PEERS),
    Signature(CERTIFICATE_REFUSED, ("remote error: tls:",), beside=_OF_PEERS),
    Signature(PROXY_BETWEEN_MEMBERS, ("proxyconnect tcp", "failed to do connect handshake, response")),
    Signature(PROXY_BETWEEN_MEMBERS, ("invalid character <",), beside=_OF_PEERS),
    Signature(NAME_UNRESOLVED, ("failed to resolve ... to match --initial-cluster", "failed to resolve URL",
        "could not resolve host", "failed resolving host", "resolved urls: ... //127.0.1.1:", "listen tcp ... : lookup "),
        ended_by=_RESOLVED),
    Signature(NAME_UNRESOLVED, ("lookup ... : no such host", "lookup ... : server misbehaving",
        "lookup ... : Temporary failure"), beside=_OF_PEERS, ended_by=_RESOLVED),
    Signature(PEER_SCHEME, ("peer endpoint ... first record does not look like a TLS handshake",)),
    Signature(PEER_SCHEME, ("server gave HTTP response to HTTPS client", "malformed HTTP response"), beside=_OF_PEERS),
    Signature(PORT_TAKEN, ("address already in use", "port is already allocated"), holds=network.is_port_taken),
    Signature(ADDRESS_NOT_HERE, ("cannot assign requested address",), holds=network.is_address_absent),
    Signature(OWN_NAME_MISSING, ("couldnt find local name", "but missing from"),
        holds=lambda facts: facts.has_no_data),
    Signature(FLAG_INVALID, ("invalid value", "failed to verify flags", "expected IP in URL", "must be provided",
        "unexpected TLS cipher suite", "invalid auth options", "is required when", "URL address must", "URL scheme must",
        "must be in the format", "mutually exclusive", "should be at least as", "unexpected clusterState",
        "multiple discovery or bootstrap flags", "is greater than max", "unknown auto-compaction-mode", "unsupported log level",
        "unrecognized log level", "error setting up initial cluster", "--initial-cluster must include")),
    Signature(CERTIFICATE_KEY, ("private key does not match",)),
    Signature(CERTIFICATE_UNREADABLE, ("failed to find any PEM data", "failed to parse any PEM",
        "failed to parse private key")),
    Signature(CERTIFICATE_UNREADABLE, (".crt: no such file", ".key: no such file", ".pem: no such file",
        ".cert: no such file")),
    Signature(CERTIFICATE_NOT_YET_VALID, ("not yet valid: current time ... is before",), holds=_is_early),
    Signature(CERTIFICATE_EXPIRED, ("x509: ... expired",), holds=lambda facts: not tls.are_valid(facts)),
    # Version, membership and data problems
    Signature(V2_CONTENT, ("disallowed custom content in v2store", "illegal v2store content")),
    Signature(V2_REQUESTS, ("disallowed v2 WAL",)),
    Signature(LOG_TOO_OLD, ("unmarshal should never fail",)),
    Signature(DATA_NEWER, ("version 3. ... is not supported", "invalid downgrade", "cannot downgrade storage",
        "cluster cannot be downgraded", "panic: not implemented")),
    Signature(LEARNERS_KEPT, ("too many learner members",)),
    Signature(RELEASE_APART, ("incompatible with current running cluster", "version is too low")),
    Signature(DATABASE_BEHIND_SNAPSHOT, ("failed to recover v3 backend", "failed to find database snapshot file",
        "database snapshot file path error", "does not match with snapshot", "snapshot file doesnt exist")),
    Signature(MEMBER_LIST_DAMAGED, ("member unknown", "attributes of unknown member", "nodeToMember",
        "removed all voters", "unexpected removal of unknown", "find local ID in cluster members")),
    Signature(MEMBER_WENT_BACK, ("tocommit ... is out of range",)),
    Signature(MEMBER_WENT_BACK, ("state.commit ... is out of range",), applies=lambda facts: facts.peers),
    Signature(ALREADY_MEMBER, ("has already been bootstrapped", "error validating peerURLs")),
    Signature(NOBODY_TO_JOIN, ("cannot fetch cluster info", "could not retrieve cluster information"),
        holds=lambda facts: facts.has_no_data),
    Signature(MEMBER_REMOVED, ("data-dir used by this member must be removed", "permanently removed from")),
    Signature(CLUSTER_MISMATCH, ("cluster ID mismatch", "cluster-id-mismatch")),
    Signature(MEMBER_DIFFERS, ("found data inconsistency with peers",)),
    Signature(DIRECTORY_PROXY, ("both member and proxy",), holds=_has_proxy),
    Signature(LOG_DAMAGED, ("crc mismatch", "max entry size limit exceeded", "failed to open WAL", "failed to read WAL",
        "wal: file not found", "wal: snapshot not found", "conflicting metadata")),
    Signature(DATABASE_DAMAGED, ("failed to open database", "invalid database", "invalid freelist", "assertion failed",
        "unexpected page", "unexpected fault", "failed to recover store from backend", "freepages: ", "panic: ... page ... :")),
)  # fmt: skip

ABOUT_FILES = (
    *(FLAG_INVALID, FLAG_SET_TWICE, FLAG_UNKNOWN, SETTINGS_UNREADABLE),
    *(DISCOVERY_FAILED, OWN_NAME_MISSING, PROXY_BETWEEN_MEMBERS, PEER_SCHEME),
    *(CERTIFICATE_EXPIRED, CERTIFICATE_KEY, CERTIFICATE_UNREADABLE, CERTIFICATE_REFUSED),
    *(CLOSED_TO_ETCD, WRITE_FORBIDDEN, LOG_DIRECTORY_MOUNTED, LOG_DAMAGED),
    *(FEW_FILES, THREADS_REFUSED, PROGRAM_UNUSABLE, PROGRAM_INCOMPATIBLE),
    *(NOTICE_IGNORED, UNIT_COMMAND_FAILED, PROCESSOR_UNSUPPORTED),
)
"""The problems that may have been fixed since they were logged. A log message about one of them is normally disregarded
if etcd's settings, certificates, binary or file ownership have changed since then.
"""

_FAILS = KUBELET_FAILS
OF_KUBELET = (
    Signature(_FAILS, ("running with swap on is not supported",),
        "disable swap, including in /etc/fstab, then restart the kubelet"),
    Signature(_FAILS, ("failed to load kubelet config file",),
        "regenerate the kubelet configuration with `sudo kubeadm init phase kubelet-start --config FILE`, where FILE "
        "is this cluster's kubeadm configuration. Without --config, kubeadm uses its defaults"),
    Signature(_FAILS, ("is different from docker cgroup driver",),
        "in the kubelet configuration, set `cgroupDriver:` to the driver that Docker uses"),
    Signature(_FAILS, ("not run on a host using cgroup v1",),
        "boot with cgroup v2, or set `failCgroupV1: false` for the kubelet"),
    Signature(_FAILS, ("cgroup subsystem not mounted: [cpu",), "install kubelet 1.19 or later, which supports cgroup v2"),
    Signature(CGROUPS_UNSUITABLE, ("cgroup subsystem not mounted: [memory", "find memory cgroup")),
    Signature(_FAILS, ("unknown service runtime.v1 ... RuntimeService", "CRI v1 runtime API is not implemented"),
        "remove `cri` from `disabled_plugins` in the containerd configuration, or upgrade containerd", is_about_runtime=True),
    Signature(_FAILS, (".sock: connect: no such file", ".sock: connect: connection refused",
        "Cannot connect to the Docker daemon", "runtime is not running"),
        "start the container runtime; if it exits again, check its systemd journal for the cause", is_about_runtime=True),
    Signature(_FAILS, ("unknown flag: --",),
        "remove the flag from /var/lib/kubelet/kubeadm-flags.env, /etc/default/kubelet or /etc/sysconfig/kubelet"),
    Signature(_FAILS, ("client certificate ... expired", "unable to load bootstrap kubeconfig"),
        "move the old kubelet.conf aside and generate a new one with `sudo kubeadm init phase kubeconfig kubelet "
        "--config FILE`, where FILE is this cluster's kubeadm configuration"),
    Signature(_FAILS, ("inotify_init ... too many open files", "fsnotify watcher: too many open",
        "inotify_add_watch ... no space"), "increase fs.inotify.max_user_instances and fs.inotify.max_user_watches with sysctl"),
    Signature(_FAILS, ("invalid kernel flag:",),
        "use sysctl to set the kernel parameter to the value shown in the log; the kubelet requires this value "
        "because protectKernelDefaults is enabled"),
    Signature(_FAILS, ("10250: bind: address already in use", "listen tcp ... :102 ... address already in use"),
        "stop the process that is using this port, usually a second kubelet"),
    Signature(_FAILS, ("k8s_POD_etcd ... is already in use by", "failed to reserve sandbox name ... etcd"),
        "restart the container runtime, or remove the old etcd pod from the runtime; the etcd data is on the host "
        "and will not be affected"),
    Signature(_FAILS, ("eviction manager: ... etcd- ... evicted", "eviction manager: ... evicted ... etcd-",
        "failed to admit pod ... etcd-"), "free up disk space or memory on this host, then restart the kubelet"),
    Signature(IMAGE_MISSING, ("ImagePullBackOff", "ErrImagePull", "ErrImageNeverPull", "failed to pull ... image",
        "failed pulling image"), beside=("etcd",), is_about_runtime=True),
)  # fmt: skip

OF_SERVERS = (
    Signature(CGROUPS_UNSUITABLE, _CGROUPS),
    Signature(SERVER_REFUSES, ("invalid kernel parameter value", "unknown user etcd"),
        "create the etcd user and set the sysctl parameters required by the RKE2 CIS profile"),
    Signature(SERVER_REFUSES, ("remove the cluster-reset flag",),
        "remove --cluster-reset from the server configuration and restart the server"),
    Signature(SERVER_REFUSES, ("duplicate node name",),
        "if another host has the same node name, set a different `node-name:` on this host. If this server has lost "
        "its data, run `sudo backstay recover --join URL` with the etcd client URL of another server. That command "
        "prints the steps for rejoining the cluster"),
    Signature(SERVER_REFUSES, ("TOKEN is required to join a cluster",),
        "set `token:` in the server configuration to the contents of `server/token` from a working server"),
    Signature(SERVER_REFUSES, ("different token", "token CA hash does not match", "failed to normalize ... token"),
        "set `token:` to the cluster token, which you can copy from `server/token` on a working server. After a "
        "restore, use the token that was in effect when the backup was taken"),
    Signature(SERVER_REFUSES, ("newer than datastore",),
        "move the files listed in the log to another directory and restart the server, which recreates them from the "
        "etcd data"),
    Signature(SERVER_REFUSES, ("configuration value mismatch",),
        "configure this server with the same values as the other servers"),
    Signature(SERVER_REFUSES, ("unhealthy cluster", "not enough started members", "too many learner members"),
        "run `sudo backstay doctor` on the other servers, because the cluster does not accept new members while an "
        "existing member is down"),
)  # fmt: skip

ALL = (*OF_ETCD, *OF_KUBELET, *OF_SERVERS)
