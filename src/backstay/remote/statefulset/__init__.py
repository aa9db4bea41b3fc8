"""Implements --statefulset, which runs `doctor` and `recover` for an etcd in Kubernetes pods (docs/decisions/0095).
`remote.recovery` treats each volume as a host.

On the administrator's machine:

    workload       accesses the StatefulSet and its pods through the API server
    backups        finds the CronJob that backs it up
    job            builds the manifest of the Job that mounts a volume
    connection     starts the Jobs and opens a session in each
    selinux        checks whether a Job can safely mount a volume
    pod_control    stops and starts individual pods
    interference   detects settings and controllers that would undo a recovery
    replacement    replaces a member whose data was lost with its pod
    join_template  creates the single pod that joins the cluster
    driver         extends the multi-host recovery for pods
    diagnosis      finds the root cause and gives pod-specific advice
    pod_status     diagnoses the cluster if no Job can run
    replicas       diagnoses members that have no pod

In each Job:

    lifetime       terminates the Job when its session ends
    member_calls   queries the member and changes the cluster membership
    volume         finds etcd's settings and receives uploaded files
"""
