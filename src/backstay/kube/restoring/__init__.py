"""Puts deleted objects back into a running cluster, through its API server: the work of `backstay kube restore`.

    planning  which objects of the source are missing, unchanged or different now    -> Plan
        choosing, judging, volumes, addresses: the modules that `planning` uses
    running   creates the missing objects in order, in rounds, eight at a time; `writing` writes one object

No journal is kept. The server records the field manager of an object: `backstay-unfinished` until the object has its status and its
former field managers back. So a second run continues where the first one ended, however that happened.
"""
