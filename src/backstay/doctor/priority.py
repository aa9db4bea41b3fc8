"""The order of all rules. The first rule whose findings exist names the cause on this machine; `verdict` judges the cluster.

A cause comes before its consequences: a full disk explains a damaged database, which explains an etcd that does not run. The host
and the settings come before the data, because no restore helps against them, and correcting them loses nothing.
"""

from __future__ import annotations

from backstay.doctor.facts import Facts
from backstay.doctor.rule import Rule
from backstay.doctor.subjects import (
    api_server,
    data,
    disk,
    installation,
    kubelet,
    last_words,
    members,
    network,
    process,
    quorum,
    quota,
    releases,
    settings,
    stalls,
    tls,
)

OF_STALLS = (
    stalls.crashes,
    stalls.starved,
    stalls.slow_disk,
    stalls.heavy_requests,
    stalls.slow_network,
    stalls.unstable,
)
"""These concern an etcd that serves. They come even after the verdict, unless they explain why a read has timed out."""

RULES = (
    # Work that was begun must end first.
    disk.silent_mount,
    installation.repair_open,
    installation.recovery_open,
    # Most other advice restarts etcd, which would lose this data.
    data.data_removed,
    # Is there an etcd to examine?
    last_words.server_refuses,
    installation.masked,
    installation.no_installation,
    installation.nothing_starts_etcd,
    installation.unit_unreadable,
    installation.manager_waits,
    installation.permission_missing,
    # The disks
    data.full_and_damaged,
    disk.full,
    disk.read_only,
    disk.no_inodes,
    disk.failing,
    disk.wrong_disk,
    disk.unsuitable,
    disk.space_refused,
    disk.log_directory_mounted,
    # The host, the unit and the settings
    kubelet.no_cgroups,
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
    disk.closed_to_etcd,
    disk.mode_refused,
    process.program_unusable,
    process.container_unusable,
    # The place of the data
    data.elsewhere,
    data.data_unmounted,
    data.log_elsewhere,
    # No recovery can start an etcd without its certificates, its ports and the lock of its database.
    tls.expired,
    tls.not_yet_valid,
    tls.old_authority,
    tls.wrong,
    process.suspended,
    network.port_taken,
    network.address_not_here,
    process.locked,
    # The data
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
    # The network
    network.peer_scheme,
    network.peer_port_local,
    network.name_unresolved,
    network.proxy,
    tls.of_peer,
    tls.refused,
    # What keeps the process from running
    kubelet.fails,
    kubelet.image_missing,
    kubelet.pod_not_started,
    process.few_files,
    process.wrong_service_type,
    process.unsupported_processor,
    process.out_of_memory,
    # The cluster
    releases.release_apart,
    members.no_data,
    members.learner_waits,
    members.begun_apart,
    members.other_history,
    members.cannot_join,
    disk.too_slow,
    data.log_empty,
    network.lossy,
    network.blocked,
    quorum.moved,
    quorum.added_member_is_missing,
    quorum.lost,
    # No reason is known.
    kubelet.copy_in_the_way,
    kubelet.ended_from_outside,
    process.solved,
    last_words.server_failed,
    process.not_running,
    installation.server_not_running,
    process.not_listening,
    # etcd runs, but somebody cannot use it.
    quota.exceeded,
    quorum.slow,
    quorum.unreachable,
    process.credentials_refused,
    api_server.wrong_address,
    api_server.wrong_authority,
    tls.not_loaded,
    api_server.not_ready,
    # Warnings that block somebody's work, or that will at the next start
    members.history_break,
    quorum.not_started,
    kubelet.manifest_copy,
    settings.forced,
    members.default_address,
    members.learner_not_started,
    *OF_STALLS,
)

SYMPTOMS = frozenset(
    kind.code
    for kind in (
        process.ETCD_NOT_RUNNING,
        process.ETCD_NOT_LISTENING,
        installation.SERVER_NOT_RUNNING,
        quorum.MEMBER_UNREACHABLE,
        quorum.NO_QUORUM,
        quorum.NO_LEADER,
        members.MEMBER_BEHIND,
        api_server.API_SERVER_NOT_READY,
        last_words.LAST_ERROR,
    )
)
"""The findings that follow from any cause."""

_BLOCK_A_RECOVERY = ("image-missing", "kubelet-fails", "disk-full", "disk-read-only", "inodes-gone", "database-locked")
_BLOCK_A_START = ("settings-wrong", "owner-wrong", "out-of-memory", "port-taken")


def order_for(facts: Facts) -> tuple[Rule, ...]:
    """`RULES` without `OF_STALLS`, and with two exceptions.

    A cluster that serves is not broken because of a directory beside it, so that comes last. And a recovery cannot be resumed
    while something outside the data keeps its etcd from starting, so that comes first.
    """
    rules = sorted(
        (rule for rule in RULES if rule not in OF_STALLS), key=lambda rule: facts.serves and rule is data.elsewhere
    )
    if facts.open_recovery != "--resume" or facts.open_repair:
        return tuple(rules)
    blocking = (*_BLOCK_A_RECOVERY, *(_BLOCK_A_START if facts.revision else ()))
    return tuple(sorted(rules, key=lambda rule: rule.cause not in blocking))
