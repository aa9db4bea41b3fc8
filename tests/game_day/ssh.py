"""Stands in for ssh: `ssh OPTIONS -- NAME COMMAND` lets the fork server start a session on the host that $HOSTS/NAME describes.

The session takes over the input and the output of this process.
"""

import json
import os
import socket
import sys


def main() -> None:
    name = sys.argv[sys.argv.index("--") + 1]
    try:
        with open(f"{os.environ['HOSTS']}/{name}") as file:
            request = json.load(file)
    except FileNotFoundError:
        sys.exit(f"ssh: connect to host {name} port 22: No route to host")
    request |= {stream: f"/proc/{os.getpid()}/fd/{number}" for number, stream in enumerate(("in", "out", "err"))}
    with socket.socket(socket.AF_UNIX) as server:
        server.connect(request["server"])
        server.sendall(json.dumps(request).encode() + b"\n")
        _, status = server.makefile().readlines()
    sys.exit(255 if int(status) else 0)


if __name__ == "__main__":
    main()
