"""Addresses, sockets, certificates and TLS, for both transports."""
