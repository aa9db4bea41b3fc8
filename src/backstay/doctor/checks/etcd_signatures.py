"""Patterns for the messages in which etcd 3.4 to 3.7 says why it does not start, each with the finding that it proves.

Pure. Called by the check of etcd's log. Log levels are ignored, because some of these messages are only warnings, and one has no
level. An old line may describe a problem that is solved by now. `is_solved` compares the line with the present state of the host.
"""

from __future__ import annotations

import re
from datetime import datetime, timedelta

from backstay.doctor.checks import (
    addresses,
    certificates,
    clusters,
    connections,
    data_releases,
    database,
    host_signatures,
    machine,
    member_list,
    member_state,
    owners,
    peers,
    permissions,
    settings,
    space,
)
from backstay.doctor.checks.log_signature import Refusal
from backstay.doctor.facts import Facts
from backstay.errors.findings import FindingKind, Severity, declare
from backstay.formats.data_directory import DIRECTORY_PROXY
from backstay.formats.startup_check import DATABASE_BEHIND_SNAPSHOT
from backstay.formats.wal.reader import LOG_DAMAGED

RELEASE_APART = declare(
    "release-apart",
    Severity.ERROR,
    "etcd cannot join its cluster, because the other members run a release that does not work with the release on this "
    "host.",
    "install the release of etcd that the other members run",
)
ALREADY_MEMBER = declare(
    "already-member",
    Severity.ERROR,
    "etcd has no data and cannot join its cluster. Either the cluster still lists this host from before its data was lost, or "
    "--initial-cluster does not list the same members as the cluster.",
    "let this host join the cluster again: `sudo backstay recover --join URL`, where URL is the client address of a "
    "running member; nothing is lost, because the other members have all data",
)
NOBODY_TO_JOIN = declare(
    "nobody-to-join",
    Severity.ERROR,
    "etcd has no data and is configured to join a cluster, but no member of this cluster answers.",
    "start the other members first; if their data is lost too, restore a backup with `sudo backstay recover --from BACKUP`",
)


def _disk_is_read_only(facts: Facts) -> bool:
    return not facts.disks or any(disk.is_read_only for disk in facts.disks)


def _is_early(facts: Facts) -> bool:
    """Whether the validity of a certificate begins in the future. False if somebody has corrected the clock since the message."""
    return any(
        certificate.not_before is not None and facts.now < certificate.not_before for certificate in facts.certificates
    )


def _data_is_mounted(facts: Facts) -> bool:
    """Whether the data directory is on the host. If it is inside the container, its owner on the host does not matter."""
    return facts.installation is None or "data-dir" not in facts.installation.unmounted


def _data_is_open(facts: Facts) -> bool:
    """Whether other users can read the data directory."""
    modes = [path.mode for path in facts.paths if path.path == facts.data_dir]
    return not modes or any(mode & 0o077 for mode in modes)


def _data_is_missing(facts: Facts) -> bool:
    return facts.has_no_data


REFUSALS = (
    Refusal(
        r"Failed at step [A-Z]+ spawning|Failed to load environment files|Failed to set up mount namespacing",
        machine.PROGRAM_UNUSABLE,
    ),
    Refusal(r'exec: \\?"[^"]*": (?:executable file not found|stat )', machine.CONTAINER_UNUSABLE),
    Refusal(r"bind: permission denied", settings.FLAG_INVALID),  # a port below 1024
    Refusal(r"exist without desired file permission", permissions.MODE_REFUSED, _data_is_open),
    Refusal(r"permission denied|operation not permitted", owners.CLOSED_TO_ETCD, applies=_data_is_mounted),
    Refusal(r"flag provided but not defined|is not a valid flag", settings.FLAG_UNKNOWN),
    Refusal(r"conflicting environment variable", settings.FLAG_SET_TWICE),
    Refusal(r"error (?:converting YAML|unmarshaling JSON)|yaml: (?:line|unmarshal)", settings.SETTINGS_UNREADABLE),
    Refusal(
        r"discovery token was already used|in SRV records|discovery: |error querying DNS SRV"
        r"|registered with (?:the )?discovery service|discovery service|discovery cluster",
        settings.DISCOVERY_FAILED,
    ),
    *(Refusal(words, proves) for words, proves in connections.REASONS),
    Refusal(r"couldn't find local name|but missing from", settings.OWN_NAME_MISSING, _data_is_missing),
    Refusal(
        r"invalid value|failed to verify flags|expected IP in URL|must be provided|unexpected TLS cipher suite"
        r"|invalid auth options|is required when|URL (?:address|scheme) must|must be in the format|mutually exclusive"
        r"|should be at least as|unexpected clusterState|multiple discovery or bootstrap flags|is greater than max"
        r"|unknown auto-compaction-mode|unsupported log level|unrecognized log level|invalid auth token"
        r"|error setting up initial cluster|--initial-cluster must include",
        settings.FLAG_INVALID,
    ),
    Refusal(r"address already in use", addresses.PORT_TAKEN, addresses.is_taken),
    Refusal(r"cannot assign requested address", addresses.ADDRESS_NOT_HERE, addresses.is_missing),
    Refusal(r"private key does not match", certificates.CERTIFICATE_KEY),
    Refusal(r"failed to (?:find any PEM data|parse (?:any PEM|private key))", certificates.CERTIFICATE_UNREADABLE),
    Refusal(r"no space left on device|disk quota exceeded", space.DISK_FULL, host_signatures.disk_is_full),
    Refusal(r"read-only file system", space.DISK_READ_ONLY, _disk_is_read_only),
    Refusal(
        r"structure needs cleaning|: bad message|input/output error|stale (?:NFS )?file handle",
        space.DISK_FAILING,
        lambda facts: bool(facts.start.disk_error),
    ),
    Refusal(r"file descriptor limit", machine.FEW_FILES),
    Refusal(
        r"killed by the OOM killer|result 'oom-kill'|fatal error: (?:runtime: )?out of memory", machine.OUT_OF_MEMORY
    ),
    Refusal(r"on unsupported (?:platform|architecture)", machine.PROCESSOR_UNSUPPORTED),
    Refusal(r"flocked by another process", machine.DATABASE_LOCKED, lambda facts: facts.start.lock is not None),
    Refusal(r"disallowed custom content in v2store|illegal v2store content", data_releases.V2_CONTENT),
    Refusal(r"unmarshal should never fail", data_releases.LOG_TOO_OLD),
    Refusal(
        r'version \\?"[\d.]+\\?" is not supported|invalid downgrade|cannot downgrade storage|cluster cannot be downgraded'
        r"|panic: not implemented",
        data_releases.DATA_NEWER,
    ),
    Refusal(r"too many learner members", data_releases.LEARNERS_KEPT),
    Refusal(
        r"failed to recover v3 backend|failed to find database snapshot file|database snapshot file path error"
        r"|does not match with snapshot",
        DATABASE_BEHIND_SNAPSHOT,
    ),
    Refusal(
        r"failed to update; member unknown|updating (?:raft )?attributes of unknown member|nodeToMember|removed all voters"
        r"|unexpected removal of unknown (?:remote )?peer|find local ID in cluster members",
        member_list.MEMBER_LIST_DAMAGED,
    ),
    Refusal(r"both member and proxy", DIRECTORY_PROXY),
    Refusal(r"tocommit\(\d+\) is out of range", member_state.MEMBER_WENT_BACK),
    Refusal(
        r"state\.commit \d+ is out of range", member_state.MEMBER_WENT_BACK, applies=lambda facts: bool(facts.others)
    ),
    Refusal(r"has already been bootstrapped|error validating peerURLs", ALREADY_MEMBER),
    Refusal(r"cannot fetch cluster info|could not retrieve cluster information", NOBODY_TO_JOIN, _data_is_missing),
    Refusal(r"data-dir used by this member must be removed|permanently removed from", clusters.MEMBER_REMOVED),
    Refusal(r"cluster ID mismatch|cluster-id-mismatch", member_state.CLUSTER_MISMATCH),
    Refusal(r"found data inconsistency with peers", member_state.MEMBER_DIFFERS),
    Refusal(r"incompatible with current running cluster|(?:remote|local) version is too low", RELEASE_APART),
    Refusal(
        r"crc mismatch|max entry size limit exceeded|failed to (?:open|read) WAL|wal: (?:file|snapshot) not found"
        r"|conflicting metadata",
        LOG_DAMAGED,
    ),
    Refusal(
        r"failed to open database|invalid database|invalid freelist|assertion failed|unexpected (?:page|fault)"
        r"|failed to recover store from backend|freepages: |page \d+: ",
        database.DATABASE_DAMAGED,
    ),
    Refusal(
        r"peer endpoint.*first record does not look like a TLS handshake"
        r"|(?:rafthttp|peer).*(?:server gave HTTP response to HTTPS client|malformed HTTP response)",
        peers.PEER_SCHEME,
    ),
    Refusal(r"(?:rafthttp|peer).*incompatible key usage", certificates.CERTIFICATE_USAGE),
    Refusal(r"not yet valid: current time \S+ is before", certificates.CERTIFICATE_NOT_YET_VALID, _is_early),
    Refusal(r"x509: .*expired", certificates.CERTIFICATE_EXPIRED),
    Refusal(r"open \S+\.(?:crt|key|pem|cert)\S*: no such file", certificates.CERTIFICATE_UNREADABLE),
)
_COMPILED = tuple((re.compile(refusal.words), refusal) for refusal in REFUSALS)

_OF_FILES = host_signatures.OF_SETTINGS | frozenset(
    kind.code
    for kind in (
        certificates.CERTIFICATE_EXPIRED,
        certificates.CERTIFICATE_KEY,
        certificates.CERTIFICATE_UNREADABLE,
        machine.FEW_FILES,
        machine.PROGRAM_UNUSABLE,
        owners.CLOSED_TO_ETCD,
        settings.DISCOVERY_FAILED,
        settings.FLAG_INVALID,
        settings.FLAG_SET_TWICE,
        settings.FLAG_UNKNOWN,
        settings.OWN_NAME_MISSING,
        settings.SETTINGS_UNREADABLE,
    )
)
"""Findings about settings, certificates and owners. If somebody has changed these files since, an older message proves nothing."""
_CLOCK_STEP = timedelta(seconds=1)


def reason_in(line: str, facts: Facts, written: datetime | None = None) -> FindingKind | None:
    """The finding that a line of etcd's log proves; None if the line gives no reason, or the reason is solved.

    `written` is the time of the line.
    """
    found = _refusal_in(line, facts)
    return found.proves if found is not None and _holds(found, facts, written) else None


def is_solved(line: str, facts: Facts, written: datetime | None) -> bool:
    """Whether a line of etcd's log gives a reason that no longer exists."""
    found = _refusal_in(line, facts)
    return found is not None and not _holds(found, facts, written)


def _refusal_in(line: str, facts: Facts) -> Refusal | None:
    if (of_host := host_signatures.refusal_in(line, facts)) is not None:
        return of_host
    found = next((refusal for words, refusal in _COMPILED if words.search(line)), None)
    return found if found is not None and found.applies(facts) else None


def _holds(refusal: Refusal, facts: Facts, written: datetime | None) -> bool:
    changed = facts.start.changed
    is_outdated = changed is not None and written is not None and changed > written + _CLOCK_STEP
    return refusal.holds(facts) and not (is_outdated and refusal.proves.code in _OF_FILES)
