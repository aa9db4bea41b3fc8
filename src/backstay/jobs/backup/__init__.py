"""The steps that `backup`, `archive` and `run` perform before and after a backup. The steps before it save data that
must be preserved, and the steps after it run checks and clean up.
"""
