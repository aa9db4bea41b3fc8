"""Clusters of real etcd: their members, their certificates, and the etcd processes that backstay starts itself.

Restore, recover, doctor and the labs use this package. It does not deal with backups.
"""

__all__ = ["MOST_MEMBERS"]

MOST_MEMBERS = 7
"""The greatest number of members that a cluster on one machine can have."""
