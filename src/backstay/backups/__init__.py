"""Makes, keeps, checks and restores backups.

create/      creates a repository, and one backup in it
plain/       backups as dated, ordinary files
archive/     every change between two backups
companions/  the certificates and configuration that a restore needs beside etcd's data
assessment/  judges each backup: current, readable and complete
folder/      verifies a folder of other tools' snapshot files, and chooses one of them
restore/     restores, verifies and drills a backup
retention/   decides which backups stay, and prunes the others
room/        keeps the room on a disk that scheduled backups need
all_copies/  one backup in all its places: lists, tags, holds and deletes it
copy/        copies a repository to another storage
repair/      repairs a damaged repository
agent/       does all this on schedule, and reports on it: `backstay run`, `status` and `report`
deploy/      the systemd units and Kubernetes objects that start the agent
"""
