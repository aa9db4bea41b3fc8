"""Changes of the raft configuration: the only journal entries that are not requests. The journal recognises them by their type."""


class MembershipEntry(bytes):
    """An encoded raftpb.ConfChange."""
