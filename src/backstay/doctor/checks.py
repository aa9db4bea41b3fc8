"""The list of all `doctor` checks, ordered by urgency during an outage. Their names are the values accepted by `--only`
and `--skip`.
"""

from backstay.doctor.rule import Check
from backstay.doctor.subjects import (
    api_server,
    backups,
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

ALL: tuple[Check, ...] = (
    *(disk.mounts, installation.installation, last_words.server_log, kubelet.manifests, installation.masks),
    saved_files.saved_files,
    *(settings.settings, data.directories, disk.space, quota.quota, quota.alarms, last_words.kubelet_log),
    *(process.processes, network.addresses, disk.owners, process.machine, api_server.readiness, api_server.address),
    encryption.keys,
    *(data.database, releases.data_releases, tls.certificates, disk.permissions, quorum.members),
    *(members.member_list, members.clusters, members.peers, network.connections, members.own_member, quorum.hashes),
    *(stalls.stalls, network.exposure, backups.backups, tls.clock, disk.sync_latency, quota.large_keys),
    *(releases.releases, last_words.etcd_log, releases.upgrade, installation.probes),
)

__all__ = ["ALL"]
