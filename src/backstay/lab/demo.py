"""The sample cluster and scripted walkthrough for `backstay demo`.

The demo reuses the control plane from the training labs: `backstay serve` acts as etcd, and the API server is
simulated. It runs in a temporary directory on the host's network, so that a browser can reach the console. A connection
filter (`fence`) prevents the demo from contacting other servers.
"""

import json
import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlencode

from backstay import errors
from backstay.backups.archive.status_files import read_reports
from backstay.backups.deletions.scanner import read_log
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, suggest
from backstay.lab.cluster import control_plane
from backstay.lab.cluster.launcher import start_supervisor, stop_supervisor
from backstay.lab.cluster.scene import Scene
from backstay.lab.cluster.settings import make_settings
from backstay.lab.isolation import process_marks
from backstay.lab.shell import write_kubeconfig, write_script
from backstay.lab.state.directories import LabDirectory
from backstay.runtime import file_status
from backstay.runtime.machine import SANDBOX_VARIABLE
from backstay.text.values import Revision

NAMESPACES = 25
_MODULES = {"backstay": "backstay", "kubectl": "backstay.lab.tools.kubectl"}


class Chapter(NamedTuple):
    """A section of the demo walkthrough, with command lines as a user would type them."""

    title: str
    lines: tuple[str, ...]
    is_after_compaction: bool = False


BACK_UP = "backstay run --now"
DRILL = "backstay drill"
STORY = (
    Chapter(
        "Set up encrypted backups to two repositories",
        ("backstay config init --cluster shop --to backups --to nas", BACK_UP, "backstay status"),
    ),
    Chapter("Test that the backup can be restored", (DRILL,)),
    Chapter(
        "A Secret is created, and then its namespace is deleted",
        (
            "kubectl create secret generic new-key -n production --from-literal=key=1234",
            "kubectl delete namespace production",
        ),
    ),
    Chapter(
        "Within two minutes, the timer archives the changes without a new backup",
        ("backstay run --once",),
    ),
    Chapter(
        "After etcd has compacted its history, an operator checks the status",
        ("backstay status",),
        is_after_compaction=True,
    ),
    Chapter(
        "Restore everything, including the new Secret, while the cluster runs",
        (
            "backstay kube restore -n production --yes",
            "kubectl get secret new-key -n production",
            "backstay status",
        ),
    ),
)
TO_TRY = (
    suggest(OWN, "backstay list"),
    suggest(OWN, "backstay kube get pods -A"),
    suggest(OWN, "backstay kube top"),
    suggest(OWN, "backstay verify --level rebuilt"),
)


class SampleCluster:
    """A running sample cluster. Commands run in `directory` with the environment variables in `environment`."""

    def __init__(self, scene: Scene, etcd: str | None) -> None:
        self._scene = scene
        self.etcd = etcd
        """The etcd binary to use for the restore test, or None to use the embedded server because the user has no etcd binary."""
        self._archived = 0
        self.directory = scene.host
        self.environment = {
            **scene.settings.python,
            process_marks.INSIDE: str(scene.place.behind),
            "BACKSTAY_HOST_ROOT": str(scene.host),
            SANDBOX_VARIABLE: str(scene.host),
            "KUBECONFIG": str(scene.place.behind / "kubeconfig"),
        }

    def play(self, chapter: Chapter) -> Iterator[str]:
        """Prepare the cluster for a chapter of the demo, and yield the command lines to pass to `run`.

        As in a Kubernetes cluster, etcd is compacted only up to a revision that has already been archived. There may be
        newer changes, such as an expired lease, and compacting them before they are archived would leave a gap in the
        change archive.
        """
        if chapter.is_after_compaction:
            self._archived = min(report.revision for report in read_reports(self._state(), "shop").values())
            with self._scene.client() as etcd:
                etcd.kv.compact(Revision(self._archived), physical=True)
        yield from chapter.lines

    def page_of_deletion(self) -> str:
        """Return the path of the console page that compares the data before and after the namespace deletion."""
        (deletion,) = read_log(self._state(), "shop").deletions
        assert deletion.saved is not None
        after = f"{deletion.saved.backup}@{self._archived}"
        return f"shop/changes?{urlencode({'from': deletion.state, 'to': after})}"

    def _state(self) -> Path:
        (log,) = file_status.glob(self.directory, "**/clusters/shop/deletions")
        return log.parents[2]

    def _embedded_server(self) -> Path:
        """Write an executable that starts `backstay serve` in place of etcd, and return its path."""
        path = self._scene.place.behind / "embedded-server"
        variables = [f"{name}={value}" for name, value in self._scene.settings.python.items()]
        command = shlex.join(["/usr/bin/env", *variables, *command_of("backstay serve")])
        write_script(path, f'exec {command} "$@"')
        return path

    def run(self, line: str) -> str:
        """Run a demo command without the user's environment variables and return its output. Raises `LabFailed` if the
        command fails.
        """
        home = str(self.directory)
        words = command_of(line)
        if line == DRILL:
            words.append(f"--etcd={self.etcd or self._embedded_server()}")
        done = subprocess.run(
            words,
            cwd=self.directory,
            env={**self.environment, "PATH": os.defpath, "HOME": home, "TMPDIR": home},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode != ExitStatus.OK:
            raise errors.LabFailed(
                f"the demo failed: `{line}` exited with status {done.returncode}",
                why=done.stdout + done.stderr,
                next_step="check that the temporary directory has 300 MB of free space; if it does, report this as a bug",
            )
        return done.stdout.replace(f"{home}/", "").rstrip()


def command_of(line: str) -> list[str]:
    """Convert a demo command line into an argument list for a subprocess."""
    program, *arguments = line.split()
    return [sys.executable, "-P", "-m", _MODULES[program], *arguments]


@contextmanager
def sample_cluster(etcd: str | None = None) -> Iterator[SampleCluster]:
    """Start the sample cluster, and remove its processes and files when the context exits. `etcd` is the binary to use
    for the restore test. Raises `LabFailed` or `TimeoutError` if startup fails.
    """
    with tempfile.TemporaryDirectory(prefix="backstay-demo-") as directory:
        lab_dir = LabDirectory(Path(directory).resolve())
        lab_dir.make()
        settings = make_settings(
            lab_dir, None, port_names=("client", "peer", "api-server"), scheme="https", look_seconds=0.3
        )
        write_kubeconfig(lab_dir, settings)
        try:
            start_supervisor(lab_dir, is_owned=True, is_isolated=False)
            scene = Scene(lab_dir, settings)
            control_plane.set_up(scene, "before")
            _add_teams(scene)
            yield SampleCluster(scene, etcd)
        finally:
            stop_supervisor(lab_dir)


def _add_teams(scene: Scene) -> None:
    """Add team namespaces so that `production` is a small part of the cluster, as is typical. A deletion that removed
    half of all keys would be too easy to detect.
    """
    with scene.client() as etcd:
        existing = next(etcd.kv.range_pages(b"/registry/namespaces/", keys_only=True)).count
        for team in (f"team-{number + 1}" for number in range(NAMESPACES - existing)):
            namespace = {
                "kind": "Namespace",
                "apiVersion": "v1",
                "metadata": {"name": team},
                "status": {"phase": "Active"},
            }
            etcd.kv.put(f"/registry/namespaces/{team}".encode(), json.dumps(namespace).encode())
            for name in ("settings", "features", "routes", "limits", "dashboards"):
                etcd.kv.put(*control_plane.config_map(team, name, {"owner": team}))
