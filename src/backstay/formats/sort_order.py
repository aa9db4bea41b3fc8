"""How a range request sorts its keys, as etcd numbers it. The client and the log of a store use it."""

from enum import IntEnum


class SortOrder(IntEnum):
    """Range.sort_order."""

    NONE = 0
    ASCEND = 1
    DESCEND = 2


class SortTarget(IntEnum):
    """Range.sort_target."""

    KEY = 0
    VERSION = 1
    CREATE = 2
    MOD = 3
    VALUE = 4
