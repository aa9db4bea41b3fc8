"""What a person sees in a terminal of 80 by 24, on a control plane with thirty nightly backups.

Each file in `screens/` has commands, and what they print. After a change, write the files anew, and read the difference:

    WRITE_SCREENS=1 .venv/bin/pytest tests/docs/test_screens.py

The clock is fixed. Random ids, ports and the digits of sizes are replaced by text of the same width.
"""

import json
import os
import re
import shlex
import socket
import sys
from collections.abc import Callable, Iterator
from contextlib import chdir, contextmanager, redirect_stdout
from datetime import UTC, datetime, timedelta
from io import StringIO
from pathlib import Path
from typing import Any

import pytest

from backstay.cli.app import run
from backstay.cli.output.line_wrap import fitted
from backstay.cli.output.tables import cell_width
from backstay.host import systemd
from backstay.host.control_plane import API_SERVER, CONTROLLERS
from backstay.lab.cluster.certificates import make_certificates
from backstay.lab.cluster.control_plane import restore
from backstay.lab.course import read_snapshot
from backstay.runtime import native
from backstay.runtime.clock import SystemClock
from backstay.runtime.machine import SANDBOX_VARIABLE
from backstay.testing import Etcd
from tests.docs import recovery_screens
from tests.support.commands.repository_cli import forget_daily_keys
from tests.support.commands.terminal import COLUMNS, ROWS, on_a_terminal, terminal_here
from tests.support.harness import peers
from tests.support.hosts.unit_runner import UnitRunner
from tests.support.kubernetes.small_api_server import small_api_server

GOLDEN = Path(__file__).with_name("screens")
LAST_NIGHT = datetime(2026, 12, 29, 2, 0, 4, tzinfo=UTC)
NIGHTS = 30
SCROLLED = "~~~ the rows above have scrolled out of the terminal ~~~"
SET_UP = (
    "config init --cluster payments-fra --to mnt/backups --to mnt/nas --schedule 02:00 --timezone UTC --keep-daily 30"
)
PIPE = "pipe"
DOCTOR = "doctor --skip clock,space,exposure,backups,releases,stalls"
"""These checks judge the machine that runs the tests, or the calendar."""
KEY = "-i usb/operator.key"

_STATIC_POD = """\
apiVersion: v1
kind: Pod
metadata: {{name: etcd}}
spec:
  containers:
    - name: etcd
      image: registry.k8s.io/etcd:3.7.3-0
      command: [etcd, --name=cp1, --data-dir=/var/lib/etcd, "--listen-client-urls={url}", "--advertise-client-urls={url}"]
"""
_RANDOM = re.compile(r"\b(?:[0-9a-f]{64}|[0-9a-f]{16}|(?<=--plan )[0-9a-f]{8})\b")
_SIZE = re.compile(r"[\d.]+(?= [kMG]?B\b)|(?<=127\.0\.0\.1:)\d+")
_CLOCK = re.compile(r"(?<=next run ).*|(?<=backup is ).*(?= old)|\d{4}-\d\d-\d\d|\d\d:\d\d")
_SECONDS = re.compile(r"(?<=deleted between )[^U]*UTC|#:\d\d|(?<=  )\d[\dms]*[ms]\b")
_DIGITS = "0b75a26ef298fc3e" * 4


class Host:
    """A control plane in the directory `root`, where commands are typed at the time `now`."""

    def __init__(self, root: Path, etcd: Etcd) -> None:
        self.root, self.etcd = root, etcd
        self.now = LAST_NIGHT
        self._environment = {"BACKSTAY_HOST_ROOT": str(root), "PATH": os.environ["PATH"], "NO_COLOR": "1"}
        self._dated: set[Path] = set()

    def do(self, line: str) -> None:
        """Run a command that must succeed."""
        with redirect_stdout(StringIO()):
            assert run([*shlex.split(line), "--quiet"], self._environment) == 0, line
        self._date_new_files()

    def screen(self, *lines: str) -> str:
        """The rows of the terminal after each of the commands."""
        shown = []
        for line in lines:
            with terminal_here() as terminal:
                status = run(["--progress", "never", *shlex.split(line)], self._environment)
            self._date_new_files()
            rows = [f"$ backstay {line}", *_stable(terminal.getvalue()).splitlines()]
            if len(rows) >= ROWS:  # the prompt takes the last row
                rows.insert(1 - ROWS, SCROLLED)
            shown.append("\n".join([*rows, *([f"[exit status {status:d}]"] if status else []), ""]))
        return "\n".join(shown)

    def question(self, line: str) -> str:
        """The rows of the terminal while the command waits for an answer."""
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(sys, "stdin", StringIO("n\n"))
            return "".join(self.screen(line).partition("[y/N]:")[:2]) + "\n"

    def text(self, line: str, make: Callable[[], str]) -> str:
        """The text of a command that this host cannot run."""
        with terminal_here() as terminal, fitted(terminal, {}):
            return f"$ backstay {line}\n{make()}\n"

    def pipe(self, *lines: str) -> str:
        """The first lines that each of the commands writes into a pipe."""
        shown = []
        for line in lines:
            with redirect_stdout(StringIO()) as pipe:
                run(shlex.split(line), self._environment)
            shown.append("\n".join([f"$ backstay {line} | head -3", *_stable(pipe.getvalue()).splitlines()[:3], ""]))
        return "\n".join(shown)

    def roll_out(self, release: int) -> None:
        """Roll out another image, as `kubectl set image` does."""
        fields = {"f:spec": {"f:template": {f"f:release-{release}": {}}}}
        deployment: dict[str, Any] = {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {
                "name": "checkout",
                "namespace": "production",
                "uid": "5d1f",
                "managedFields": [{"manager": "kubectl-set", "operation": "Update", "fieldsV1": fields}],
            },
            "spec": {"template": {"spec": {"containers": [{"name": "app", "image": f"shop:1.{release}"}]}}},
        }
        with self.etcd.client() as client:
            client.kv.put(b"/registry/deployments/production/checkout", json.dumps(deployment).encode())
            if release % 3 == 0:
                client.kv.put(b"/registry/configmaps/production/prices-%d" % release, b'{"kind": "ConfigMap"}')

    def _date_new_files(self) -> None:
        """The storages get the fixed clock too."""
        for path in set((self.root / "mnt").rglob("*")) - self._dated:
            os.utime(path, (self.now.timestamp(),) * 2)
            self._dated.add(path)


def _stable(text: str) -> str:
    text = _RANDOM.sub(lambda found: _DIGITS[: len(found[0])], text)
    text = re.sub(r"(?<=HASH )(?!and\b)\w+", _DIGITS[:8], text)
    text = re.sub(r"(?<=Storage used: ).+ in near, .+ in far", "# in near, # in far", text)  # the units vary too
    return _SIZE.sub(lambda found: re.sub(r"\d", "#", found[0]), text)


@contextmanager
def control_plane(root: Path) -> Iterator[Host]:
    """A host with the course's Kubernetes cluster, on which no work takes any time."""
    for directory in ("etc/kubernetes/manifests", "mnt", "var/lib"):
        (root / directory).mkdir(parents=True)
    make_certificates(root / "etc/kubernetes/pki")
    (root / "course.db").write_bytes(read_snapshot("before"))
    restore(root / "course.db", root / "var/lib/etcd", "http://127.0.0.1:2380")
    with Etcd(root / "var/lib/etcd") as etcd, pytest.MonkeyPatch.context() as patch:
        with etcd.client() as client:  # they would expire by the real clock
            for lease in sorted(client.lease.leases()):
                client.lease.revoke(lease)
        (root / "etc/kubernetes/manifests/etcd.yaml").write_text(_STATIC_POD.format(url=etcd.endpoint))
        patch.setenv(SANDBOX_VARIABLE, str(root))
        patch.setattr(systemd, "running_systemd", lambda: UnitRunner(root / "etc/systemd/system"))
        patch.setattr(native, "slowness_note", str)  # the screens are the same without cargo
        patch.setattr(socket, "gethostname", lambda: "cp1")
        patch.setattr(sys, "argv", ["backstay/__main__.py"])
        patch.setenv("PATH", str(peers.newest().etcd.parent))
        patch.setenv("HOME", str(root))
        patch.chdir(root)
        host = Host(root, etcd)
        patch.setattr(SystemClock, "now", lambda _: host.now)
        patch.setattr(SystemClock, "monotonic", lambda _: 0.0)
        yield host


def first_day(host: Host) -> Iterator[tuple[str, str]]:
    """The screens of a host without backups."""
    yield "snapshot-save", host.screen("snapshot save backup.db")
    yield "drill", host.screen("drill backup.db")
    yield "restore-file", host.screen("restore backup.db --to etcd-new/")
    yield "kube-get", host.screen("kube get backup.db deployments -A")
    yield "kube-top", host.screen("kube top live --limit 3")
    with host.etcd.client() as client:
        client.kv.delete_range(b"/registry/configmaps/production/", range_end=b"/registry/configmaps/production0")
    with small_api_server(host.etcd.endpoint, host.root / "admin.conf"):
        yield "kube-restore", host.screen("kube restore backup.db -n production --kubeconfig admin.conf --yes")
    host.now = datetime.now(UTC)  # these commands compare the clock with the disk's, and start another process
    yield "config-init", host.screen(SET_UP)
    yield "deploy-systemd", host.screen("deploy systemd --start")


def outage(host: Host) -> Iterator[tuple[str, str]]:
    """The screens of `doctor`, before and after a disk has damaged the database."""
    (host.root / "var/backups").mkdir()
    host.do("snapshot save var/backups/etcd.db")
    healthy = host.screen(DOCTOR)
    host.etcd.stop()
    with (host.root / "var/lib/etcd/member/snap/db").open("r+b") as database:
        database.write(b"\xff" * 16384)
    yield "doctor", f"{healthy}\n{host.screen(DOCTOR)}"


def many_clusters(host: Host) -> str:
    """The host's own cluster, one whose backups have stopped, and one whose disk is not mounted."""
    (host.root / "clusters").mkdir()
    (host.root / "clusters/payments-fra.toml").write_text((host.root / "backstay.toml").read_text())
    now, host.now = host.now, host.now - timedelta(days=9)
    for name in ("shop-ams", "edge-17"):
        (host.root / name).mkdir()
        with chdir(host.root / name):
            host.do(f"config init --cluster {name} --to ../mnt/{name} --schedule 16:00 --timezone UTC")
            host.do(f"backup near --cluster {name}")
        (host.root / name / "backstay.toml").rename(host.root / f"clusters/{name}.toml")
    (host.root / "mnt/edge-17").rename(host.root / "edge-17/unmounted")
    host.now = now
    return host.screen("status --config clusters", "report --config clusters --since 4w")


def recovery(host: Host) -> Iterator[tuple[str, str]]:
    """The question of `recover` with README's set-up, after a disk has damaged the database. This host has no kubelet."""
    host.roll_out(1)  # a log can only be compared with a backup that has one of its writes
    host.do(SET_UP)
    host.do("run --once")
    host.now += timedelta(hours=14)
    host.roll_out(3)
    endpoint = host.etcd.endpoint
    host.etcd.stop()
    with (host.root / "var/lib/etcd/member/snap/db").open("r+b") as database:
        database.write(b"\xff" * 16384)
    for program in (API_SERVER, *CONTROLLERS):
        flags = [f"--etcd-servers={endpoint}"] if program == API_SERVER else []
        pod = {"kind": "Pod", "spec": {"containers": [{"name": program, "command": [program, *flags]}]}}
        (host.root / f"etc/kubernetes/manifests/{program}.yaml").write_text(json.dumps(pod))
    yield "recover", host.question("recover")
    yield "recover-report", host.text("recover --yes", recovery_screens.report)
    yield (
        "recover-hosts",
        "\n".join(
            host.text("recover --hosts cp1,cp2,cp3", screen)
            for screen in (recovery_screens.bootstrap, recovery_screens.join)
        ),
    )


def day_30(host: Host) -> Iterator[tuple[str, str]]:
    """The screens after thirty nights. Only the last night has the whole run, because its drills take seconds."""
    host.now = LAST_NIGHT - timedelta(days=NIGHTS)
    host.do(SET_UP)
    (host.root / "usb").mkdir()
    (host.root / "operator.key").rename(host.root / "usb/operator.key")
    for night in range(1, NIGHTS + 1):
        host.now += timedelta(days=1)
        host.roll_out(night)
        forget_daily_keys(host.root / "var/lib/backstay")
        if night < NIGHTS:
            host.do("backup near --cluster payments-fra" + (" --tag before-upgrade" if night == 21 else ""))
            host.do("verify near")
        if night == 1:
            host.do(f"recipient test near {KEY} --root-key recovery-near.txt --state-dir laptop")
    yield "run", host.screen("run --dry-run", "run --once", "run --once")
    host.now += timedelta(hours=14, minutes=19)
    host.do("run --once")
    host.now += timedelta(minutes=1)
    yield "status", host.screen("status", "status -v")
    yield "report", host.screen("report --since 4w", "report")
    yield "many-clusters", many_clusters(host)
    yield "list", host.screen("list", f"list {KEY}")
    yield "show", host.screen("show")
    yield "check", host.screen("check", "check --read-data")
    yield "verify", host.screen("verify", f"verify --all {KEY}", "verify --at 2026-12-20")
    yield "restore", host.screen(
        f"restore near --at yesterday --to yesterday.db {KEY}",
        f"restore near --at '20 Dec 02:00' --to etcd-new/ {KEY}",
        f"restore near --at yesterday --to again.db {KEY} -v",
    )  # fmt: skip
    yield "kube-diff", host.screen(f"kube diff near@latest~1 near@latest {KEY}")
    config = host.root / "backstay.toml"
    config.write_text(config.read_text().replace("keep_daily = 30", "keep_daily = 7\nkeep_weekly = 4"))
    yield "retention-plan", host.screen("retention plan", "retention plan --allow many-points")
    yield PIPE, host.pipe("list", "retention plan", "check")
    (file,) = (host.root / "mnt/backups/runs").glob(f"*/base/{LAST_NIGHT:%Y/%m/%d}/*")
    file.unlink()
    host.now += timedelta(hours=1)
    yield "damage", host.screen("check", "verify", "list")


def demo(directory: Path) -> Iterator[tuple[str, str]]:
    """`demo` and `console` are processes of their own, with the real clock. So its digits and its months are hidden."""
    environment = {"HOME": str(directory), "TMPDIR": str(directory), "NO_COLOR": "1", "USER": "op"}
    status, said = on_a_terminal("demo", "--no-console", "--quiet", environment=environment)
    assert status == 0, said
    said = re.sub(r"(?<=restored until )[^.]+|(?<=last archived ).+(?= ago)|(?<=objects\), ).+ UTC", "#", said)
    said = re.sub(
        r"(?s)(?<=Drill passed: restored the backup from).+?to\s+backstay's\s+embedded\s+server.+?\ss\.",
        " # to backstay's embedded server and\n  verified all # keys in #.",
        said,
    )
    yield "demo", "$ backstay demo --no-console\n" + _SECONDS.sub("#", _CLOCK.sub("#", _stable(said)))
    (directory / "backup.db").write_bytes(read_snapshot("before"))
    words = ("console", "backup.db", "--no-browser", "--port", "0", "--quiet")
    _, said = on_a_terminal(*words, environment=environment, directory=directory, until="Ctrl-C to stop it.\r\n")
    said = re.sub(
        r"(?<=:)\d{5}|\d{5}(?=:)", "#####", re.sub(r"(?<=token=)\S+", "TOKEN", re.sub(r"(?<=op@)\S+", "cp1", said))
    )
    said = re.sub(r"\S{16}(?=\.localhost)", "NAME", said)
    yield "console", f"$ backstay console backup.db --no-browser\n{said}"


@pytest.fixture(scope="module")
def screens(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """Every screen by its name."""
    made = dict(demo(tmp_path_factory.mktemp("demo")))
    for story in (first_day, outage, recovery, day_30):
        with control_plane(tmp_path_factory.mktemp(story.__name__)) as host:
            made.update(story(host))
    if os.environ.get("WRITE_SCREENS"):
        for name, screen in made.items():
            (GOLDEN / f"{name}.txt").write_text(screen)
    return made


@pytest.mark.parametrize("file", sorted(GOLDEN.iterdir()), ids=lambda file: file.stem)
def test_a_screen_is_that_of_its_file(file: Path, screens: dict[str, str]) -> None:
    assert screens[file.stem] == file.read_text()


def test_every_screen_has_a_file(screens: dict[str, str]) -> None:
    assert screens.keys() == {file.stem for file in GOLDEN.iterdir()}


def test_no_line_is_left_to_the_terminal_to_break(screens: dict[str, str]) -> None:
    """Only a single word can be wider, such as the name of a data file."""
    lines = [line for name, screen in screens.items() if name != PIPE for line in screen.splitlines()]
    assert [line for line in lines if cell_width(line) > COLUMNS and " " in line.strip() and line[0] != "$"] == []
