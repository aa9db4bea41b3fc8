"""Collect performance data from a running etcd and diagnose why it is slow or unstable.

Both the log and the metrics are read. The log has timestamps but records only long delays, while the metrics count
every event since startup but have no timestamps.

* `counters`: the metrics that distinguish the possible causes
* `log_events`: stalls, elections and restarts in the last hour of the log
* `history`: samples saved by `run`, which show when counters increased
* `member`: all data collected about one member
* `episodes`: whether a problem is ongoing, recurring or over
* `symptoms`: the effects on clients, which determine the exit status
* `diagnosed_causes`: the rules that attribute symptoms to a cause
"""

__all__: list[str] = []
