"""The embedded server's multi-version (MVCC) store: its state and the logic that applies WAL entries to it. Recent
records are held in memory, and older records are in a database file called the base.

The top-level modules of this package do not access files or the network, and read the system clock directly only to
throttle long-running work. They are used by the server and by commands that read the WAL of a data directory.
"""
