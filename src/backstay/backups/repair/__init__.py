"""Repair a corrupt repository, or read one whose oldest files were deleted.

* `documents` finds replacements for lost signed metadata files and identifies the backup manifests that are still
  missing.
* `plan` checks the files and decides what to replace and what to declare lost.
* `apply` executes the plan.
* `transfer` copies a lost backup from another repository of the same cluster.
* `recovery_kit` opens a partially deleted repository for a restore.
"""
