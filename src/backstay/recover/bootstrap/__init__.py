"""Bootstraps a cluster on this host, from a snapshot or from the data that is left of a member.

old_cluster   the other members, and those that still run
survivors     the data that is left on each host, as one line
facts         everything that the plan needs
confirmation  requires that people and the other hosts agree
plan, steps   the plan, and each step with its rollback
later_writes  protects what etcd has stored during an interruption
verify        proves that the new etcd has everything
lost_changes  the keys that a restore lost
report        the report
"""
