"""Reclaim unused space in the database files of a running cluster or a stopped member.

* `plan` determines the order of the members, or refuses to proceed.
* `online` defragments running members.
* `rules` and `claim` restrict scheduled rounds.
* `offline` defragments a stopped member.
* `urgency` decides whether a compaction can wait.

This package is used by `backstay defragment`, `run` and `doctor --fix`.
"""
