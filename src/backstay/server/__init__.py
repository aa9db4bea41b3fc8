"""Serves a store over etcd's v3 API: gRPC, HTTP, and metrics. The store itself, its files and its log are in `store/`.

startup        opens a server from its settings; `store_server` runs it, and `shutdown` ends it
settings/      the flags of `serve`
listeners/     the sockets; `native/` or `grpcio/` speaks gRPC on them, and `http/` has the gateway and the metrics
calls/         the form in which a transport hands a call over
handler/       answers each call from the store
runner/        runs the store behind the server: checkpoints, compaction and passwords
"""
