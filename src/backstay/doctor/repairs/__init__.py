"""Repairs: changes that doctor shows first, and can undo later. Nothing is deleted.

steps         a repair is a list of typed steps; each can be repeated, and most can be undone
settings      turns "set this flag" into steps that write files, and checks them by reading the result as etcd would
certificates  steps that sign a certificate again
journal       records a repair on disk, so that another process can finish or undo it
etcd_start    decides when the wait for etcd is over
executor      saves, runs, proves, and undoes if etcd is worse off
"""

__all__: list[str] = []
