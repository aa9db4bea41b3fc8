"""The native transport: a Rust thread handles sockets, TLS, HTTP/2 and gRPC without Python's global lock (`native/src/wire`).

    clients -- wire (Rust) --batch of calls--> inbox -- handler
                  \\--bytes of HTTP/1.1--> `server/http`

Python reads certificate files, checks the names of clients, writes the log and serves HTTP/1.1. `frontend` starts and stops the
wire, `inbox` gets the batches, and `notices` answers questions of the wire about its clients. `server/grpcio` is the alternative.
"""

from backstay.server.native.frontend import NativeFrontend

__all__ = ["NativeFrontend"]
