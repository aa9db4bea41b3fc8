"""The steps that `backup`, `archive` and `run` perform before and after a backup: saving data first, then checking and
cleaning up.
"""
