"""How many keys may disappear between two backups before a person is told. `history.breaks` applies the limit."""

MAX_KEY_LOSS = 0.5
"""The default of `max_key_loss` in backstay.toml, as a share of the keys that users wrote and that do not expire."""
PAUSE_SECONDS = 60
"""Deletions with a longer pause between them are not one fall in the number of keys."""
