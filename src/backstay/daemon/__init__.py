"""The process behind `backstay run`: it starts `backups.agent` with the settings of backstay.toml, under a lock.

`single_run` does what is due, and `service` repeats that every minute.
"""
