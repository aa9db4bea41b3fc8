"""Create, retain, verify and restore backups.

create/      initialises a repository and takes a backup
plain/       stores backups as ordinary timestamped files
archive/     archives every change between backups
deletions/   detects deletions so that the deleted data can be preserved
companions/  handles the certificates and configuration that a restore needs
assessment/  checks whether each backup is current, readable and complete
folder/      verifies a directory of third-party snapshots and selects one
restore/     restores, verifies and test-restores a backup
retention/   applies the retention policy and prunes expired backups
room/        keeps enough disk space free for scheduled backups
all_copies/  lists, tags, holds and deletes a backup across all destinations
copy/        copies a repository to other storage
repair/      repairs a corrupt repository
agent/       schedules these tasks: `backstay run`, `status` and `report`
deploy/      generates the systemd units and Kubernetes objects for the agent
"""
