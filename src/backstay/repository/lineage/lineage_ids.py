"""Makes the ids of new lineages, so that hosts without a key can tell which lineage is theirs (docs/formats/history.md).

    5d1c9f3a 77e2 b014      a seed; a hash of the seed, which marks this form; a hash of the seed and etcd's cluster id

Earlier releases made all 16 digits at random. Such an id says nothing about its cluster.
"""

import hashlib


def lineage_id(seed: bytes, cluster_id: str) -> str:
    """The id for a lineage of the etcd with `cluster_id`, which is empty if it is unknown. Equal seeds give equal ids."""
    digits = hashlib.sha256(seed).hexdigest()
    if not cluster_id:
        return digits[:16]
    head = digits[:8]
    return head + _tag(head, "") + _tag(head, cluster_id)


def is_of_other_cluster(lineage: str, cluster_id: str) -> bool:
    """Whether the id shows that the lineage began with a backup of an etcd with another cluster id."""
    head = lineage[:8]
    return bool(cluster_id) and lineage[8:12] == _tag(head, "") and lineage[12:] != _tag(head, cluster_id)


def _tag(head: str, text: str) -> str:
    return hashlib.sha256(f"{head}{text}".encode()).hexdigest()[:4]


def lineage_of(backup: str) -> str:
    """The lineage in the id of a backup."""
    return backup.partition("-")[0]


def sequence_of(backup: str) -> int:
    """The sequence in the id of a backup."""
    return int(backup.partition("-")[2])
