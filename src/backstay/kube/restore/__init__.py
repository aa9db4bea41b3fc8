"""Puts deleted objects back into a running cluster, through its API server: the work of `backstay kube restore`.

    planner        which objects of the source are missing, unchanged or different now    -> Plan
        selection, conflicts, volumes, service_addresses: the modules that `planner` uses
    executor       creates the missing objects in order, in rounds, eight at a time; `object_writer` writes one object
    verification   looks whether every object is there and works, also those that were left to controllers
        successors, links, health: the modules that `verification` uses
    restore        runs all three, and decides the exit status

No journal is kept. The server records the field manager of an object: `backstay-unfinished` until the object has its status and its
former field managers back. So a second run continues where the first one ended, however that happened.
"""
