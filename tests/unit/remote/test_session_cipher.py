"""Whoever records both directions of a session, as sudo does with `log_input` and `log_output`, reads no argument and no result."""

import base64
import os
import sys
from pathlib import Path

from backstay.remote.session import Session
from backstay.remote.ssh import Caller, RemoteHost
from backstay.runtime.clock import SystemClock

SECRET = "AGE-SECRET-KEY-1-OPENS-EVERY-BACKUP"
HOST = f"""
import os
from backstay.remote.session import Session, serve
from {__name__} import echo
serve(Session(os.environ, 1, print), [echo], 0)
"""


def echo(session: Session, text: str) -> str:
    return text


def test_a_recorded_session_does_not_show_a_secret(tmp_path: Path) -> None:
    recorded = ("sh", "-c", 'tee "$0/input" | "$1" -c "$2" | tee "$0/output"', str(tmp_path), sys.executable, HOST)
    caller = Caller(
        environment={**os.environ, "PYTHONPATH": str(Path(__file__).parents[3])},
        clock=SystemClock(),
        password=lambda *_: None,
        show_phase=print,
        warn=print,
    )
    with RemoteHost("cp1", recorded, caller) as host:
        assert host.call(echo, SECRET) == SECRET
    log = (tmp_path / "input").read_bytes() + (tmp_path / "output").read_bytes()
    assert b'"call"' in log and b'"result"' in log
    assert SECRET.encode() not in log
    assert not any(base64.b64encode(SECRET[start : start + 24].encode()) in log for start in range(3))
