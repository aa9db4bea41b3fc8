"""The list of all diagnosis rules, and the function that evaluates them. Rules are ordered only within their layer;
`chain` chooses between layers.

Within a layer, less invasive fixes often come first, because starting a service or correcting a setting cannot lose
data and may be needed for a recovery.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from backstay.doctor.chain import Fault, Role
from backstay.doctor.facts import Facts
from backstay.doctor.rule import Rule
from backstay.doctor.subjects import (
    administrators,
    api_server,
    data,
    disk,
    encryption,
    installation,
    kubelet,
    last_words,
    members,
    network,
    process,
    quorum,
    quota,
    releases,
    saved_files,
    settings,
    stalls,
    tls,
)
from backstay.errors.findings import Finding
from backstay.findings.doctor_cluster import MEMBER_BEHIND, MEMBER_UNREACHABLE, NO_LEADER, NO_QUORUM
from backstay.findings.doctor_control_plane import API_SERVER_NOT_READY
from backstay.findings.doctor_host import ETCD_NOT_LISTENING, ETCD_NOT_RUNNING, LAST_ERROR, SERVER_NOT_RUNNING

_OF_KUBECTL = (api_server.not_reached, installation.pki_not_restored, administrators.locked_out)
_OF_API_SERVER = (
    api_server.manifest_missing,
    api_server.stopped,
    encryption.key_missing,
    api_server.wrong_address,
    api_server.wrong_authority,
    tls.not_loaded_by_api_server,
    api_server.not_ready,
)
_OF_QUORUM = (
    quorum.moved,
    quorum.added_member_is_missing,
    quorum.lost,
    quota.exceeded,
    quorum.slow,
    process.credentials_refused,
    stalls.unstable,
)
_OF_MEMBER = (
    # Member data
    data.behind,
    settings.cannot_begin,
    members.old_server_address,
    data.proxy_beside_member,
    releases.other_release,
    data.damaged,
    members.two_clusters,
    quorum.diverged,
    members.emptied,
    members.removed,
    members.list_damaged,
    members.ahead,
    # Peer connectivity, which is required for joining the cluster
    network.peer_scheme,
    network.peer_port_local,
    network.name_unresolved,
    network.proxy,
    tls.of_peer,
    tls.refused,
    # Cluster membership
    releases.release_apart,
    members.no_data,
    members.learner_waits,
    members.begun_apart,
    members.other_history,
    members.cannot_join,
    data.log_empty,
    network.lossy,
    network.blocked,
    quorum.unreachable,
    # Problems that occur while the cluster is serving requests
    members.history_break,
    quorum.not_started,
    members.default_address,
    members.learner_not_started,
    stalls.heavy_requests,
    stalls.slow_network,
)
_OF_PROCESS = (
    # Missing or inaccessible etcd installation
    last_words.server_refuses,
    installation.masked,
    saved_files.control_plane_missing,
    saved_files.manifest_missing,
    saved_files.certificate_missing,
    installation.no_installation,
    installation.nothing_starts_etcd,
    installation.unit_unreadable,
    installation.manager_waits,
    installation.permission_missing,
    # systemd unit, manifest and settings
    kubelet.manifest_missing,
    process.dependency_failed,
    process.command_failed,
    process.incompatible_program,
    process.memory_refused,
    process.few_threads,
    process.notice_ignored,
    disk.write_forbidden,
    settings.unreadable,
    settings.refused,
    # Check for a wrong data directory before checking permissions. If etcd is denied access to a directory that it
    # should not be using, the permissions are not the cause.
    data.elsewhere,
    disk.closed_to_etcd,
    disk.mode_refused,
    process.program_unusable,
    process.container_unusable,
    # Directories, certificates, ports and the database lock
    data.data_unmounted,
    data.log_elsewhere,
    tls.expired,
    tls.not_yet_valid,
    tls.old_authority,
    tls.wrong,
    process.suspended,
    network.port_taken,
    network.address_not_here,
    process.locked,
    # Supervisor and resource limits
    kubelet.fails,
    kubelet.image_missing,
    kubelet.pod_not_started,
    process.few_files,
    process.wrong_service_type,
    process.unsupported_processor,
    process.out_of_memory,
    members.never_started,
    # Failures without a known cause
    kubelet.copy_in_the_way,
    kubelet.ended_from_outside,
    process.solved,
    last_words.server_failed,
    process.not_running,
    installation.server_not_running,
    process.not_listening,
    # Problems that occur while etcd is serving requests
    tls.not_loaded,
    kubelet.manifest_copy,
    settings.forced,
    stalls.crashes,
    stalls.starved,
)
_OF_HOST = (
    disk.silent_mount,
    installation.repair_open,
    installation.recovery_open,
    data.data_removed,
    data.full_and_damaged,
    disk.full,
    disk.read_only,
    disk.no_inodes,
    disk.failing,
    disk.wrong_disk,
    disk.unsuitable,
    disk.space_refused,
    disk.log_directory_mounted,
    kubelet.no_cgroups,
    disk.too_slow,
    stalls.slow_disk,
)
RULES = (*_OF_HOST, *_OF_PROCESS, *_OF_MEMBER, *_OF_QUORUM, *_OF_API_SERVER, *_OF_KUBECTL)

CONSEQUENCES = frozenset(
    kind.code
    for kind in (
        ETCD_NOT_RUNNING,
        ETCD_NOT_LISTENING,
        SERVER_NOT_RUNNING,
        MEMBER_UNREACHABLE,
        NO_QUORUM,
        NO_LEADER,
        MEMBER_BEHIND,
        API_SERVER_NOT_READY,
        LAST_ERROR,
    )
)
"""The codes of findings that may be only symptoms, because any other fault can cause them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProvenFault(Fault):
    """A fault that a diagnostic rule has detected. `proof` is the finding that confirms the fault."""

    rule: Rule
    proof: Finding


def place_of(rule: Rule) -> Fault:
    """Return a `Fault` that gives the position of `rule` in the diagnosis: its layer (from kubectl down to the host)
    and its rank within that layer. The role is always `CAUSE`.
    """
    return Fault(link=rule.link, role=Role.CAUSE, rank=RULES.index(rule))


def find_faults(findings: Sequence[Finding], facts: Facts) -> list[ProvenFault]:
    """Evaluate all rules and return a fault for each one that applies."""
    codes = {finding.code for finding in findings}
    faults = []
    for rank, rule in enumerate(RULES):
        proofs = (finding for kind in rule.proven_by for finding in findings if finding.code == kind.code)
        proof = next(proofs, None)
        if proof is None or any(kind.code not in codes for kind in rule.needs):
            continue
        if rule.when is None or rule.when(facts):
            role = rule.role if isinstance(rule.role, Role) else rule.role(facts, proof)
            faults.append(ProvenFault(link=rule.link, role=role, rank=rank, rule=rule, proof=proof))
    return faults
