"""Implements `recover --hosts`, which automates the recovery steps that an operator would otherwise run on each host.

On the administrator's machine:

    observer         queries all hosts and builds the cluster state
    planner          creates the `plan` from the assessment of that state
    refusals         the errors for states that cannot be recovered
    driver           runs, resumes or rolls back the plan
    connections      tests the network before a member is stopped
    cluster_keys     compares the encryption keys of all hosts

On each host:

    inspection       reports the member's state and its recovery sources
    preview          plans the host's part before anything is stopped
    steps            idempotent steps to stop, bootstrap, join and roll back
    tunnels          enables a join if members accept only loopback clients
    encryption_keys  installs the keys that the API server needs for the recovered data
    journal          stores the host's copy of the plan
"""
