"""Finds the possible sources for a recovery and selects one, asking the operator if necessary.

candidate     a discovered source and its data on this host
member        the local member, and whether a source belongs to its cluster
directories   data directories on this host
files         snapshot files on this host and in buckets
repositories  the backups and change archive in a repository
reader        opens candidates, rolls backups forward and salvages corrupt data
comparison    excludes unusable sources and finds those not contained in any other
inventory     converts those sources into input for the health assessment
choice        the selected source and the alternatives, for the plan
rows          one table row per source
"""
