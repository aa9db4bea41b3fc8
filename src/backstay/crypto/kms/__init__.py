"""A client for Kubernetes KMS plugins. This is the only part of `crypto` that uses gRPC."""

import os

# grpcio reads these environment variables at import time (see `server.grpcio`).
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
