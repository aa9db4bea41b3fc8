"""The fact sheet: a table of what `doctor` observed, with the same rows in every case. It is built by pure functions,
is not filtered by the rules, and does not identify a cause.

* `cells` defines the rows and a serialisable sheet that can be sent between hosts.
* `collector` builds the sheet from one host's facts.
* `relevance` decides when the sheet is displayed.
* `api_server` builds the rows for kubectl and the API server.
* `members` builds the rows for member responses, addresses and connections.
* `process` builds the rows for the etcd process, its last exit, its supervisor and its log.
* `load` builds the rows for fsync latency, requests, CPU and clients.
* `data` builds the rows for the data location, the remaining data and certificates.
"""

__all__: list[str] = []
