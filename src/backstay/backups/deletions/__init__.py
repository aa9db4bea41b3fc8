"""Detect mass deletions and the deletion of namespaces and CRDs, which cascades to other objects. This package only
reads from etcd.

    changes      reads the keys that changed since the last check
    inventory    tracks which namespaces and CRDs exist and which were deleted
    contents     finds the objects of a deleted namespace or CRD, and which are still missing
    log          records each deletion and where the data from before it is saved
    scanner      checks etcd once and updates the log
    summary      summarises deletions for `status`, `kube lost`, the console and notices
    last_states  adds the last restore point before a mass deletion to its warning
    lacks        warns that a restore point is missing deleted objects

`backups.agent.extra_backup` finds the data from before a deletion in the change archive, or saves it.
"""
