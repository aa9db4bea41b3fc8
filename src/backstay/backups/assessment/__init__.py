"""Assess whether a backup can restore its cluster, by checking that it is current, readable and complete.

* `checks` assesses a backup while it is being taken, when the data and files are available.
* `readable` checks that the backup's values can be decrypted with the keys that it contains.
* `lost_files` compares the backup's manifests and keys with those in the previous backup.
* `findings` describes the result for the commands that display it.
* `last_report` stores the details of the last result, which stay on the host because they name Secrets and files.
"""
