"""Stands in for `systemctl`, `journalctl` and `ssh`: hands its arguments and its streams to `Site`, which answers with a status."""

import json
import os
import socket
import sys

with socket.socket(socket.AF_UNIX) as site:
    site.connect("/opt/site/programs.sock")
    request = {"machine": socket.gethostname(), "words": [os.path.basename(sys.argv[1]), *sys.argv[2:]]}
    socket.send_fds(site, [json.dumps(request).encode()], [0, 1, 2])
    os.close(0)
    os.close(1)
    sys.exit(int(site.recv(8) or 255))
