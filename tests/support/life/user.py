"""A simulated user with sudo who only runs the commands in the manual and those that backstay suggests.

The user also knows where the keys are and which machines are lost, confirms every plan, and supplies the bucket and
etcd credentials when the manual asks for them.
"""

import contextlib
import json
import re
import time
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.commands.typed_commands import without_note
from tests.support.incidents.busy_machine import are_slow
from tests.support.incidents.followed_advice import changes_something
from tests.support.life.client import Client
from tests.support.life.cluster import ENCRYPTION, PASSWORD, Cluster
from tests.support.life.footprint import faults_of_files, watched_reserve
from tests.support.life.machine import CAPTURED, Machine, Screen, read_screen
from tests.support.life.site import SAFE, Site

CONFIGURATION = "/etc/backstay/backstay.toml"
VARIABLES = "/etc/backstay/backstay-etcd.env"
KEY = f"{SAFE}/operator.key"
MOST_COMMANDS = 3
WARNINGS = 3
_BATCH_SECONDS, _ARCHIVE_SECONDS = 15, 60
_SKIPPED = "--skip clock"
"""The option that skips the clock check. The check must be skipped because backstay runs on the simulated clock while
everything else uses the real one.
"""
_COMMAND = re.compile(
    r"(?:(?<=`)|(?<=  )|(?<=: )|^)((?:sudo (?:--\S+ )?)?(?:backstay|systemctl) [a-z][^`\n]*)", re.MULTILINE
)
_NO_ADVICE = re.compile(r"backstay (run|archive)$|recipient test")
"""Matches commands in backstay's output that do not fix a problem: long-running commands, and `recipient test`, which
`status` suggests even if nothing is wrong.
"""
_SECTION = "[clusters.etcd]\n"
_SETTING = re.compile(r"`?(keys_elsewhere = true)")
_KIT = re.compile(r"(?<=--root-key )recovery-\w+\.txt")


class BrokenPromise(AssertionError):
    """Raised when backstay violates one of the four guarantees of the lifecycle test."""


def require(condition: object, otherwise: str) -> None:
    if not condition:
        raise BrokenPromise(otherwise)


class User:
    """A simulated user. `credentials` holds the environment variables for the bucket and etcd. The user ignores
    warnings that etcd has stalled if the test's own `client` also sees slow requests.
    """

    def __init__(self, cluster: Cluster, site: Site, client: Client) -> None:
        self._cluster, self._site = cluster, site
        self._client = client
        self.keeps_keys_elsewhere = False
        self.checks_footprint = True
        self.pasted: list[tuple[str, Screen]] = []
        """The suggested commands that the user has run, each with its final output."""
        self.credentials = dict(site.bucket.environment) if cluster.setup.far == "bucket" else {}
        if cluster.setup.has_passwords:
            self.credentials["BACKSTAY_PASSWORD"] = PASSWORD

    @property
    def hosts(self) -> str:
        return ",".join(machine.name for machine in self._cluster.members)

    @contextlib.contextmanager
    def step(self, what: str, *, may_use_reserve: bool = False, is_killed: bool = False) -> Iterator[None]:
        """Check that the block stays within the disk usage limits and does not leave undocumented files behind (the
        fourth guarantee).
        """
        with watched_reserve(self._cluster.members) as touched:
            yield
        if self.checks_footprint:
            require(may_use_reserve or not touched, f"{what} took etcd's reserve on {touched}")
            for machine in self._cluster.members:
                faults = list(faults_of_files(machine.path("/"), is_after_kill=is_killed))
                require(not faults, f"after {what}, on {machine.name}: {faults}")

    def attempt(self, line: str, machine: Machine | None = None, *, with_credentials: bool = False) -> Screen:
        """Run a command line, by default on the first member, and return its result even if it fails."""
        machine = machine or self._cluster.members[0]
        variables = self.credentials if with_credentials else {}
        if variables:
            line = line.replace("sudo backstay", f"sudo --preserve-env={','.join(variables)} backstay")
        self._site.redate()
        self._site.record(machine, line)
        with self.step(f"`{line}`", may_use_reserve=bool(re.search("(recover|--fix) .*--yes", line))):
            screen = read_screen(machine.log_in(line, variables, **CAPTURED))
            self._site.note(f"{screen.text}\n[status {screen.status}]")
        require("[unexpected]" not in screen.text and "Traceback" not in screen.text, f"`{line}` has crashed")
        return screen

    def read_unrecorded(self, line: str, machine: Machine) -> str:
        """Run a command line and return its output without adding it to the transcript, for output that is too long."""
        return read_screen(machine.log_in(line, {}, **CAPTURED)).text

    def type(self, line: str, machine: Machine | None = None, *, with_credentials: bool = False) -> Screen:
        """Run a command from the manual and assert that it succeeds. Warnings are allowed, because the next `status`
        check covers them.
        """
        screen = self._answer_questions(line, machine, with_credentials=with_credentials)
        require(screen.status in (0, WARNINGS), f"the manual's `{line}` fails")
        return screen

    def _answer_questions(self, line: str, machine: Machine | None, *, with_credentials: bool = False) -> Screen:
        """Run a command, and retry it with each additional option that its error message asks for."""
        machine = machine or self._cluster.members[0]
        answers = {
            "--yes": "--yes",
            "--identity": f"--identity {KEY}",
            "--root-key": self.root_keys(),
            "--cluster-name": f"--cluster-name {machine.name}",
        }
        if self._cluster.setup.is_apart:
            answers |= self._bring_api_files()
        while True:
            screen = self.attempt(line, machine, with_credentials=with_credentials)
            error = screen.text.rpartition("Error:")[2] if screen.status and "Error:" in screen.text else ""
            gone = dict.fromkeys(name for name in re.findall(r"--gone (cp\d+)", error) if not self._is_member(name))
            answers["--gone"] = " ".join(f"--gone {name}" for name in gone)
            answer = next((text for option, text in answers.items() if option in error and option not in line), "")
            if not answer:
                return screen
            line = f"{line} {answer}"

    def _is_member(self, name: str) -> bool:
        return any(machine.name == name for machine in self._cluster.members)

    def _bring_api_files(self) -> dict[str, str]:
        """Copy the API server's kubeconfig and EncryptionConfiguration to the offline key storage, and return the
        options that point to the copies.
        """
        options = {}
        for option, path in (("--kubeconfig", "/etc/kubernetes/admin.conf"), ("--encryption-config", ENCRYPTION)):
            if (machine := self._site.machines.get("api")) and machine.path(path).exists():
                (self._site.safe / option[2:]).write_bytes(machine.path(path).read_bytes())
                options[option] = f"{option} {SAFE}/{option[2:]}"
        return options

    def kits(self) -> dict[str, str]:
        """Return the path of each repository's recovery kit."""
        files = sorted(self._site.safe.glob("recovery-*.txt"))
        return {file.stem.removeprefix("recovery-"): f"{SAFE}/{file.name}" for file in files}

    def root_keys(self, option: str = "--root-key") -> str:
        return " ".join(f"{option} {kit}" for kit in self.kits().values())

    def move_keys_away(self, machine: Machine | None = None) -> None:
        move = "find /etc/backstay -name '*.key' -o -name 'recovery-*.txt' | sudo xargs -r mv -t"
        self.type(f"sudo {move} {SAFE} && sudo chown -R $USER: {SAFE}", machine)

    def add_setting(self, line: str) -> None:
        """Add a line to the cluster's section of backstay.toml on each member."""
        self._site.tell(f"{CONFIGURATION} gets {line}")
        for machine in self._cluster.members:
            file = machine.path(CONFIGURATION)
            assert _SECTION in file.read_text()
            file.write_text(file.read_text().replace(_SECTION, f"{_SECTION}{line}\n"))

    def status(self) -> dict[str, Any]:
        """Run `status`, assert that it exits with 0 and return its JSON output."""
        self._look_at_status(self._cluster.members[0])
        screen = self.attempt("sudo backstay status -o json 2>/dev/null")
        require(screen.status == 0, "status is not OK")
        return json.loads(screen.text)[0]

    def find_alarms(self) -> list[tuple[Machine, Screen]]:
        """Run `status` and `doctor`, and return the results that have a non-zero exit status. If `doctor` reports an
        error, only its result is returned, because etcd must be fixed before its backups.
        """
        first, is_alone = self._cluster.members[0], len(self._cluster.members) == 1
        statuses = [(machine, self._look_at_status(machine)) for machine in self._cluster.members]
        doctor = "sudo backstay doctor" if is_alone else f"backstay doctor --hosts {self.hosts}"
        diagnosis = first, self.attempt(f"{doctor} {_SKIPPED}", first)
        if diagnosis[1].status == WARNINGS and are_slow(self._client.recent_seconds):
            diagnosis = first, self.attempt(f"{doctor} {_SKIPPED},stalls", first)
        screens = [*statuses, diagnosis] if diagnosis[1].status in (0, WARNINGS) else [diagnosis]
        return [(machine, screen) for machine, screen in screens if screen.status]

    def _look_at_status(self, machine: Machine) -> Screen:
        """Run `status`, retrying while the change archive is behind. The archive needs a few real seconds to catch up
        after it starts or the clock jumps.
        """
        deadline = time.monotonic() + _ARCHIVE_SECONDS
        while "[archive-behind]" in (screen := self.attempt("sudo backstay status", machine)).text:
            if time.monotonic() > deadline:
                break
            time.sleep(2)
        return screen

    def paste_advice(self) -> None:
        """Repeatedly run the first corrective command that `status` or `doctor` suggests, until none is left.

        Also stop if a suggestion repeats, because the alarm may not clear until the next scheduled run.
        """
        pasted: list[tuple[Machine, str]] = []
        while advice := [(machine, line) for machine, screen in self.find_alarms() for line in _advice_in(screen)]:
            if advice[0] in pasted:
                return
            machine, line = advice[0]
            pasted.append((machine, line))
            require(len(pasted) <= MOST_COMMANDS, f"an alarm needs more than {MOST_COMMANDS} commands")
            self.pasted.append((line, self.paste(line, machine)))

    def paste(self, line: str, machine: Machine) -> Screen:
        if _SETTING.fullmatch(line):
            self.add_setting(line)
            self.keeps_keys_elsewhere = True
            return Screen(0, "")
        line = _KIT.sub(rf"{SAFE}/\g<0>", line).replace("--root-key KIT", self.root_keys())
        screen = self._answer_questions(line, machine, with_credentials=not machine.path(VARIABLES).exists())
        if "--recovery-kit" in line:
            self.move_keys_away(machine)
        return screen

    def let_timers_fire(self, *minutes: int, off: Machine | None = None) -> None:
        """Advance the clock by each of `minutes` in turn and fire the timers after each step, except on the machine `off`."""
        for pause in minutes:
            self._site.wait(timedelta(minutes=pause))
            if self._cluster.setup.has_archive:
                self._await_archive()
            self._site.tell("The timers fire")
            earlier = len(self._site.alerts)
            for machine in (member for member in self._cluster.members if member is not off):
                self._site.redate()
                with self.step(f"the timers of {machine.name}"):
                    self._site.systemd[machine.name].fire_timers()
            for alert in self._site.alerts[earlier:]:
                self._site.note(f"ALERT {alert['state']}: {alert['text']}")

    def _await_archive(self) -> None:
        """Wait for a new archive batch after the clock has jumped, because the archive appears to have stalled until
        one is written. During an incident, the wait may time out.

        Batches written just after the jump are ignored. The archiver reads the clock only once per second, so they may
        still carry the earlier time.
        """
        jumped, mounts = time.time() + 2, self._cluster.members[0].path("/mnt")

        def has_batch() -> bool:
            with contextlib.suppress(FileNotFoundError):
                return any(folder.stat().st_mtime > jumped for folder in mounts.glob("**/backups/runs/*/log/*/*/*"))
            return False

        wait_until(has_batch, SystemClock(), timeout=_BATCH_SECONDS, interval=0.3)

    def sleep(self) -> None:
        """Simulate one night, including the nightly backup. With several hosts, the timers fire a second time so that
        another host can take the backup if the first did not.
        """
        self._site.wait_until("02:00")
        self.let_timers_fire(*((1, 15) if self._cluster.setup.hosts > 1 else (1,)))
        self._site.wait_until("10:00")
        self.let_timers_fire(0)


def _advice_in(screen: Screen) -> list[str]:
    """Return the advice in a command's output: first the suggested settings, then the command on the NEXT line of
    `doctor`, then any other corrective commands.
    """
    next_step = "".join(re.findall(r"^NEXT:.*\n", screen.text, re.MULTILINE))
    lines = (without_note(line).strip() for line in _COMMAND.findall(next_step + screen.text))
    commands = (line for line in lines if changes_something(line) and not _NO_ADVICE.search(line))
    return [*_SETTING.findall(screen.text), *commands]
