"""Interprets etcd keys and values as Kubernetes objects: names, envelopes, encryption at rest, typed protobuf and JSON.

    source --> objects (the cluster's objects at one revision) --> audit, compare, export, history --> printers
    objects --> read_only_api (kubectl on a backup)
    objects --> restore --> api_server (a running cluster)
    key, value --> keys (which object) --> encryption (plaintext) --> envelope (which encoding) --> decode (JSON as stored)
               --> conversion (JSON as the API server returns it)

`objects` is the entry point and reads a source; `audit`, `compare`, `export`, `history` and `restore` also read whole
sources. `api_server` connects to a cluster. Apart from decryption, decoding is a pure function of the input bytes. A
stored value may be malformed or malicious, in which case the result is an object with a `Problem`, never an exception.
"""
