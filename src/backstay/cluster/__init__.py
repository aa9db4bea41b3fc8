"""Manages real etcd clusters: their members, their certificates and the etcd processes that backstay starts.

This package is used by `drill`, `recover`, `doctor` and the labs. It does not handle backups.
"""

__all__ = ["MOST_MEMBERS"]

MOST_MEMBERS = 7
"""The maximum number of members in a cluster that runs on a single machine."""
