"""Decide which backups to retain and prune the rest.

* `plan` lists the backups that can be deleted and the reasons for keeping the others.
* `mark` marks backups for deletion by writing a signed commit to the repository.
* `merge` merges the data files of deleted backups, and `merge_proof` verifies the result.
* `sweep` deletes the files that are no longer needed. `reachability`, `expired_batches` and `orphans` find those files.
* `object_lock` locks new backups against deletion.
"""
