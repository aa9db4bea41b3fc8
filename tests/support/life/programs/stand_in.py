"""A mock `systemctl`, `journalctl` and `ssh`. It passes its arguments and standard streams to the test's `Site`, which
returns the exit status.
"""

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
