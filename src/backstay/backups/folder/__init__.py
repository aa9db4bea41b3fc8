"""Read a directory of snapshot files written by cron jobs or other tools.

* `scan` lists the files based on their names and headers.
* `timestamps` determines when each snapshot was taken.
* `clusters` groups the files by cluster based on their data.
* `survey` verifies each file.
* `choice` selects the file that a command reads.
"""
