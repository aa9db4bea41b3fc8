"""Gives the referee, which checks backstay's messages against the known facts, access to a real cluster in a test VM.
The VM uses the real systemd timer.
"""

import json
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

from tests.support.kubernetes.real_cluster import Host
from tests.support.referee.hearing import CONSOLE_PAGE

_PORT = 9188
_ALERTS = "/run/alerts"
_HOOK = f"""\
import http.server
class Hook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        with open("{_ALERTS}", "ab") as file:
            file.write(self.rfile.read(int(self.headers["Content-Length"])) + b"\\n")
        self.send_response(200)
        self.end_headers()
http.server.HTTPServer(("127.0.0.1", {_PORT}), Hook).serve_forever()
"""
_NO_RUN = "! systemctl list-jobs | grep backstay-etcd"
_LAST_END = "systemctl show --value -p ExecMainExitTimestampMonotonic backstay-etcd"


class ClusterStage:
    """Gives the referee, which checks backstay's messages against the known facts, access to a test VM.

    Alerts go to a webhook in the VM that stores them under /run. `doctor` skips its clock check because the VM has no
    time server.
    """

    doctor = "sudo backstay doctor --skip clock"
    excused: tuple[str, ...] = ()
    alert_address = f"http://127.0.0.1:{_PORT}/hook"

    def __init__(self, host: Host) -> None:
        self._host = host
        host.guest.write("/run/hook.py", _HOOK)
        host.check(f"touch {_ALERTS}; systemd-run --quiet python3 /run/hook.py")
        host.until(f"ss -ltn | grep -q :{_PORT}")

    def now(self) -> datetime:
        return datetime.fromtimestamp(int(self._host.check("date +%s")), UTC)

    def run_timer(self) -> None:
        """Wait until the timer has started a new scheduled run and that run has finished."""
        self._host.until(_NO_RUN)
        last = self._host.check(_LAST_END).strip()
        self._host.until(f'test "$({_LAST_END})" -gt {last}')
        self._host.until(_NO_RUN)

    def alerts(self) -> Sequence[Any]:
        return [json.loads(line) for line in self._host.check(f"cat {_ALERTS}").splitlines()]

    def type(self, host: str, line: str) -> str:
        return self._host.run(line).text

    def console_page(self, host: str) -> str:
        return self.type(host, CONSOLE_PAGE)
