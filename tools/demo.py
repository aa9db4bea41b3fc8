"""`make demo`: a control plane is backed up, loses its database, and comes back with every write.

The control plane is that of the labs, in a temporary directory: `backstay serve` is its etcd, and stand-ins are its kubelet and its
API server. Every `$ backstay ...` line is really run. The demo waits for events and not for times, and passes none of the user's
variables on. It ends with status 1 if a step does not do what the story says.
"""

from __future__ import annotations

import os
import random
import re
import signal
import subprocess
import sys
import tempfile
import textwrap
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from backstay.errors import BackstayError
from backstay.lab.cluster import control_plane
from backstay.lab.cluster.launcher import start_supervisor, stop_supervisor
from backstay.lab.cluster.scene import Scene, digests
from backstay.lab.cluster.settings import make_settings, python_path
from backstay.lab.isolation import process_marks
from backstay.lab.state.directories import LabDirectory
from backstay.recover.sources.member import PUBLISHED

ORDERS = 20
PATIENCE_SECONDS = 300.0
NEXT = """\
Try next
  backstay lab                          ten broken clusters to repair yourself
  sudo backstay snapshot save etcd.db   on a control plane of your own: it only reads etcd
README.md shows how to install backstay, and `backstay` alone lists the main steps."""
_TABLES = re.compile(r"^(?:STEP|RESOURCE) .*(?:\n.+)*", re.MULTILINE)
_WIDTH = 120


class StoryBroken(Exception):
    """A step did not do what the story says."""


def main() -> int:
    """Tell the story; returns the exit status."""
    search_path = os.environ.get("PATH", os.defpath)
    with tempfile.TemporaryDirectory(prefix="backstay-demo-", ignore_cleanup_errors=True) as directory:
        os.environ.clear()
        os.environ.update(python_path(), PATH=search_path, HOME=directory, TMPDIR=directory)
        try:
            with running_host(Path(directory).resolve()) as host:
                tell(host)
        except (StoryBroken, BackstayError, TimeoutError) as problem:
            sys.stderr.write(f"demo: {problem}\n")
            return 1
    return 0


@contextmanager
def running_host(directory: Path) -> Iterator[Scene]:
    """A control plane with the data of a small shop. Its processes end with the block, or with this process."""
    place = LabDirectory(directory)
    place.make()
    settings = make_settings(place, None, port_names=("client", "peer", "api-server"), scheme="https", look_seconds=0.3)
    start_supervisor(place, is_owned=True)
    try:
        host = Scene(place, settings)
        control_plane.lay_out(host, "before")
        control_plane.write_manifests(host)
        host.wait_for(lambda: host.api_server_status() == 200, PATIENCE_SECONDS, "the API server is not ready")
        with host.client(seconds=PATIENCE_SECONDS) as client:
            client.kv.delete_range(PUBLISHED)  # it has the CA of the cluster in which the shop's data was made
        for name in ("mnt", "etc/backstay"):
            host.path(name).mkdir()
        yield host
    finally:
        stop_supervisor(place)


def tell(host: Scene) -> None:
    """The story, in order."""
    say("A small control plane runs in a temporary directory. Its kubelet and API server are stand-ins.")

    say("\n=== 18:00  The first backup")
    take_orders(host, range(ORDERS))
    backstay(host, "config", "init", "--to", "/mnt/backups")
    backstay(host, "run", "--once")

    say(f"\n=== 18:30  The shop takes {ORDERS} more orders. Then the disk destroys etcd's database")
    take_orders(host, range(ORDERS, 2 * ORDERS))
    before = objects(host)
    destroy_database(host)
    backstay(host, "doctor", statuses=(4,))

    say("\n=== 18:32  The recovery")
    backstay(host, "recover", "--yes", "--quiet", statuses=(0, 3))

    say("\n=== 18:33  What was lost?")
    after = objects(host)
    if lost := [key for key, digest in before.items() if after.get(key) != digest]:
        raise StoryBroken(f"{len(lost)} objects are missing or changed, such as {lost[0]}")
    say(f"Nothing. All {len(before)} objects are as they were at 18:30, also the {ORDERS} orders that no backup had.")
    say(f"\n{NEXT}")


def take_orders(host: Scene, numbers: range) -> None:
    """Write one ConfigMap for each number."""
    with host.client(seconds=PATIENCE_SECONDS) as client:
        for number in numbers:
            client.kv.put(*control_plane.config_map("production", f"order-{number:02}", {"paid": "yes"}))


def objects(host: Scene) -> dict[str, str]:
    """The hash of every object in the running etcd."""
    with host.client(seconds=PATIENCE_SECONDS) as client:
        return digests(client)


def destroy_database(host: Scene) -> None:
    """Kill etcd, and overwrite its database, as a failing disk does. The kubelet then starts etcd in vain."""
    etcd = Scene(host.place, host.settings).running("etcd")
    if etcd is None:
        raise StoryBroken("etcd does not run")
    process_marks.signal_marked(etcd.pid, host.settings.mark, signal.SIGSTOP)
    with (host.path(control_plane.DATA) / "member/snap/db").open("r+b") as database:
        database.write(random.Random(1).randbytes(os.fstat(database.fileno()).st_size))
    process_marks.signal_marked(etcd.pid, host.settings.mark, signal.SIGKILL)

    def has_failed_to_start() -> bool:
        containers = Scene(host.place, host.settings).containers
        return any(each.pod == "etcd" and each.attempt > etcd.attempt and each.ended for each in containers)

    host.wait_for(has_failed_to_start, PATIENCE_SECONDS, "etcd starts on a destroyed database")


def backstay(host: Scene, *arguments: str, statuses: Sequence[int] = (0,)) -> None:
    """Run a command on the host, and show it with its result. Absolute paths are below the host's directory."""
    say(f"$ backstay {' '.join(arguments)}")
    words = [f"{host.host}{word}" if word.startswith("/") else word for word in arguments]
    own = {"BACKSTAY_HOST_ROOT": str(host.host), "BACKSTAY_STATE_DIR": str(host.path("var/lib/backstay"))}
    done = subprocess.run(
        [sys.executable, "-P", "-m", "backstay", *words],
        cwd=host.path("etc/backstay"),
        env=os.environ | own,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    say(abridged(done.stdout.replace(str(host.host), "")))
    if done.returncode not in statuses:
        raise StoryBroken(f"`backstay {arguments[0]}` ended with status {done.returncode}:\n{done.stderr}")


def abridged(printed: str) -> str:
    """A report without empty lines and long tables. Doctor's lines are wrapped again, because their paths are shorter now."""
    lines = re.sub(r"\n {7}(?=\S)", " ", _TABLES.sub("", printed)).splitlines()
    wrapped = (textwrap.fill(line, _WIDTH, subsequent_indent=" " * 7, break_on_hyphens=False) for line in lines)
    return "\n".join(filter(None, wrapped))


def say(text: str) -> None:
    """Show text at once, also through a pipe."""
    print(text, flush=True)


if __name__ == "__main__":
    sys.exit(main())
