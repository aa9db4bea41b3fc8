"""A client-side implementation of gRPC over HTTP/2 that encodes calls and decodes messages without doing any I/O.

    frames.py   HTTP/2 frames (RFC 9113)
    headers.py  request and response headers
    session.py  the state of one connection and its calls

`transport/connection.py` and `asynchronous/connection.py` send and receive the bytes.
"""
