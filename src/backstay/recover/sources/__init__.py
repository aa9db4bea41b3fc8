"""Finds the data to recover from, and chooses it or asks.

candidate     a source that was found, and its data on this host
member        the member of this host, and whether a source belongs to its cluster
directories   the data directories of this host
files         snapshot files, on this host and in buckets
repositories  the backups and the archive of a repository
reader        opens candidates, rolls backups forward, and salvages
comparison    leaves out what cannot be the cluster's data, and finds the states that no other one contains
inventory     those states as values for the verdict
choice        the chosen source and the runners-up, for the plan; `rows` has a row for each
"""
