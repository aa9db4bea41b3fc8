"""`recover --hosts`: the steps of a recovery of several hosts, which a person would otherwise type on each of them.

On the administrator's machine:

    observer    asks all hosts, and makes the state for the verdict
    planner     turns the verdict into the `plan`; `refusals` has the errors for the other verdicts
    driver      carries the plan out, resumes it, or rolls it back
    connections tries the network for both, before a member is stopped

On each host:

    inspection  the state of the member, and its sources
    preview     the host's part of the plan, before anything is stopped
    steps       stop, bootstrap, join and undo; each may be repeated
    tunnels     for a join, if the members accept clients only on loopback addresses
    encryption_keys  gives the API server the keys that the recovered data needs; `cluster_keys` compares those of all hosts
    journal     the copy of the plan
"""
