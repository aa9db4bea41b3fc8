"""Opens clusters, repositories, copies, sources and servers by the names that people type.

The command line, the library and the pytest plugin all use this package, so that the same checks apply everywhere. It does not use
the terminal: notes go to a `Reporter`, and callers pass functions for questions.

    clusters          the connection to a running etcd, from the options and from this host
    decryption_keys   the keys for values that are encrypted at rest
    etcd_program      the etcd that a drill starts
    identities        the identities for encrypted backups
    repository_names  the names that backstay.toml gives to repositories and clusters
    repositories      a repository with its identities, compared with the last state that this host remembers
    sources           anything with keys: a file, a data directory, a running etcd, a backup in a repository
    buckets           a snapshot that another program has put into a bucket
    servers           a server of a store, or of a backup

The other modules support these. The work of a command belongs in `jobs`.
"""
