"""The change archive, which stores every revision between two backups for point-in-time recovery
(docs/formats/repository.md, section 11).

    timeline    what a repository can restore and where the gaps are; the main entry point
    batches     data files of class `log`, each with a range of revisions and signed metadata
    notes       the signed metadata in each batch
    index       finds the batches that follow a backup by their names
    chains      orders those batches and determines which are valid
    windows     the restorable range after one backup
    reader      reads those ranges from the next backup or from the batches
    spans       the gap-free time ranges shown by `backstay list`
    garbage     finds unneeded batches, for `sweep` and `copy`
    moments     reads a point in time between two backups as if it were a backup
    history     adds all records since the previous backup to a new backup
"""
