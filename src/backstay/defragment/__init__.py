"""Frees unused space in the database files of a running cluster, or of a stopped member.

`plan` plans the order of the members, or refuses; `online` defragments them; `rules` and `claim` restrict a scheduled round;
`offline` handles a stopped member; `urgency` decides whether a compaction can wait.
Called by `backstay defragment`, `run` and `doctor --fix`.
"""
