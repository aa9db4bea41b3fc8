"""Prepares the inputs of `doctor` and `recover` from this host's state and its backstay.toml.

* `doctor_search` lists the locations that `doctor` searches.
* `own_backups` lists the backups of the local etcd that this host has recorded.
* `sources` lists all sources from which `recover` could restore.
* `choice` selects the source for the plan, based on the options.
* `host` recovers one host, either directly or through --hosts.
* `jobs` contains the checks and actions of `recover` on one host.
* `later_pki` restores only the saved keys.
* `executor` performs a recovery, records it and takes a backup.
* `backup` takes the backup that follows a recovery.
* `repair` runs `doctor` and `doctor --fix` on one host, either directly or through --hosts.
"""
