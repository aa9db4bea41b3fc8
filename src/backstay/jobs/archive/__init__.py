"""The archive: a follower copies every revision of a running etcd into a repository, in batches of a few seconds.

working      runs the follower until its process ends
following    the follower: it decides when to write a batch, and when to make a backup
members      reads the changes from one member: `watch` has the records, `seconds` their times, `continuity` the proof
tail         writes these changes as batches
spool        keeps the batches on this host
sending      copies the batches and their `slots` to the repository, and replaces those that the storage loses
trust        notices new writers and recipients
roots        the last backup of this host, which the batches continue
basing       makes a backup if there is none that the batches could continue
daily        makes a backup if nobody else has made one for a day
store_keys   ends the history if the last backup does not name the key of a newer value
spooled      gives the records of the batches to the next backup
"""
