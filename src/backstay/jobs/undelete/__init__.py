"""Finds and restores deleted Kubernetes objects. Implements `kube lost` and `kube restore`, except for their user
interface.

    request            the options of `kube restore`
    caller             reporting, prompts, and the options repeated in suggested commands
    job                one restore: selects the restore point, plans, and applies the plan with `kube.restore`
    selection_restore  resolves the request's selection at a restore point
    whole_accident     extends the selection to the whole incident
    state_finder       finds the restore point before the incident, using `repository_search` or
                       `folder_search`, and `recent_losses`
    copy_search        searches each of the cluster's repositories and picks the best result
    relevance          determines which days of the change archive a search can skip
    state_read         builds the name of the restore point for later commands
    last_minutes       saves changes that exist only in etcd, to the archive or with `history_backup`
    object_history     reads all retained versions of one object
    kept_objects       reads all retained versions of all objects
    source_deletions   lists the namespaces and CRDs deleted in the last week
"""
