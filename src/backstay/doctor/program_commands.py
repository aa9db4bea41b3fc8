"""Commands for a program that systemd cannot run: its file, its user, its directories, or their SELinux labels.

Pure, except that they read modes of files. Called by `rules_of_files`.
"""

from __future__ import annotations

import re
from pathlib import Path

from backstay.doctor import commands, remedies, supervisor
from backstay.doctor.facts import Facts
from backstay.errors.suggest import Command, arguments
from backstay.errors.suggest import fragment as suggest
from backstay.host.discovery import Installation

_FAILURE = re.compile(r"Failed at step ([A-Z]+) spawning|Failed to (?:load environment files|set up mount namespacing)")
_ABSENT = re.compile(r"mount namespacing: (?:/run/systemd/(?:unit-root|mount-rootfs))?(/[^:]+): No such file")
_NOT_RUN = re.compile(r"exec (/[^\s:]+)(?: failed)?: permission denied")
"""The message of k0s or k3s about a program that it has unpacked."""
_OF_UNITS = re.compile(r"/systemd/")


def repair_program(facts: Facts) -> str:
    """Correct what keeps systemd from running the program. If this is unknown, show the unit."""
    installation, problem = facts.installation, facts.start.program_problem
    assert installation is not None
    start = supervisor.and_start(facts)
    if corrected := _missing_account(facts, installation) or _missing_directory(facts, installation):
        if facts.has_no_data and not facts.is_new:  # etcd would create an empty cluster
            return suggest("{} && {}", corrected, Command(commands.bring_back(facts)))
        return suggest("{}{}", corrected, start)
    program = installation.program
    if program is not None and problem == "it is not executable":
        return suggest("sudo chmod 755 {}{}", program, start)
    if program is not None and "noexec" in problem:
        why = "also delete noexec from this file system's line in /etc/fstab"
        return suggest("sudo mount -o remount,exec $(findmnt -no TARGET -T {}){}", program, start, note=why)
    if program is not None and problem:
        then = f"put an etcd program for {facts.start.machine} at this path{supervisor.then_start(facts)}"
        return suggest("sudo ls -l {}", program, note=then)
    lines = facts.start.lines
    if (unpacked := next((found[1] for line in reversed(lines) if (found := _NOT_RUN.search(line))), "")) != "":
        remount = suggest("sudo mount -o remount,exec $(findmnt -no TARGET -T {})", unpacked)
        why = f"if this shows noexec: {remount}; if not, etcd's user has no permission to run the program"
        return suggest("findmnt -no OPTIONS -T {}", unpacked, note=f"{why}{supervisor.then_start(facts)}")
    said = _last_failure(facts)
    if "step CHDIR" in said and "Permission denied" in said and facts.start.closed:
        return remedies.give_to_user(facts)
    if "Permission denied" in said:
        return suggest(
            "{}{}", _allow(installation, said), start, note="SELinux denies systemd a file with a wrong label"
        )
    if program is not None and "No such file" in said and "step EXEC" in said and program.exists():
        why = (
            "the file exists, but it needs a C library or shell that this host lacks: put etcd's official release here"
        )
        return suggest("sudo ls -l {}", program, note=f"{why}{supervisor.then_start(facts)}")
    why = problem or "correct what systemd's message names"
    return suggest("sudo cat {}", installation.found_in, note=f"{why}{supervisor.then_start(facts)}")


def _missing_account(facts: Facts, installation: Installation) -> Command:
    """Create the user or group that the unit names; empty if both exist."""
    if facts.start.program_problem.startswith("Group="):
        return suggest("sudo groupadd --system {}", installation.group)
    if not facts.start.program_problem.startswith("User="):
        return Command("")
    created = suggest("sudo useradd --system --shell /usr/sbin/nologin {}", installation.user)
    data_dir = facts.data_dir
    if data_dir is None or facts.start.is_other_disk:  # the owners of an operating system must not change
        return created
    return suggest(
        "{} && sudo mkdir -p {} && sudo chown -R {} {}", created, data_dir, f"{installation.user}:", data_dir
    )


def _missing_directory(facts: Facts, installation: Installation) -> Command:
    """Create the directory that systemd does not find; empty if it finds all."""
    absent = _ABSENT.search(_last_failure(facts))
    path = Path(absent[1]) if absent is not None and not facts.start.program_problem else None
    if "WorkingDirectory" in facts.start.program_problem:
        path = installation.working_directory
    if path is None:
        return Command("")
    owned = suggest(" && sudo chown {} {}", facts.start.owner, path) if facts.start.user else Command("")
    return suggest("sudo mkdir -p {}{}", path, owned)


def _allow(installation: Installation, said: str) -> Command:
    """Let systemd open the file that it may not open."""
    program = installation.program
    if program is None or "step EXEC" not in said:
        files = [file for file in installation.sources if not _OF_UNITS.search(str(file))]
        return suggest("sudo restorecon -v {}", arguments(files or installation.sources))
    closed = [ancestor for ancestor in program.parents if ancestor.is_dir() and not ancestor.stat().st_mode & 0o001]
    if closed and installation.user not in ("", "root", "0"):
        return suggest("sudo chmod a+x {}", arguments(closed))
    return suggest("sudo restorecon -v {}", program)


def _last_failure(facts: Facts) -> str:
    """systemd's newest message about a program that it could not run, "" if there is none."""
    lines = facts.start.lines
    return next((line for line in reversed(lines) if _FAILURE.search(line)), "")
