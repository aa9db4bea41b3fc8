"""Saves a snapshot of a running member: chooses the member, streams its database, and verifies the file.

A file gets its final name only after it has been verified.

    target             the path of the file, and whether there is enough room
    stream             chunks of the Snapshot call -> bytes on disk and their SHA-256
    hash_check         compares HashKV of the file with HashKV of the members
    stored_hash_check  compares the members of a large database without pausing them
    verify             everything that must be true before a file may be kept
    majority           whose data a backup takes if members differ
    member_choice      chooses the member in a running cluster, and connects to it
    save               carries out all steps in order
    offline            a snapshot of a member that does not run
"""

from backstay.snapshot.save.save import SaveReport, SnapshotSource, save, saved_without_name
lazy from backstay.snapshot.save.hash_check import Comparison, Verdict
lazy from backstay.snapshot.save.target import Target, check_target, resolve_target

__all__ = [
    "Comparison",
    "SaveReport",
    "SnapshotSource",
    "Target",
    "Verdict",
    "check_target",
    "resolve_target",
    "save",
    "saved_without_name",
]
