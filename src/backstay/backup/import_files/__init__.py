"""Imports existing backup files into a repository.

`scan` lists the files, `timestamps` reads their times, and `importer` makes a backup of each.
"""
