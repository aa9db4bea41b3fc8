r"""The native transport, in which a Rust thread (the "wire", `native/src/wire`) handles sockets, TLS, HTTP/2 and gRPC
without holding the GIL.

    clients -- wire (Rust) --batch of calls--> inbox -- handler
                  \--bytes of HTTP/1.1--> `server/http`

Python reads the certificate files, checks client names, writes log messages and serves HTTP/1.1. `frontend` starts and
stops the Rust thread, `inbox` receives batches of calls, and `notices` handles connection events. The fallback
transport is `server/grpcio`.
"""

from backstay.server.native.frontend import NativeFrontend

__all__ = ["NativeFrontend"]
