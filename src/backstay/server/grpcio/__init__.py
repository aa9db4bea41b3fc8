"""The grpcio transport, which is loaded only if the native transport cannot be used.

`frontend` starts a grpcio server (`transport`) on an internal socket. One `multiplexer` per listen address forwards
gRPC connections to that server.
"""

import os

# grpcio reads these environment variables at import time. Disable its fork handlers, which can hang a process that
# spawns subprocesses, and its logging, which would appear on the user's terminal.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
