"""A mock ssh. `ssh OPTIONS -- NAME COMMAND` runs the command locally with $HOSTS/NAME as the host's root directory.

Everything that the caller sends is logged to $HOSTS/NAME.sent. CUT=NAME:CALL drops the connection while the host is
running that call, and KILL=NAME:CALL kills the caller at that point.
"""

import os
import signal
import subprocess
import sys
import threading
from pathlib import Path


def main() -> None:
    name, command = sys.argv[sys.argv.index("--") + 1 :]
    root = Path(os.environ["HOSTS"], name)
    if not root.is_dir() or (root / "unreachable").exists():
        sys.exit(f"ssh: connect to host {name} port 22: No route to host")
    environment = {
        "PATH": os.environ["PATH"],
        "BACKSTAY_SANDBOX": str(root),
        "BACKSTAY_HOST_ROOT": str(root),
        "BACKSTAY_STATE_DIR": str(root / "var/lib/backstay"),
    }
    os.write(1, b"Welcome!")
    pipe = subprocess.PIPE
    session = subprocess.Popen(
        ["/bin/sh", "-c", command], env=environment, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL
    )
    threading.Thread(target=_forward_calls, args=(root, session), daemon=True).start()
    for line in session.stdout:
        sys.stdout.buffer.write(line)
        sys.stdout.flush()
    os._exit(session.wait())


def _forward_calls(root: Path, session: subprocess.Popen[bytes]) -> None:
    for line in sys.stdin.buffer:
        with Path(f"{root}.sent").open("ab") as sent:
            sent.write(line)
        session.stdin.write(line)
        session.stdin.flush()
        for fault in ("KILL", "CUT"):
            host, _, call = os.environ.get(fault, "").partition(":")
            if host == root.name and f'.{call}", "arguments"'.encode() in line:
                if fault == "KILL":
                    os.kill(os.getppid(), signal.SIGKILL)
                os._exit(255)
    session.stdin.close()


if __name__ == "__main__":
    main()
