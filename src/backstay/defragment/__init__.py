"""Frees unused space in the database files of a running cluster, or of a stopped member.

`plan` plans the order of the members, or refuses; `online` defragments them; `offline` handles a stopped member. Called by
`backstay defragment` and `doctor --fix`.
"""
