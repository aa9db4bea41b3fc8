"""Puts deleted objects back into a running cluster, through its API server: the work of `backstay kube restore`.

    planner        which objects of the source are missing, unchanged or different now    -> Plan
        selection, conflicts, volumes, service_addresses: the modules that `planner` uses
    additions      which objects only the cluster has; `helm_releases` then takes partial rollbacks out of the plan
    undo_file      saves what is overwritten or deleted
    executor       creates the missing objects in order, in rounds, eight at a time; `object_writer` writes one object
    verification   looks whether every object is there and works, also those that were left to controllers
        successors, links, health: the modules that `verification` uses
    restore        runs all these, and decides the exit status; `namespace_copy` makes its source for a copy

No journal is kept. The server records the field manager of an object: `backstay-unfinished` until the object has its status and its
former field managers back. So a second run continues where the first one ended, however that happened.
"""
