"""What etcd's keys and values mean to Kubernetes: names, envelopes, encryption at rest, typed protobuf, JSON.

    source --> objects (what a cluster had at one revision) --> audit, compare, export, history --> printers
    objects --> read_only_api (kubectl on a backup)
    objects --> restore --> api_server (a living cluster)
    key, value --> keys (which object) --> encryption (plain bytes) --> envelope (which encoding) --> decode (JSON as stored)
               --> conversion (JSON as the API server returns it)

`objects` is the entry point and reads a source; `audit`, `compare`, `export`, `history` and `restore` also read whole sources.
`api_server` talks to a cluster. All other modules are pure: they take bytes and return values. A stored value may hold anything,
even hostile bytes: the result is then an object with a `Problem`, never an exception.
"""
