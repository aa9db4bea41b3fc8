"""Timeouts for clients that connect but do not send enough data.

Access these values as `timeouts.NAME` instead of importing them, so that tests can patch them.
"""

HANDSHAKE_SECONDS = 10.0
"""The TLS handshake timeout, as in etcd. It also limits how long a client may take to send enough bytes for protocol detection."""
SILENCE_SECONDS = 120.0
"""How long a new connection may remain idle before sending its first byte."""
