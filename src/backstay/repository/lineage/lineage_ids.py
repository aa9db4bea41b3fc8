"""Generate the IDs of backup chains (lineages). An ID includes a hash of the etcd cluster ID, if known, so that a host
can recognise its cluster's chain without a decryption key (docs/formats/history.md).

    5d1c9f3a 77e2 b014      seed; hash of the seed (identifies this format); hash of the seed and the etcd cluster ID

Earlier releases generated random IDs, which do not identify a cluster.
"""

import hashlib


def lineage_id(seed: bytes, cluster_id: str) -> str:
    """Derive a lineage ID deterministically from `seed` and the etcd cluster ID. `cluster_id` is empty if it is unknown."""
    digits = hashlib.sha256(seed).hexdigest()
    if not cluster_id:
        return digits[:16]
    head = digits[:8]
    return head + _tag(head, "") + _tag(head, cluster_id)


def is_of_other_cluster(lineage: str, cluster_id: str) -> bool:
    """Check whether a backup chain (lineage) was started by an etcd cluster other than `cluster_id`. This is determined
    from the chain's ID, which includes a tag derived from the cluster ID of its first backup. Returns False if the ID
    has no such tag or `cluster_id` is empty.
    """
    head = lineage[:8]
    return bool(cluster_id) and lineage[8:12] == _tag(head, "") and lineage[12:] != _tag(head, cluster_id)


def _tag(head: str, text: str) -> str:
    return hashlib.sha256(f"{head}{text}".encode()).hexdigest()[:4]


def lineage_of(backup: str) -> str:
    """Return the lineage part of a backup ID."""
    return backup.partition("-")[0]


def sequence_of(backup: str) -> int:
    """Return the sequence number part of a backup ID."""
    return int(backup.partition("-")[2])
