"""The steps that `backup`, `archive` and `run` perform around a backup. They save what must be preserved beforehand,
and run checks and clean up afterwards.
"""
