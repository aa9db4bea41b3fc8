"""Retention: decides which backups stay, and prunes the others.

plan         lists the backups that can be deleted, and why the others stay
mark         marks them in a signed commit
merge        joins the runs of deleted backups; `merge_proof` proves the result
sweep        deletes the objects that `reachability`, `expired_batches` and `orphans` find
object_lock  locks new backups against deletion
"""
