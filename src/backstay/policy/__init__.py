"""Backup policy logic, implemented as pure functions that take the current state and time and return a decision with
its reasons.
"""

__all__: list[str] = []
