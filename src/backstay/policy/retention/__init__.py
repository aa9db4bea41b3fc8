"""Decides which backups in a repository are retained, and why. All functions are pure and do not read or delete any
files.

`policy` defines the rules and `points` defines the input. `decide` finds the reasons to keep each backup, `guards`
rejects decisions that appear to be mistakes, and `lock_expiry` calculates when object locks expire.
"""
