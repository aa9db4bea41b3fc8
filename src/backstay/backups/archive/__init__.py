"""The change archive: a follower copies every revision of a running etcd to a repository, in batches of a few seconds.

service         runs the follower until the process exits or has caught up
follower        decides when to write a batch and when to take a backup
member_reader   reads changes from one member, using `watch`, `revision_times` and `continuity`
batch_writer    writes the changes as batches
spool           stores the batches on this host
uploader        uploads batches and their key slots, and replaces any that the storage loses
other_hosts     finds another host's batches, so that a timer can leave archiving to that host
root_backup     represents this host's last backup, on which the batches build
daily_backup    takes a backup if there has been none for a day
store_keys      ends the chain if a new value uses an encryption key that the last backup does not list
lost_changes    compares the next backup with the batches to detect changes that etcd has lost
saved_history   checks whether a compaction would drop only changes that this host has saved
spool_reader    provides the records in the batches to the next backup
"""
