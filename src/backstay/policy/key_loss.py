"""Defines how many keys may disappear between two backups before the operator is alerted. `history.breaks` enforces the limit."""

MAX_KEY_LOSS = 0.5
"""The default for `max_key_loss` in backstay.toml: the fraction of keys that may disappear between two backups without
an alert. Only user-written keys that do not expire are counted.
"""
PAUSE_SECONDS = 60
"""The maximum number of seconds between two deletions for them to count as part of the same mass deletion."""
