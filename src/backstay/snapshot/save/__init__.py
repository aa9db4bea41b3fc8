"""Save a snapshot of a running member: choose the member, stream its database and verify the file.

The file is renamed to its final name only after it has been verified.

* `target` resolves the output path and checks for sufficient disk space.
* `stream` writes the chunks of the Snapshot RPC to disk and computes their SHA-256.
* `hash_check` compares the file's HashKV with the members' HashKV.
* `stored_hash_check` compares the members of a large database without pausing their writes.
* `verify` runs the checks that a file must pass to be kept.
* `majority` decides which member to back up if the members have diverged.
* `member_choice` selects a member of a running cluster and connects to it.
* `save` runs all steps in order.
* `offline` takes a snapshot of a stopped member.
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
