"""Retention holds and pins, which protect backups from deletion, plus the maintenance lease and the merging of data files."""
