"""Create backups in a repository.

init             initialises a repository
create           takes one backup, configured by `settings`
comparison       sets up the history break check, which stores retention holds through `ledger`
lineage_choice   decides whether a backup starts a new lineage
live_snapshot    takes a snapshot of a running cluster
changed_records  determines which records to keep
host_state       manages the local files that this host needs for the next backup
state_files      reads, writes and locks files in the state directory
signing_keys     provides this host with a signing key that the repository trusts
estimate         measures the size of an incremental backup
importer         imports snapshot files as backups
"""
