"""A lab shares the machine with a quiz and with a browser."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from backstay.lab.isolation import console_socket
from backstay.lab.state.directories import LabsDirectory
from backstay.lab.state.progress import edit_progress, read_progress


def test_no_change_of_the_progress_undoes_another(tmp_path: Path) -> None:
    def answer(question: str) -> None:
        with edit_progress(LabsDirectory(tmp_path)) as progress:
            progress.quiz[question] = 1

    with ThreadPoolExecutor(4) as terminals:
        list(terminals.map(answer, "12345678"))
    assert len(read_progress(LabsDirectory(tmp_path)).quiz) == 8


def test_one_console_at_a_time_gets_the_socket_of_the_shell() -> None:
    program = f"import os, {console_socket.__name__} as module; print(module.claim_socket(os.environ).getsockname())"
    with console_socket.open_socket({}) as outside:
        shell = {console_socket.VARIABLE: str(outside.fileno())}

        def console() -> subprocess.CompletedProcess[str]:
            return subprocess.run(
                [sys.executable, "-c", program], env=shell, pass_fds=[outside.fileno()], capture_output=True, text=True
            )

        assert console().stdout.strip() == str(outside.getsockname())
        console_socket.claim_socket(shell).detach()
        assert "another console is already running" in console().stderr
