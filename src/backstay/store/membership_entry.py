"""Defines the entry type for Raft configuration changes, which are the only journal entries that are not requests. The
journal identifies them by their Python type.
"""


class MembershipEntry(bytes):
    """An encoded raftpb.ConfChange."""
