"""Finds the data to recover from, and chooses the best.

candidate     a source that was found, and its data on this host
member        the member of this host, and whether a source belongs to its cluster
directories   the data directories of this host; `member_log` finds the end of their logs
files         snapshot files, on this host and in buckets
repositories  the backups and the archive of a repository
reader        opens candidates, and rolls backups forward
history       compares two stores, and recognises an empty cluster
earlier_recoveries  the data that was given up, and the revisions that were served
ranking       the rule that chooses the best source
choice        the chosen source and the runners-up, for the plan
"""
