"""The archive: a follower copies every revision of a running etcd into a repository, in batches of a few seconds.

service        runs the follower until its process ends, or until it has caught up
follower       the follower: it decides when to write a batch, and when to make a backup
member_reader  reads the changes from one member: `watch` has the records, `revision_times` their times, `continuity` the proof
batch_writer   writes these changes as batches
spool          keeps the batches on this host
uploader       copies the batches and their key slots to the repository, and replaces those that the storage loses
other_hosts    finds the batches of another host, to which a timer leaves the archive
root_backup    the last backup of this host, which the batches continue
daily_backup   makes a backup if nobody else has made one for a day
store_keys     ends the history if the last backup does not name the key of a newer value
lost_changes   compares the next backup with the batches, to find changes that etcd has lost
saved_history  checks whether a compaction would drop only changes that this host has saved
spool_reader   gives the records of the batches to the next backup
"""
