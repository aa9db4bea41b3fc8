"""Prepares `doctor` and `recover` with what this host and its backstay.toml know.

doctor_search       where `doctor` looks
own_backups         the backups that this host remembers of its own etcd
sources             everything from which `recover` could restore
choice              the source of the plan, from the options
host                the recovery of one host, for a person and for --hosts
jobs                what `recover` checks and does on one host; `later_pki` brings only the saved keys back
executor            carries any recovery out, records it, and backs up; `backup` makes that backup
repair              `doctor` and `doctor --fix` on one host, for a person and for --hosts
"""
