"""`backstay ctl`: etcdctl's daily commands over our own client, so that no etcdctl binary is needed.

Names, flags, output, exit statuses and the split between stdout and stderr are those of etcdctl 3.7; scripts may replace
`etcdctl` by `backstay ctl`. Additions: `--dry-run` for every change, `-w yaml`, and an explanation
where etcdctl only reports a passed deadline. `command_table.py` lists the commands, and `decorator.py` has their common part.
"""

__all__: list[str] = []
