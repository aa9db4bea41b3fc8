"""--statefulset: `doctor` and `recover` for an etcd in pods (docs/decisions/0095). Each volume is a host of `remote.recovery`.

On the administrator's machine:
    workload      the StatefulSet and its pods in the API server
    backups       the CronJob that backs it up
    job           the Job that mounts one volume; pure
    connection    starts the Jobs, and a session in each
    selinux       whether a Job may mount a volume
    pod_control   stops and starts single pods
    interference  what would undo a recovery
    replacement   replaces a member whose data has ended with its pod
    join_template makes the one pod that joins
    driver        what a recovery of pods adds to one of hosts
    diagnosis     one cause, and advice that fits pods
    pod_status    the diagnosis if no Job can run
    replicas      the diagnosis if members lack a pod
In each Job:
    lifetime      ends the Job with its session
    member_calls  asks its member, and changes the members
    volume        finds etcd's settings, and receives a file
"""
