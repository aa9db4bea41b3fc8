"""gRPC over HTTP/2 for clients: calls become bytes, and bytes become messages.

    frames.py   the frames of RFC 9113
    headers.py  the headers of a call
    session.py  one connection with its calls, without sockets and threads

`transport/connection.py` and `asynchronous/connection.py` send and receive the bytes.
"""
