"""Serve the embedded database over etcd's v3 API: gRPC, HTTP and metrics. The database, its files and its WAL are in
`store/`.

    startup        opens a server from its settings; `store_server` runs it, and `shutdown` stops it
    settings/      the flags of `serve`
    listeners/     the sockets; `native/` or `grpcio/` implements gRPC, and `http/` the gateway and metrics
    calls/         the interface through which a transport passes calls to the handler
    handler/       handles each call using the database
    runner/        runs the database behind the server: checkpoints, compaction and passwords
"""
