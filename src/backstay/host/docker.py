"""Runs Docker commands on a host. The binary is looked up under the host's root, so an alternative root never uses this
machine's `docker`.
"""

import os
import shutil

from backstay import errors
from backstay.errors.suggest import READ_ONLY, suggest
from backstay.errors.unknown import Maybe, Unknown
from backstay.host.commands import run_command
from backstay.host.interface import Host

ANSWER_SECONDS = 30.0
_DIRECTORIES = ("/usr/local/bin", "/usr/bin", "/snap/bin")


def run_docker(host: Host, *words: str, timeout: float | None = None) -> str:
    """Run a `docker` command and return its output. Raises `HostRefused` on failure."""
    return _run(host, "docker", words, timeout)


def run_compose(host: Host, *words: str) -> None:
    """Run `docker compose`, falling back to the standalone `docker-compose`. Raises `HostRefused` on failure."""
    try:
        run_docker(host, "compose", "version", timeout=ANSWER_SECONDS)
    except errors.HostRefused:
        _run(host, "docker-compose", words, None)
    else:
        run_docker(host, "compose", *words)


def is_container_running(host: Host, name: str) -> Maybe[bool]:
    """Check whether a Docker container is running. A paused or restarting container counts as running. Return `Unknown`
    if `docker inspect` fails.
    """
    try:
        words = ("inspect", "--type", "container", "--format", "{{.State.Running}}", name)
        return run_docker(host, *words, timeout=ANSWER_SECONDS).strip() != "false"
    except errors.HostRefused as problem:
        inspect_command = suggest(READ_ONLY, "sudo docker ps --all")
        return Unknown(
            what=f"the state of container {name}", why=f"{problem.what}: {problem.why}", inspect_command=inspect_command
        )


def _run(host: Host, name: str, words: tuple[str, ...], timeout: float | None) -> str:
    program = shutil.which(name, path=os.pathsep.join(str(host.path(path)) for path in _DIRECTORIES))
    if program is None:
        raise errors.HostRefused(f"cannot run {name}", why="it is not installed in any of the standard locations")
    done = run_command([program, *words], variables=("DOCKER_*",), timeout=timeout)
    if done.returncode != 0:
        raise errors.HostRefused(
            f"{name} rejected the `{words[0]}` command",
            why=done.stderr.strip(),
            next_step="check that Docker is running and that the container exists: `sudo docker ps --all`",
        )
    return done.stdout
