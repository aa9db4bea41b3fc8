"""The steps that the `backup`, `archive` and `run` commands perform around a backup. They save data that must be
preserved beforehand, and run checks and clean up afterwards.
"""
