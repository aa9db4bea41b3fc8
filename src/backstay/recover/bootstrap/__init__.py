"""Bootstraps a cluster on this host from a snapshot or from a member's surviving data.

* `old_cluster`: finds the other members and checks which are still running
* `survivors`: summarises each host's surviving data in one line
* `facts`: gathers the inputs for the plan
* `confirmation`: requires agreement from the operator and the other hosts
* `plan`, `steps`: the plan, and each step with its rollback
* `later_writes`: protects data that etcd stored while the recovery was interrupted
* `verify`: verifies that the new etcd contains all of the data
* `lost_changes`: lists the keys that the restore lost
* `report`: reports the result
"""
