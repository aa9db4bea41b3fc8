"""Listen addresses, sockets, certificates and TLS handling, shared by the native and grpcio transports."""
