"""Notices deleted namespaces and definitions, whose deletion takes other objects along. It only reads etcd.

inventory   those that exist, and which of them have gone since the last look
contents    the objects that one of them had, and which of these are still missing
log         what this host remembers about deletions
look        one look at etcd, which brings the log up to date
summary     the one answer to "what was deleted?", for `status`, `kube lost`, the console and the notice

`backups.agent.extra_backup` saves the state before a deletion.
"""
