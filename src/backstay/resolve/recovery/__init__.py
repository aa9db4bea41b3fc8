"""Prepares `doctor` and `recover` with what this host and its backstay.toml know.

doctor_search       where `doctor` looks
configured_backups  the cluster of backstay.toml that has the address of an etcd, and its backups
own_backups         the backups that this host remembers of its own etcd
login               the user and the password for the etcd of this host
sources             everything from which `recover` could restore
choice              the source of the plan, from the options
host                the recovery of one host, for a person and for --hosts
jobs                what `recover` checks and does on one host; `later_pki` brings only the saved keys back
ending              carries any recovery out, records it, and backs up; `backup` makes that backup
repair              `doctor` and `doctor --fix` on one host, for a person and for --hosts
"""
