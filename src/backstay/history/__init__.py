"""Decides how two states of an etcd are related. No other package has a rule of its own for that.

fingerprint    what a comparison needs of one state: numbers and hashes, but no key and no value
relation       `compare`: same, ahead, behind, diverged, unrelated or unknown
breaks         whether a state fails to continue a backup, or has lost most of its keys
heads          the states that no other state contains
mass_deletion  finds the last revision before most keys were deleted
proof          which backups may expire: those that a later one was compared with, or that a person has released
retained       that rule, applied to a repository
last_backups   the fingerprints of this host's last backups, in its state directory
"""
