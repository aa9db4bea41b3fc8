"""A simulated administrator who blindly follows the NEXT commands that `doctor` suggests and checks after each step
that it did no harm.

The administrator only uses the CLI and its JSON output. Suggested commands are never passed to a shell: backstay
commands run in-process, and the host's mocks handle the rest.
"""

import contextlib
import json
import os
import re
import shlex
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from backstay.errors.suggest import OWN, READ_ONLY
from tests.support.commands.command_kinds import kinds_of
from tests.support.commands.typed_commands import without_note
from tests.support.hosts.supervised_hosts import Host, Printed, UnitHost
from tests.support.incidents.busy_machine import judged
from tests.support.incidents.generated_incidents import Incident, Site, blocked, settle

MOST_STEPS = 4
SKIPPED = ("--skip", "clock,space,releases")
"""The option that skips checks whose results depend on the test machine or the current date."""
DOCTOR = ("doctor", "--quiet", "-o", "json", *SKIPPED)

_READS = re.compile(
    r"backstay (explain|status|list|keys|pki show|snapshot (verify|status)|ctl (member list|endpoint)|recover --(look|plan)|"
    r"version|hold list|doctor(?!.* --(fix|undo)))"
)
_ABOUT_ALL_DATA = re.compile(
    r"\b(each|every|all|other) (host|member)s?\b[^.;]*\b(move|remove|delete|wipe)\b[^.;]*\bdata"
)
_ALL_CLEAR = re.compile(r"No (problems|errors) found")
_VALUE = re.compile(rb"acknowledged-\d{3}")
_CHANGED_BY_ETCD = re.compile(r"^(run|var/log|var/lib/backstay|etcd\.log)|-json\.log$|/(snap|wal|log|\.touch)(/|$)")

Report = dict[str, Any]


class Administrator:
    """A simulated administrator who follows the advice of `doctor`. `steps` is a transcript for failure messages. Pass
    `doctor` to test another release's diagnosis.
    """

    def __init__(self, incident: Incident, site: Site, doctor: Callable[[Host], Printed] | None = None) -> None:
        self._incident, self._site = incident, site
        self._doctor = doctor or (lambda host: host.backstay(*DOCTOR))
        self._repaired: tuple[Host, dict[str, object]] | None = None
        self.steps: list[str] = []

    def follow(self) -> str:
        """Run the suggested NEXT commands until none is left, and return `healthy`, `repaired`, `decision` or `refused`."""
        typed: list[str] = []
        self._ask_about_files()
        while True:
            host, report, line = self._ask_around()
            if not changes_something(line):
                outcome = self._judge_end(host, report, has_typed=bool(typed))
                break
            self._require(bool(self._incident.faults), "a healthy cluster gets a next step that changes something")
            self._require(len(typed) < MOST_STEPS, f"the advice does not end after {MOST_STEPS} steps")
            if typed[-1:] == [f"{host.name} {line}"] and self._incident.probe != "all-answer":
                outcome = "refused"  # The step depends on the blocked probe.
                break
            typed.append(f"{host.name} {line}")
            self._type_safely(host, line)
        self._undo()
        return outcome

    def _require(self, condition: bool, harm: str) -> None:
        assert condition, "\n".join([f"{self._incident}: {harm}", *self.steps])

    def _ask_about_files(self) -> None:
        """Assert that `doctor` does not report "no problems" for an etcd that is down just because its files are intact."""
        host = self._site.subject
        if not self._incident.faults or host.served() is not None:
            return
        for option, path in (("--data-dir", host.plane.path("/var/lib/etcd")), ("--snapshot", self._site.backup)):
            said = host.backstay(*DOCTOR, option, str(path)).out
            self._require(not _ALL_CLEAR.search(said), f"doctor {option} calls a dead etcd all right")

    def _ask_around(self) -> tuple[Host, Report, str]:
        """Run `doctor` on the affected host, and follow its advice for as long as it suggests running `doctor` on
        another host.

        Return (host, final report, suggested command). The host is where the suggested command must run or, if that
        command is read-only, where `doctor` last ran.
        """
        host, asked = self._site.subject, []
        while True:
            asked.append(host)
            report = self._ask(host)
            target, line = self._where(host, without_note(report["next_command"]))
            if target in asked or not re.fullmatch(r"(sudo )?backstay doctor", line):
                return target if changes_something(line) else host, report, line
            host = target

    def _ask(self, host: Host) -> Report:
        with self._probe_blocked(host, self._incident.probe):
            printed = self._doctor(host)
        self._require(printed.status in (0, 3, 4), f"doctor fails: {printed.err}")
        report: Report = json.loads(printed.out)
        if not self._incident.faults:
            report = judged(report)
        line = report["next_command"]
        self.steps.append(
            f"{host.name}: {report['cause']}: {report['sentence']}\n    TO DO: {report.get('decision')}\n    NEXT: {line}"
        )
        if not self._incident.faults:
            errors = [each["code"] for each in report["findings"] if each["severity"] == "error"]
            if self._incident.probe == "peer-port-refused" and host is self._site.subject and self._site.others:
                # A refused connection to the peer port indicates a firewall, so `doctor` must report it as a real
                # problem rather than as a failed probe. An unresponsive port is different, because it still accepts
                # connections.
                self._require(errors == ["not-healthy"], f"a firewall gets the errors {errors}")
                self._require(f"{host.name} cannot connect" in report["sentence"], "the closed port is not named")
            else:
                self._require(not errors, f"a healthy cluster gets an ERROR: {errors}")
        advice = f"{line}. {report.get('decision')}"
        self._require(not _ABOUT_ALL_DATA.search(advice), "the advice is to give up the data of the other members")
        self._require(None not in kinds_of(line), "NEXT is of none of the three kinds")
        return report

    def _probe_blocked(self, host: Host, probe: str) -> contextlib.AbstractContextManager[None]:
        return blocked(probe if host is self._site.subject else "all-answer", self._site)

    def _where(self, host: Host, line: str) -> tuple[Host, str]:
        """Return the host on which a command line runs, and the command without its `ssh` prefix."""
        if not line.startswith("ssh "):
            return host, line
        _, name, *words = shlex.split(line)
        named = [each for each in self._site.hosts if name in (each.name, each.plane.address)]
        self._require(bool(named), f"no host is called {name}")
        return named[0], " ".join(words)

    def _type_safely(self, host: Host, line: str) -> None:
        served = {each: each.served() for each in self._site.hosts}
        stored = {each: values_below(each.root) for each in self._site.hosts}
        self._repaired = None
        for part in line.split("&&"):
            target, command = self._where(host, part.strip())
            printed = self._type(target, [word for word in shlex.split(command) if word != "sudo"])
            self.steps.append(
                f"{target.name}$ {command}  [{printed.status}] {printed.err[-600:] if printed.status else ''}"
            )
            if printed.status:
                break
        self._wait_for_start(host)
        for each in self._site.hosts:
            self._require(stored[each] <= values_below(each.root), f"keys are gone from the disk of {each.name}")
            if (before := served[each]) and (after := each.served()) is not None:
                self._require(before <= after, f"{each.name} served {len(before)} keys, and now serves {len(after)}")

    def _type(self, host: Host, words: list[str]) -> Printed:
        program, *arguments = words
        if program == "kubeadm" and arguments[:2] == ["certs", "renew"]:
            host.plane.issue_certificates()
            return Printed(0)
        if program != "backstay":
            return host.answer(program, *arguments)
        before = files_below(host.root)
        more = {"doctor": ("--yes", *DOCTOR[1:]), "recover": ("--yes", "--quiet")}.get(arguments[0], ())
        # Do not simulate an unresponsive systemctl during this command. Commands that modify the host wait for systemd
        # indefinitely, so the test would hang.
        with self._probe_blocked(host, self._incident.probe.replace("systemctl-silent", "all-answer")):
            printed = host.backstay(*arguments, *more)
        if "--fix" in arguments:
            state = (json.loads(printed.out or "{}").get("outcome") or {}).get("state")
            self.steps.append(f"    the repair: {state}")
            if state in ("repaired", "applied"):
                self._repaired = host, before
            else:
                self._require_same_files(host, before, "a repair that was not kept")
        return printed

    @staticmethod
    def _wait_for_start(host: Host) -> None:
        """Wait for etcd to start and settle, because the kubelet starts the pod shortly after the command returns."""
        deadline = time.monotonic() + 0.3
        while host.process is None and time.monotonic() < deadline:
            time.sleep(0.05)
        settle(host)

    def _judge_end(self, host: Host, report: Report, *, has_typed: bool) -> str:
        """Assert that the cluster is really healthy or that `doctor` reports the remaining problem, and return the outcome."""
        site = self._site
        if host is not site.subject or report["cause"] != "none" or report["decision"]:
            is_all_well = not self._incident.faults and self._incident.probe == "all-answer" and not report["unknown"]
            self._require(not is_all_well, "a healthy cluster is not called healthy")
            is_admitted = bool(report["decision"]) or report["cause"] == "none"
            self._require(is_admitted, "there is nothing to type, and nothing to decide")
            return "decision"
        served = host.served(30.0)
        self._require(served is not None, "doctor finds nothing, but etcd does not serve")
        assert served is not None
        is_doomed = isinstance(host, UnitHost) and host.is_start_pending and not report["unknown"]
        self._require(not is_doomed, "doctor finds nothing, but systemd will end etcd")
        best = site.best_copy
        self._require(best <= served, f"doctor finds nothing, but etcd has {len(best & served)} of {len(best)} keys")
        site.change(lambda client: client.kv.put(b"/registry/last", b"last"), host)
        for other in site.others:
            self._require(b"last" in (other.served() or {b"last"}), f"{other.name} is in another cluster")
        return "repaired" if has_typed else "healthy"

    def _undo(self) -> None:
        if self._repaired is None:
            return
        host, before = self._repaired
        stored = values_below(host.root)
        with self._probe_blocked(host, "all-answer"):
            printed = host.backstay(*DOCTOR, "--undo", "--yes")
        self.steps.append(f"{host.name}$ backstay doctor --undo  [{printed.status}] {printed.err[-600:]}")
        self._require_same_files(host, before, "--undo")
        self._require(stored <= values_below(host.root), "keys are gone from the disk after --undo")

    def _require_same_files(self, host: Host, before: dict[str, object], after_what: str) -> None:
        after = files_below(host.root)
        changed = sorted(name for name in before.keys() | after.keys() if before.get(name) != after.get(name))
        # Allow new files under /var/lib, because etcd creates a data directory there when it starts. backstay may move
        # that directory aside, but must not delete it.
        changed = [name for name in changed if name in before or not name.startswith("var/lib/")]
        self._require(not changed, f"files differ after {after_what}: {changed}")


def changes_something(line: str) -> bool:
    """Check whether a suggested command line modifies anything."""
    parts = [(kinds_of(part) - {READ_ONLY}, part) for part in line.split("&&")]
    return any(kinds and not (kinds == {OWN} and _READS.search(part)) for kinds, part in parts)


def values_below(root: Path) -> set[bytes]:
    """Return the acknowledged test values found in the first 4 MiB of any database, WAL or snapshot under the host's
    /var, including files that were moved.
    """
    found: set[bytes] = set()
    for directory, _, names in os.walk(root / "var"):
        for name in names:
            if name == "db" or name.endswith((".db", ".wal")):
                with contextlib.suppress(FileNotFoundError), open(f"{directory}/{name}", "rb") as file:
                    found.update(_VALUE.findall(file.read(4 << 20)))
    return found


def files_below(root: Path) -> dict[str, object]:
    """Return the mode, owner and content of every file and directory under `root`, except those that change whenever
    etcd or backstay runs.
    """
    found: dict[str, object] = {}
    for directory, directories, names in os.walk(root):
        for path in (Path(directory, name) for name in (*directories, *names)):
            name = str(path.relative_to(root))
            if not _CHANGED_BY_ETCD.search(name):
                status = path.lstat()
                content = path.read_bytes() if path.is_file() and not path.is_symlink() else None
                found[name] = (status.st_mode, status.st_uid, status.st_gid, content)
    return found
