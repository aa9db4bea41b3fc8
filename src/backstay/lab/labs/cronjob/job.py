"""Runs the script of the lab's CronJob once, simulating the file system of its container.

No real container is used. Paths that are backed by a hostPath volume in cronjob.yaml are mapped to the volume's host
path. Other paths that a backup script typically uses are mapped into a temporary directory, because a real container
could not access those host files either.
"""

import os
import re
import signal
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from backstay.lab.cluster.scene import Scene
from backstay.lab.isolation import process_marks
from backstay.lab.shell import FOREIGN, sandbox_variables
from backstay.runtime import file_status

MANIFEST, LOG, REQUEST = "cronjob/cronjob.yaml", "cronjob/jobs.log", "job-request"
RUN_SECONDS = 60.0
_SEEN = ("/backup", "/scripts", "/etc/kubernetes", "/var/lib")
"""The container directories that a backup script typically uses. Paths under them are translated to local paths even if
no volume is mounted there.
"""


@dataclass(frozen=True, slots=True)
class Run:
    """The exit status and output of a job run."""

    status: int
    output: str


def run_job(scene: Scene, *, port: int | None = None, backup: Path | None = None, seconds: float = RUN_SECONDS) -> Run:
    """Run the backup job once. If given, `port` replaces etcd's client port and `backup` replaces the host's backup/ directory."""
    try:
        command, mounts = _read(scene.path(MANIFEST))
    except (OSError, ValueError, KeyError, TypeError, IndexError, yaml.YAMLError) as problem:
        return Run(1, f"{MANIFEST} cannot be run: {problem}")
    with tempfile.TemporaryDirectory(prefix="job-", dir=scene.place.behind) as container:
        scripts = Path(container) / "scripts"
        scripts.mkdir()
        host_paths = {inside: str(scene.path(outside.lstrip("/"))) for inside, outside in mounts.items()}
        if backup is not None:
            host_paths = {
                inside: str(backup) if host_path == str(scene.path("backup")) else host_path
                for inside, host_path in host_paths.items()
            }
        host_paths["/scripts"] = str(scripts)
        for path in file_status.glob(scene.path("cronjob"), "*.sh"):
            text = _mapped(path.read_text(errors="replace"), host_paths, container)
            if port is not None:
                text = text.replace(f":{scene.settings.ports['client']}", f":{port}")
            (scripts / path.name).write_text(text)
        words = [_mapped(word, host_paths, container) for word in command]
        return _run(words, container, _environment(scene, port), seconds)


def _run(words: list[str], directory: str, environment: dict[str, str], seconds: float) -> Run:
    """Run a command. On timeout, kill its process group and report the run as failed."""
    try:
        process = subprocess.Popen(
            words,
            cwd=directory,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            start_new_session=True,
        )
    except OSError as problem:
        return Run(1, str(problem))
    try:
        output, _ = process.communicate(timeout=seconds)
    except subprocess.TimeoutExpired:
        os.killpg(process.pid, signal.SIGKILL)
        output, _ = process.communicate()
        return Run(process.returncode, f"{output}\nthe job hung and was killed after {seconds:.0f} s")
    return Run(process.returncode, output)


def note(scene: Scene, name: str, run: Run) -> None:
    """Append the status of a job run and its last line of output to the simulated job log."""
    state = "Complete  1/1" if run.status == 0 else f"Failed    0/1  exit status {run.status}"
    last = run.output.strip().splitlines()[-1:] or [""]
    with scene.path(LOG).open("a") as log:
        log.write(f"{time.strftime('%Y-%m-%d %H:%M')}  {name:<24} {state}  {last[0][:120]}\n")


def _read(path: Path) -> tuple[list[str], dict[str, str]]:
    """Return the command and the hostPath mounts of the CronJob's container."""
    body: dict[str, Any] = yaml.safe_load(path.read_text("utf-8"))
    spec = body["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    container = spec["containers"][0]
    volumes = {volume["name"]: (volume.get("hostPath") or {}).get("path", "") for volume in spec.get("volumes") or ()}
    mounts = {
        mount["mountPath"].rstrip("/"): volumes.get(mount["name"], "") for mount in container.get("volumeMounts") or ()
    }
    words = [str(word) for part in ("command", "args") for word in container.get(part) or ()]
    if not words:
        raise ValueError("the container has no command")
    return words, {inside: outside for inside, outside in mounts.items() if outside}


def _mapped(text: str, host_paths: dict[str, str], container: str) -> str:
    """Replace the container paths in `text` with the corresponding local paths."""
    known = sorted({*host_paths, *_SEEN}, key=len, reverse=True)
    pattern = re.compile(rf"(?<![\w./-])({'|'.join(map(re.escape, known))})(?![\w.-])")
    return pattern.sub(lambda found: host_paths.get(found[1], f"{container}{found[1]}"), text)


def _environment(scene: Scene, port: int | None) -> dict[str, str]:
    kept = {name: text for name, text in os.environ.items() if not name.startswith(FOREIGN)}
    own = {
        "PATH": f"{scene.place.behind / 'bin'}{os.pathsep}{os.environ.get('PATH', os.defpath)}",
        process_marks.PROCESS: scene.settings.mark,
        **sandbox_variables(scene.place, scene.host),
    }
    if port is not None:
        own["BACKSTAY_ENDPOINTS"] = f"https://127.0.0.1:{port}"
    return {**kept, **own}
