"""The sort options of an etcd range request, with etcd's numeric values. Used by the client and in the WAL."""

from enum import IntEnum


class SortOrder(IntEnum):
    """The `sort_order` field of a range request."""

    NONE = 0
    ASCEND = 1
    DESCEND = 2


class SortTarget(IntEnum):
    """The `sort_target` field of a range request."""

    KEY = 0
    VERSION = 1
    CREATE = 2
    MOD = 3
    VALUE = 4
