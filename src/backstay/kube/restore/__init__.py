"""Puts deleted objects back into a running cluster, through its API server: the work of `backstay kube restore`.

    planner        which objects of the source are missing, unchanged or different now    -> Plan
        selection, conflicts, step_patches, service_addresses, former_uids: the modules that `planner` uses
        storage_steps: its rules for claims and snapshots, with `volumes` and `snapshots`
    additions      which objects only the cluster has; `helm_releases` then takes partial rollbacks out of the plan
    patch_review   whether the API server accepts the patched objects
    update_review  what an overwrite would change, and what no update can change
    overwrites     which conflicts belong to the accident, and which are later work
    claims         which data each claim will have
    remedies       the way to get each object that is left out; `dependencies` finds what the restored ones will lack
    obstacles      what is in the way; the plan is then made again, as if the allowed ones were gone
    undo_file      saves what is overwritten or deleted
    removal        removes an obstacle; `pending_deletions` does so before the writes, and `volume_writes` keeps the data
    executor       creates the missing objects in rounds, eight at a time; `object_writer` writes one object
        schedule, blocked_steps: which object comes before which, and which ones fail with another
    verification   looks whether every object is there and works, also those that were left to controllers
        successors, links, health: the modules that `verification` uses
    restore        runs all these, and `result_check` decides the exit status; `namespace_copy` makes its source for a copy
        backends: advice about a webhook or an aggregated API that does not answer

No journal is kept. The server records the field manager of an object: `backstay-unfinished` until the object has its status, its
owners and its former field managers back. So a second run continues where the first one ended, however that happened.
"""
