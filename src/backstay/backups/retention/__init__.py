"""Decide which backups to retain and prune the rest.

* `plan` lists the backups that can be deleted and the reasons for keeping the others.
* `mark` marks backups for deletion in a signed commit.
* `merge` merges the data files of deleted backups, and `merge_proof` verifies the result.
* `sweep` deletes the objects found by `reachability`, `expired_batches` and `orphans`.
* `object_lock` locks new backups against deletion.
"""
