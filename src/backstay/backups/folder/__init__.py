"""A folder of snapshot files, as cron and other tools leave it.

scan         lists the files, by their names and beginnings
timestamps   reads their times
clusters     sorts them into clusters, by their data
survey       verifies each file
choice       chooses the file that a command reads
"""
