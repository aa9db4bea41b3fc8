"""The implementation of `backstay kube restore`, which restores deleted objects to a running cluster through its API
server.

* `planner` builds a `Plan` by classifying the source's objects as missing, unchanged or changed. It uses `selection`,
  `conflicts`, `ownership`, `step_patches`, `service_addresses` and `former_uids`.
* `storage_steps` plans PVCs and volume snapshots, using `volumes` and `snapshots`.
* `additions` finds objects that exist only in the cluster, and `helm_releases` then removes partial Helm rollbacks from
  the plan.
* `patch_review` checks that the API server accepts the patched objects.
* `update_review` determines what an overwrite would change and which fields are immutable.
* `overwrites` separates the conflicts caused by the incident from later changes.
* `claims` predicts which data each PVC will have.
* `remedies` explains how to restore each skipped object, and `dependencies` finds missing dependencies.
* `obstacles` finds objects that block the restore. The plan is then rebuilt without those that the user allows to be
  removed.
* `undo_file` saves the objects that are overwritten or deleted.
* `removal` removes a blocking object. `pending_deletions` calls it before the writes, and `volume_writes` preserves
  volume data.
* `executor` creates the missing objects in rounds, eight at a time, using `object_writer`. `schedule` orders the
  writes, and `blocked_steps` propagates failures.
* `verification` checks that every object exists and is healthy, including objects that controllers recreate. It uses
  `successors` and `links`.
* `restore` runs these stages, and `result_check` determines the exit status. `namespace_copy` prepares the source for
  copying a namespace, and `backends` gives advice about unreachable webhooks and aggregated APIs.

The restore does not keep a journal. Instead, each object has the field manager `backstay-unfinished` until its status,
owner references and original field managers have been restored. Rerunning the command therefore resumes an interrupted
restore, regardless of how it stopped.
"""
