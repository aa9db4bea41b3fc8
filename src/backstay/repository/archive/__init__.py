"""The archive: every revision between two backups, so that any moment can be restored (docs/formats/repository.md, 11).

timeline    what a repository can restore, and where its gaps are; every command asks this module
batches     runs of class `log` that follow a backup: some seconds of records, and signed notes
notes       the signed facts in each batch
index       finds the batches of a backup by their names
chains      puts these batches in order, and decides which of them count
windows     the moments after one backup
reader      reads the windows, from the next backup or from the batches
spans       the times without a gap, for `backstay list`
garbage     the batches that no state needs, for `sweep` and `copy`
moments     reads the records of a moment between two backups like the records of a backup
history     gives a new backup all records since the last one
"""
