"""Resolve user-supplied names to clusters, repositories, destinations, sources and servers, and open them.

The CLI and the library both use this package, so the same checks apply to both. It does not use the terminal: messages
go to a `Reporter`, and callers pass callbacks for prompts.

    clusters          the connection to a running etcd, based on the options and this host
    decryption_keys   the keys for values that are encrypted at rest
    etcd_program      the etcd binary used for drills
    identities        the private keys for encrypted backups
    repository_names  the repository and cluster names defined in backstay.toml
    repositories      a repository with its identities, checked against this host's saved state
    sources           any source of etcd keys: a file, a data directory, a running etcd or a backup
    buckets           a snapshot that another tool has uploaded to a bucket
    servers           a server for an embedded database or a backup

The remaining modules are helpers. Command logic belongs in `jobs`.
"""
