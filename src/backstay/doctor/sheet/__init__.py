"""The fact sheet: what doctor has seen, in the same rows for every case. No rule filters it, and it names no cause. Pure.

cells        the rows, and the sheet as a value that can travel between hosts
collector    the sheet for the facts of one host
relevance    when a screen shows it
api_server   the rows of kubectl and the API server
members      the answers, addresses and connections of the members
process      how etcd runs or has ended, what starts it, and its log
load         syncs, requests, processor and clients
data         where the data lies, what is left of it, and the certificates
"""

__all__: list[str] = []
