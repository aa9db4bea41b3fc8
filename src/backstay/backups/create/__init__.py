"""Makes backups in a repository.

init             creates a repository
create           makes one backup, with its `settings`
comparison       sets up its check for a break, which stores holds through the `ledger`
lineage_choice   decides whether it leaves the lineage of the last one
live_snapshot    reads a running cluster
changed_records  finds the records to keep
host_state       the files that this host needs for the next backup
signing_keys     gives this host a key that the repository trusts
estimate         measures the size of one more backup
importer         turns snapshot files into backups
"""
