"""Suggests commands for an etcd that does not start although its data is valid.

The cause may be a setting, an owner, a lock, the release, or another member. These commands never restore a backup if the data or
another member is newer. Pure. Called by `rules`, like `commands`.
"""

from __future__ import annotations

import re
from pathlib import Path

from backstay.doctor import commands, setting_commands, supervisor
from backstay.doctor.corrections import contains, replace_path
from backstay.doctor.facts import Facts, RestoreSource
from backstay.doctor.second_etcd import data_dir_of
from backstay.errors.suggest import Command, arguments
from backstay.errors.suggest import fragment as suggest
from backstay.host import Process
from backstay.host.discovery import InstallationKind
from backstay.host.service_commands import ServiceManager, restart_changed
from backstay.text.values import hex_id

_DENIED = re.compile(r"(/[^\s:\"]+): permission denied")


def is_denied_to_root(facts: Facts) -> bool:
    """Whether etcd runs as root, which may open every file unless SELinux, AppArmor or a network file system denies it."""
    return facts.start.user in ("", "root", "0") and not facts.start.closed


def port_of(text: str) -> str:
    """The port of the first address in `text`, or etcd's default port."""
    found = re.search(r":(\d{2,5})\b", text, re.ASCII)
    return found[1] if found is not None else "2379"


def show_settings_file(facts: Facts) -> str:
    """Show the settings file, which is not valid YAML. The command makes tabs visible, because YAML does not allow them."""
    installation = facts.installation
    assert installation is not None
    config_path = installation.paths.get("config-file", installation.found_in)
    return suggest(
        "sudo cat -nT {}", config_path, note=f"correct the YAML error in this file{supervisor.then_start(facts)}"
    )


def begin_or_bring_back(facts: Facts) -> str:
    """For a member without data: restore the data if another member or a backup has it. Otherwise correct the settings."""
    has_source = (
        any(member.serves for member in facts.others) or commands.newest_whole_backup(facts) or facts.repositories
    )
    if not has_source:
        return setting_commands.correct_setting(facts)
    # `recover` cannot join under the name of another member. The kubelet would start a corrected pod at once, without any data.
    is_joining = any(member.serves for member in facts.others) and not supervisor.is_pod(facts)
    renamed = setting_commands.correct_name(facts) if is_joining else Command("")
    return suggest("{} && {}", renamed, Command(commands.bring_back(facts))) if renamed else commands.bring_back(facts)


def give_to_user(facts: Facts) -> str:
    """Make etcd's user the owner of the files that etcd needs.

    The directories above these files keep their owners, but get the permission that etcd's user needs to pass them.
    """
    tops = dict.fromkeys(closed.top for closed in facts.start.closed if not closed.is_parent)
    parents = [closed.path for closed in facts.start.closed if closed.is_parent]
    if not facts.start.closed and is_denied_to_root(facts):
        path = _denied_path(facts)
        why = f"the file may have a wrong SELinux label: {suggest('sudo restorecon -Rv {}', path)}"
        if facts.installation is not None and (facts.installation.manifest is not None or facts.installation.image):
            why = f"SELinux must allow containers to use it: {suggest('sudo chcon -R -t container_file_t {}', path)}"
        return suggest("sudo ls -ldZ {}", path, note=why)
    if not facts.start.closed:
        why = f"{facts.start.user} must own the last directory that exists, and must have `x` for all others"
        return suggest("sudo namei -l {}", _denied_path(facts), note=why)
    missing = [closed.top for closed in facts.start.closed if closed.is_missing]
    make = suggest("sudo mkdir -p {} && ", arguments(missing)) if missing else Command("")
    give = suggest("sudo chown -R {} {}", facts.start.owner, arguments(tops)) if tops else Command("")
    let_pass = suggest("sudo chmod a+x {}", arguments(parents)) if parents else Command("")
    return suggest("{}{}{}", make, Command(" && ".join(filter(None, (give, let_pass)))), supervisor.and_start(facts))


def _denied_path(facts: Facts) -> Path:
    """The path in etcd's newest message about a missing permission, or the data directory if no message has a path."""
    lines = facts.start.lines
    found = next((match for line in reversed(lines) if (match := _DENIED.search(line))), None)
    return Path(found[1]) if found is not None else facts.data_dir or Path("DIRECTORY")


def find_faster_disk(facts: Facts) -> str:
    """List the disks of this host."""
    why = f"ROTA is 1 for rotating disks; move {facts.data_dir or 'the data'} to an SSD that no other program uses"
    return suggest("lsblk -o {}", "NAME,ROTA,SIZE,MODEL,MOUNTPOINT", note=why)


def close_to_others(facts: Facts) -> str:
    """Give only etcd's user access to the data directory."""
    return suggest("sudo chmod 700 {}{}", facts.data_dir or Path("DIRECTORY"), supervisor.and_start(facts))


def continue_process(facts: Facts) -> str:
    """Resume an etcd that a signal has suspended."""
    return suggest("sudo kill -CONT {}", next(process.pid for process in facts.etcd_processes if process.is_stopped))


def free_port(facts: Facts) -> str:
    """Stop a second etcd that uses the port. If another program uses the port, show that program."""
    second = next((process for process in facts.processes if process.pid in facts.strangers), None)
    if second is None or not any(listener.pid in facts.strangers for listener in facts.listeners):
        why = f"end the program that this command shows{supervisor.then_start(facts) or '; then etcd starts'}"
        return suggest(
            "sudo ss {} {}",
            Command("-tanp" if facts.connections else "-ltnp"),
            f"sport = :{commands.FIRST_PORT}",
            note=why,
        )
    data_dir = data_dir_of(second)
    why = (
        f"this stops the second etcd; its data stays in {data_dir}, and is not copied; "
        "if you need both, give them different ports"
    )
    return suggest("{}{}", _stop_second(facts, second), supervisor.and_start(facts), note=why)


def _stop_second(facts: Facts, second: Process) -> Command:
    """Stop a second etcd for good if its unit or container is known."""
    data_dir = second.setting("data-dir", "")
    for installation in facts.discovery.found if facts.discovery is not None else ():
        is_it = installation.data_dir is not None and data_dir in (
            installation.flags.get("data-dir"),
            str(installation.data_dir),
        )
        if is_it and installation.unit and facts.services is ServiceManager.SYSTEMD:
            return suggest("sudo systemctl disable --now {}", installation.unit)
        if is_it and installation.container:
            return suggest("sudo docker stop {}", installation.container)
    return suggest("sudo kill {}", second.pid)


def end_lock_holder(facts: Facts) -> str:
    """End the process that has locked the database. The waiting etcd then continues at once."""
    if facts.start.lock is None:
        return suggest(
            "sudo fuser -v {}/member/snap/db", facts.data_dir or Path("."), note="end every process that is not etcd"
        )
    return suggest("sudo kill {}", facts.start.lock.pid, note="etcd continues as soon as that process has ended")


def name_right_log(facts: Facts) -> str:
    """Correct the settings so that etcd uses the newest log of this member."""
    installation, found = facts.installation, facts.start.other_log
    assert installation is not None and found is not None
    right = f"/{found.relative_to(facts.root)}"
    told = installation.flags.get("wal-dir", "")
    source = next((file for file in installation.sources if told and contains(file, told)), None)
    if source is not None:
        return suggest("{}{}", replace_path(told, right, source), supervisor.and_start(facts))
    then = f"add --wal-dir={right} below that line{supervisor.then_start(facts)}"
    return suggest("sudo grep -n data-dir {}", installation.found_in, note=then)


def read_old_data(facts: Facts) -> str:
    """Rewrite the data for the release on this host. In a cluster of several members, choose the right release instead."""
    if facts.others or facts.data_dir is None:
        return choose_release(facts)
    return commands.restored(facts, RestoreSource(facts.data_dir, facts.revision or 0))


def choose_release(facts: Facts) -> str:
    """Show the file that sets the release of etcd."""
    history, installation = facts.start.history, facts.installation
    assert installation is not None
    wanted = history.storage_version or history.cluster_version
    release = f"etcd {wanted.rpartition('.')[0]}" if wanted else "the release that ran before"
    if not wanted and (running := next((member.url for member in facts.others if member.is_running), "")):
        release = f"the release that {running}/version shows"
    if history.learners:
        release = "etcd 3.5.24 or later"
    if installation.manifest is not None:
        return suggest(
            "sudo grep -n image: {}", installation.manifest, note=f"in this file, change the image to {release}"
        )
    then = f"install {release} in its place{supervisor.then_start(facts)}"
    return suggest("{} --version", installation.program or Path("/usr/local/bin/etcd"), note=then)


def show_unit(facts: Facts) -> str:
    """Show a unit that cannot be understood."""
    units = facts.discovery.findings if facts.discovery is not None else ()
    unit = next((finding for finding in units if finding.subject.endswith(".service")), None)
    assert unit is not None
    start = restart_changed(facts.services, Path(unit.subject).name)
    return suggest("sudo cat {}", Path(unit.subject), note=f"{unit.evidence}: correct this; then: {start}")


def correct_service_type(facts: Facts) -> str:
    """Write a drop-in with the right service type."""
    return _drop_in(facts, "Type=notify", "90-type.conf")


def show_memory(facts: Facts) -> str:
    """Raise the memory limit if a unit runs etcd in a container. Else show etcd's memory limit and the memory of the host."""
    sources = facts.installation.sources if facts.installation is not None else ()
    if (named := next((file for file in sources if contains(file, "--memory")), None)) is not None:
        more = r"s/--memory[= ][0-9]+[a-zA-Z]?/--memory=4g/"
        return suggest(
            "sudo sed -i -E {} {}{}",
            more,
            named,
            supervisor.and_start(facts),
            note="the host must have more than 4 GiB of memory",
        )
    if facts.installation is None or facts.installation.kind is not InstallationKind.SYSTEMD:
        return suggest("free -m", note="stop other programs that need memory, or raise the limit of etcd's container")
    unit = supervisor.unit_of(facts)
    why = "raise MemoryMax= in the unit, or stop other programs that need memory"
    return suggest("systemctl show -p MemoryMax {} && free -m", unit, note=why)


def allow_more_files(facts: Facts) -> str:
    """Write a drop-in with a sufficient limit."""
    return _drop_in(facts, "LimitNOFILE=65536", "90-files.conf")


def allow_processor(facts: Facts) -> str:
    """Set the environment variable that etcd requires on a processor that its makers do not test."""
    return _drop_in(facts, f"Environment=ETCD_UNSUPPORTED_ARCH={facts.start.machine or 'arm'}", "90-processor.conf")


def put_proxy_away(facts: Facts) -> str:
    """Move the leftovers of etcd 2 out of the data directory."""
    data_dir = facts.data_dir or Path("DIRECTORY")
    return suggest("sudo mv {}/proxy {}.proxy{}", data_dir, data_dir, supervisor.and_start(facts))


def begin_again(facts: Facts) -> str:
    """Move away what an interrupted first start has left. The kubelet starts a pod again after its process has ended."""
    installation = facts.installation
    assert installation is not None
    left = [path for path in (facts.data_dir and facts.data_dir / "member", installation.wal_dir) if path is not None]
    moves = Command(" && ".join(suggest("sudo mv -T {} {}.unfinished", path, path) for path in left))
    ends = [suggest(" && sudo kill {}", process.pid) for process in facts.etcd_processes if supervisor.is_pod(facts)]
    return suggest("{}{}{}", moves, Command("".join(ends)), supervisor.and_start(facts))


def promote(facts: Facts) -> str:
    """Let another member make this learner a voter."""
    statuses = [health.status for health in (facts.live.healths if facts.live is not None else ())]
    learner = next(
        (hex_id(status.header.member_id) for status in statuses if status is not None and status.is_learner), "ID"
    )
    voter = next((member.url for member in facts.others if member.serves), "")
    if not voter:
        return suggest(
            "sudo backstay ctl member promote {}",
            learner,
            note="add --endpoints URL, with the client address of another member",
        )
    return suggest("sudo backstay ctl member promote {} --endpoints {}", learner, voter)


def _drop_in(facts: Facts, line: str, name: str) -> str:
    installation = facts.installation
    assert installation is not None
    if installation.kind is not InstallationKind.SYSTEMD:
        then = f"set {line.partition('=')[2]} for this container"
        return suggest("sudo grep -n image: {}", installation.found_in, note=then)
    return suggest("{}{}", setting_commands.drop_in(facts, [line], name), supervisor.and_start(facts))
