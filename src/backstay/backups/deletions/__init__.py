"""Notices deleted namespaces and definitions, which take other objects along, and mass deletions. It only reads etcd.

changes      what etcd has changed since the last look
inventory    the namespaces and definitions that exist, and which of them have gone
contents     the objects that one of them had, and which of these are still missing
log          the record of each deletion, with its last saved state
look         one look at etcd, which brings the log up to date
summary      the one answer to "what was deleted?", for `status`, `kube lost`, the console and the notice
last_states  gives the warning about a mass deletion the state of its record

`backups.agent.extra_backup` finds that state in the archive, or saves it.
"""
