"""A mock of `kubectl exec JOB -- backstay --remote-session` that reads the session's environment from $JOBS/JOB.json.

If that file sets WRAPPER, the session is started through the wrapper command.

Two environment variables inject faults. Each watches the data exchanged with the session for the pod POD, in both
directions:

* KILL=POD:TEXT kills the calling command and all of its sessions when a line contains TEXT.
* CRASH=POD:PATTERN:VICTIM kills etcd in the pod VICTIM as soon as the data matches PATTERN.
"""

import json
import os
import re
import signal
import subprocess
import sys
import threading
import urllib.request
from pathlib import Path
from typing import IO


def main() -> None:
    job = sys.argv[sys.argv.index("--") - 1]
    variables = json.loads(Path(os.environ["JOBS"], f"{job}.json").read_text())
    pod, _, text = os.environ.get("KILL", "").partition(":")
    crashes = re.findall(r"([^:]+):(.+):(.+)", os.environ.get("CRASH", ""))

    def forward(source: IO[bytes], target: IO[bytes]) -> None:
        seen = b""
        for line in source:
            seen += line
            if pod and pod in job and text.encode() in line:
                os.killpg(0, signal.SIGKILL)
            if crashes and crashes[0][0] in job and re.search(crashes[0][1].encode(), seen, re.DOTALL):
                crash(crashes.pop()[2])
            target.write(line)
            target.flush()
        target.close()

    command = [*filter(None, [variables.get("WRAPPER")]), sys.executable, "-m", "backstay", "--remote-session"]
    variables["BACKSTAY_SANDBOX"] = os.environ["BACKSTAY_SANDBOX"]
    session = subprocess.Popen(command, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    threading.Thread(target=forward, args=(sys.stdin.buffer, session.stdin), daemon=True).start()
    forward(session.stdout, sys.stdout.buffer)
    os._exit(session.wait())


def crash(pod: str) -> None:
    server = json.loads(Path(os.environ["KUBECONFIG"]).read_text())["clusters"][0]["cluster"]["server"]
    urllib.request.urlopen(f"{server}/crash/{pod}", b"").close()


if __name__ == "__main__":
    main()
