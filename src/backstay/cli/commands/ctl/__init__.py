"""`backstay ctl`: the common etcdctl commands, implemented with backstay's own client so that no etcdctl binary is
needed.

Command names, flags, output, exit statuses and the use of stdout and stderr mostly match etcdctl 3.7, so scripts can
replace `etcdctl` with `backstay ctl`. backstay also supports `-w yaml` and, for most commands that make changes,
`--dry-run`. It explains the cause of a timeout, where etcdctl only reports an exceeded deadline.

`command_table.py` lists the commands, and `decorator.py` contains their shared code.
"""

__all__: list[str] = []
