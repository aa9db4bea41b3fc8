"""Repair a corrupt repository, or read one whose oldest files were deleted.

* `documents` finds replacements for lost signed documents and the remaining gaps in the manifest chains.
* `plan` reads every file and decides what to replace and what to write off.
* `apply` executes the plan.
* `transfer` copies a lost backup from another repository of the same cluster.
* `recovery_kit` opens a partially deleted repository for a restore.
"""
