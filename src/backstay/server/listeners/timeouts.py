"""How long a server waits for clients that connect, but send nothing or too little.

Refer to these as `timeouts.NAME` and do not import the names, so that tests can change them.
"""

HANDSHAKE_SECONDS = 10.0
"""The time for the TLS handshake, as in etcd. A client has the same time to send enough bytes to show its protocol."""
SILENCE_SECONDS = 120.0
"""How long a new client may send nothing."""
