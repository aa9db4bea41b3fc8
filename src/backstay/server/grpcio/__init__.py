"""The transport over grpcio. It is loaded only if the native transport cannot be used.

`frontend` starts grpcio on an inner socket (`transport`). For each address, a `multiplexer` passes gRPC connections on to grpcio.
"""

import os

# grpcio reads these variables when it is loaded. Its fork handlers can hang a process that starts programs, and its own log
# lines would appear on the user's terminal.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
