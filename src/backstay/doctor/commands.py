"""Suggests the next command for this host.

The command uses only programs that the host has, and depends on how etcd runs there. Pure. Called by `diagnosis`. Each command can
be pasted unchanged; the text after `#` explains it.
"""

from __future__ import annotations

import re
from pathlib import Path
from urllib.parse import urlsplit

from backstay.doctor.checks.backups import OLD
from backstay.doctor.facts import BackupFile, Facts, OtherMember, Rest, RestoreSource
from backstay.doctor.firewall import open_ports
from backstay.doctor.member_replacement import is_by_hand, remove_lost, replace_member, url_of_joined
from backstay.doctor.quorum import blocked
from backstay.doctor.supervisor import is_pod, server_of, show_etcd_log, unit_of
from backstay.errors.suggest import Command, Word, on_host, options
from backstay.errors.suggest import fragment as suggest
from backstay.host.discovery import InstallationKind, KubernetesServer
from backstay.host.service_commands import control
from backstay.recover.bootstrap.survivors import IN_USE, Survivor, best

PROGRAMS = ("crictl", "kubeadm", "ssh")
"""Programs that the suggested commands use, and that a host may lack."""

FIRST_PORT = "{port}"
"""A placeholder in commands for the port that the finding is about."""

SNAPSHOTS = "/var/lib/backstay/snapshots"

_MEMBER_ID = re.compile(r"[0-9a-f]{10,16}")
_LOOPBACK = ("127.0.0.1", "::1", "localhost")


def install_again(facts: Facts) -> str:
    """Copy the data of an etcd that nothing starts any more. Only the user knows how it was installed."""
    directory = facts.other_stores[0].directory
    then = f"then install etcd again with the program that has installed this cluster, with its data in {directory}"
    return suggest("sudo cp -a {} {}.saved", directory, directory, note=then)


def go_on_recovering(facts: Facts) -> str:
    """Finish an unfinished recovery. If this host waits to join another host, explain what to do if no other host is left."""
    way = best_restore_source(facts)
    source = _source_of(way) if way is not None else Command("BACKUP")
    found = suggest(
        "sudo backstay recover --from {}{}", source, options("--gone", [member.name for member in facts.others])
    )
    alone = (
        f"the report of the first recovered host shows the URL; if no other host is left: `{found}`, or undo the recovery with "
        "`sudo backstay recover --rollback`"
    )
    unfinished = Command(facts.unfinished_recovery)  # one of backstay's own options
    return suggest("sudo backstay recover {}", unfinished, note=alone if "--join" in unfinished else "")


def free_space(facts: Facts) -> str:
    """Show what fills the disk under the data or the log."""
    full = min(facts.disks, key=lambda disk: disk.available, default=None)
    return suggest("sudo du -xh -d 3 {} | sort -h | tail -20", full.mount_point if full is not None else "/")


def free_inodes(facts: Facts) -> str:
    """Show which directories have the most files."""
    full = min(
        (disk for disk in facts.disks if disk.inodes_total), key=lambda disk: disk.inodes_available, default=None
    )
    where = full.mount_point if full is not None else "/"
    why = "the number of files in each directory: delete small files that nobody needs"
    return suggest("sudo du --inodes -x -d 3 {} | sort -n | tail -20", where, note=why)


def make_writable(facts: Facts) -> str:
    """Show why the kernel has mounted the disk read-only."""
    where = next((disk.mount_point for disk in facts.disks if disk.is_read_only), "/")
    remount = suggest("sudo mount -o remount,rw {}", where)
    why = f"if this shows a disk error, repair the file system with fsck, or replace the disk; if not: {remount}"
    return suggest("sudo dmesg -T | grep -iE {} | tail -20", "error|remount|read-only", note=why)


def bring_back(facts: Facts) -> str:
    """Restore from the source that loses the least data. If no source is known, search for a backup."""
    if facts.is_of_snapshot and facts.stored is not None:
        why = "shows all damage; restore another backup instead of this file"
        return suggest("backstay snapshot verify {}", facts.stored.path, note=why)
    serving = next((member for member in facts.others if member.serves), None)
    if serving is not None and is_by_hand(facts):
        return replace_member(facts, serving.url)
    if serving is not None and (_is_recoverable(facts) or server_of(facts) is not None):
        why = "most members run: this host copies all data from them, and nothing is lost"
        return suggest("sudo backstay recover --join {}", serving.url, note=why)
    if facts.others and _is_recoverable(facts):
        waiting = next((member.url for member in facts.others if member.url), "")
        if waiting and len(facts.others) == 1 and facts.others[0].is_running:
            return _go_on_alone(facts, facts.others[0])
        if waiting and all(member.is_running for member in facts.others):
            why = "the other members run, but have no leader yet: repeat this command until it succeeds"
            return suggest("sudo backstay recover --join {}", waiting, note=why)
        return bring_back_quorum(facts)
    if others := _other_members(facts):
        join = suggest("sudo backstay recover --join {}", others[0])
        why = f"if most members run, copy all data from them: {join}"
        return suggest("backstay ctl endpoint status -w table --endpoints {}", ",".join(others), note=why)
    way = best_restore_source(facts)
    if fetched := _from_repository(facts, way):
        return fetched
    if way is None:
        return suggest(
            r"sudo find / -xdev -size +15k \( -name '*.db*' -o -name '*etcd*snap*' \)",
            note="look for a backup; if there is none: backstay snapshot salvage",
        )
    if way.rest is Rest.LOG:
        start = Command("") if is_pod(facts) else suggest(" && {}", control(facts.services, "restart", unit_of(facts)))
        why = "etcd rebuilds the database from its log, which is complete"
        return suggest("{}{}", _move_database(way), start, note=why)
    return restored(facts, way)


def _go_on_alone(facts: Facts, other: OtherMember) -> str:
    """In a cluster of two, let the other member create the cluster again, because it has all data. Then this host joins it."""
    own = facts.installation.name if facts.installation is not None else ""
    data_dir = facts.data_dir or Path("DIRECTORY")
    stand_by = suggest("sudo backstay recover --stand-by --for {}", other.name)
    gone = [name for name in other.names if name != other.name] or [
        own
    ]  # a member that has never started has no name there
    found = suggest("{} && sudo backstay recover --from {}{}", stand_by, data_dir, options("--gone", gone))
    why = f"{other.name} has all data, and can work alone after this; then run the last command of its report on this host"
    return suggest("{} && {}", stand_by, on_host(host_of(other.name, facts), found), note=why)


def _from_repository(facts: Facts, way: RestoreSource | None) -> str:
    """Restore the newest backup of a repository.

    Returns "" if there is no repository, or if the member's own files or a recent backup file can be restored instead.
    """
    newest = newest_whole_backup(facts)
    is_fresh = newest is not None and facts.now - newest.modified <= OLD
    if not facts.repositories or (way is not None and (way == _own_data(facts) or is_fresh)):
        return ""
    if facts.installation is None and facts.data_dir is not None:
        return suggest("sudo backstay restore {} --to {}.restored/", facts.repositories[0], facts.data_dir)
    return _fetched(facts) if _is_recoverable(facts) else ""


def _fetched(facts: Facts, revision: int | None = None) -> str:
    """Fetch a backup from the first repository, and restore it: the backup of `revision`, or the newest if `revision` is None."""
    repository = facts.repositories[0]
    file = Path(SNAPSHOTS, f"{repository.partition(' ')[0]}.db")
    at = options("--at", [] if revision is None else [revision])
    then = restored(facts, RestoreSource(file, 0))
    return suggest(
        "sudo mkdir -p {} && sudo backstay restore {}{} --to {}", SNAPSHOTS, repository, at, file, note=f"then: {then}"
    )


def bring_back_earlier(facts: Facts) -> str:
    """Restore the data from before the disk was emptied."""
    earlier = facts.earlier
    assert earlier is not None
    if earlier.source is None:
        return _fetched(facts, earlier.revision)  # the newest backup may come from the new cluster
    return restored(facts, RestoreSource(earlier.source, earlier.revision))


def restored(facts: Facts, way: RestoreSource) -> str:
    """Restore from `way` with the tools for this kind of host."""
    if way.rest in (Rest.LOG, Rest.LOG_WITH_SNAPSHOTS):
        then = Command(restored(facts, RestoreSource(way.source, way.revision)))
        return suggest("{} && {}", _move_database(way), then)
    source = _source_of(way)
    kind = facts.installation.kind if facts.installation is not None else None
    if kind in (InstallationKind.K3S, InstallationKind.RKE2):
        return _reset_server(facts, source)
    if kind is InstallationKind.OPENSHIFT:
        return suggest("sudo /usr/local/bin/cluster-restore.sh {}", way.source.parent)
    if kind in (InstallationKind.STATIC_POD, InstallationKind.SYSTEMD):
        runs = way == facts.own_way_back and way.rest is Rest.DATABASE and facts.etcd_processes
        stop = Command("sudo backstay recover --stand-by && " if runs else "")
        return suggest("{}sudo backstay recover --from {}{}{}", stop, source, _which_etcd(facts), _given_up(facts))
    return suggest("sudo backstay snapshot restore {} --data-dir {}.restored", source, facts.data_dir or way.source)


def _move_database(way: RestoreSource) -> Command:
    database = way.source / "member" / "snap" / "db"
    return suggest("sudo mv {} {}.damaged-$(date +%s)", database, database)


def _source_of(way: RestoreSource) -> Command:
    return suggest("{}{}", way.source, Command(" --skip-hash-check" if way.rest is Rest.DATABASE else ""))


def best_restore_source(facts: Facts) -> RestoreSource | None:
    """The member's own files if they have at least the revision of the newest backup; otherwise the newest backup."""
    backup, own = newest_whole_backup(facts), _own_data(facts)
    if own is not None and (backup is None or backup.revision is None or backup.revision <= own.revision):
        return own
    return RestoreSource(backup.path, backup.revision or 0) if backup is not None else None


def _own_data(facts: Facts) -> RestoreSource | None:
    """What is left of the member's own files: all of them if doctor can read them, whatever etcd's log says about them."""
    stored, data_dir = facts.stored, facts.data_dir
    if facts.own_way_back is not None or stored is None or stored.inspection is None or data_dir is None:
        return facts.own_way_back
    return None if stored.is_damaged or facts.has_no_data else RestoreSource(data_dir, facts.revision or 0)


def newest_whole_backup(facts: Facts) -> BackupFile | None:
    """The newest backup without a problem in the quick check."""
    whole = [backup for backup in facts.own_backups if not backup.problem]
    return whole[-1] if whole else None


def look_at_members(facts: Facts) -> str:
    """Examine a member that does not answer. No data is lost if most members can be started again."""
    silent = (
        [health.endpoint.host for health in facts.live.healths if health.status is None]
        if facts.live is not None
        else []
    )
    is_here = bool(silent) and all(host in (*_LOOPBACK, *facts.start.addresses) for host in silent)
    if is_here and facts.etcd_processes and not _other_members(facts):
        why = "the log names the members that do not answer: start those"
        return suggest("{}", show_etcd_log(facts), note=why)
    if is_here:
        return "sudo ss -ltnp   # no program listens on the port that doctor tried: find the port of etcd"
    hosts = silent or [host for url in _other_members(facts) if (host := urlsplit(url).hostname)]
    if not hosts or "ssh" in facts.missing_programs:
        where = f" ({', '.join(hosts)})" if hosts else ""
        then = f"then run `backstay doctor` on each host that does not answer{where}"
        return suggest("backstay ctl endpoint status --cluster -w table", note=then)
    more = f"; then on {', '.join(hosts[1:])}" if hosts[1:] else ""
    return on_host(
        hosts[0],
        suggest(
            "sudo backstay doctor", note=f"etcd on {hosts[0]} must start again{more}{remove_lost(facts, hosts[0])}"
        ),
    )


def bring_back_quorum(facts: Facts) -> str:
    """Start the members that do not answer, which loses no data. If this fails, create the cluster again from the newest data."""
    silent = [member.name for member in facts.others if not member.is_running]
    server = server_of(facts)
    if not silent or not (_is_recoverable(facts) or server is not None):
        return look_at_members(facts)
    if not facts.survivors:
        has_ssh = "ssh" not in facts.missing_programs
        where = f"etcd on {silent[0]}" if has_ssh else f"on {silent[0]}, whose etcd"
        rest = f"; then on {', '.join(host_of(url, facts) for url in silent[1:])}" if silent[1:] else ""
        lost = (
            "if most are lost for good: run `sudo backstay recover --stand-by` on each host that still has its disk; then, on "
            "the host whose line has the greatest `last=`, `sudo backstay recover --from DATA-DIRECTORY`, with --seen and the "
            "line of each other host, and --gone NAME for each lost host; if no line has `data=whole`, use a backup as the source"
        )
        if server is not None:
            lost = f"only if they are lost for good: {_reset(facts, server, facts.data_dir or server.directory)}"
        words = facts.start.last_words
        if words is not None and blocked(words.lines):
            rest += f"; if etcd runs there, a firewall blocks its port: {open_ports(facts)}"
        again = suggest("sudo backstay doctor", note=f"{where} must start again{rest}; {lost}")
        return on_host(host_of(silent[0], facts), again) if has_ssh else again
    if (running := _in_use(facts)) is not None:
        why = "this stops etcd, so that doctor can read its data; then run `backstay doctor` again, with --seen for each host"
        stand_by = suggest("sudo backstay recover --stand-by --for {}", running.name, note=why)
        return stand_by if running is facts.survivors[0] else on_host(host_of(running.name, facts), stand_by)
    chosen = best(facts.survivors)
    if chosen is None:
        way = best_restore_source(facts)
        return _from_repository(facts, way) or (
            restored(facts, way) if way is not None else "sudo backstay recover --from BACKUP"
        )
    others = [survivor for survivor in facts.survivors if survivor is not chosen]
    if (free := next((survivor for survivor in others if not survivor.stands_by), None)) is not None:
        why = f"then run `backstay doctor` again, with --seen and the printed line, to recover the cluster on {chosen.name}"
        vote = suggest("sudo backstay recover --stand-by --for {}", chosen.name, note=why)
        return vote if free is facts.survivors[0] else on_host(host_of(free.name, facts), vote)
    seen = options("--seen", map(str, others))
    gone = options(
        "--gone", sorted({member.name for member in facts.others} - {survivor.name for survivor in facts.survivors})
    )
    then = "the report ends with the command for the other hosts"
    found = suggest("sudo backstay recover --from {}{}{}", facts.data_dir or Path("DIRECTORY"), gone, seen, note=then)
    return found if chosen is facts.survivors[0] else on_host(host_of(chosen.name, facts), found)


def host_of(name: str, facts: Facts) -> str:
    """The host to log in to for the member `name`. If a member has never started, `name` is its id or its address.

    k3s and RKE2 add eight digits to the host's name.
    """
    url = next((member.url for member in facts.others if member.name == name), "")
    is_name = "/" not in name and not _MEMBER_ID.fullmatch(name) and server_of(facts) is None
    return name if is_name else urlsplit(url or name).hostname or Command("HOST")


def describe_best(facts: Facts) -> str:
    """A sentence that names the member with the newest data. The cluster should be created again from this data."""
    if (running := _in_use(facts)) is not None:
        return f"Most members are lost. Which member has the newest data cannot be determined while the etcd of {running.name} runs"
    chosen = best(facts.survivors)
    if chosen is None:
        return "No member has intact data: only a backup can bring the cluster back"
    whose = "this host" if chosen is facts.survivors[0] else chosen.name
    term, index = chosen.log.last
    return f"Of {len(facts.survivors)} members, {whose} has the newest data (its log ends with entry {index} of term {term})"


def _in_use(facts: Facts) -> Survivor | None:
    """A member that runs without a majority: its data cannot be read yet."""
    return next((survivor for survivor in facts.survivors if survivor.data == IN_USE), None)


def _is_recoverable(facts: Facts) -> bool:
    kind = facts.installation.kind if facts.installation is not None else None
    return kind in (InstallationKind.STATIC_POD, InstallationKind.SYSTEMD)


def save_snapshot(facts: Facts) -> str:
    """Save a snapshot into a directory that `doctor` searches."""
    return suggest("sudo mkdir -p {} && sudo backstay snapshot save {}/", SNAPSHOTS, SNAPSHOTS)


def save_every_member(facts: Facts) -> str:
    """A snapshot of each member, before anything changes."""
    healths = facts.live.healths if facts.live is not None else ()
    save = "sudo backstay snapshot save /var/lib/etcd-{}.db --endpoints {}"
    saves = [suggest(save, health.endpoint.host, str(health.endpoint)) for health in healths]
    if len(saves) < 2:
        return saves[0] if saves else save_snapshot(facts)
    then = "then, on the member whose data differs: sudo backstay recover --join URL, with the client address of another member"
    return suggest("{}", Command(" && ".join(saves)), note=then)


def _reset_server(facts: Facts, source: Command) -> str:
    """Reset the k3s or RKE2 server, which then creates a new cluster.

    If the server's settings name another server to join, the command copies the data from that server. Then only the note has the
    command for the reset.
    """
    server = server_of(facts)
    assert server is not None
    reset = _reset(facts, server, source)
    if server.joins:
        why = f"this prints how to copy all data from the other server; only if no other server is left: {reset}"
        return suggest("sudo backstay recover --join {}", url_of_joined(server), note=why)
    why = f"this writes the file that {server.program}'s own reset needs, and prints the next command for each server"
    return suggest("{}", reset, note=why)


def _reset(facts: Facts, server: KubernetesServer, source: Word) -> Command:
    stop = control(facts.services, "stop", server.unit)
    return suggest("{} && sudo backstay recover --from {}", stop, source)


def _which_etcd(facts: Facts) -> Command:
    """The option that selects one of two etcds on a host."""
    found = facts.discovery.found if facts.discovery is not None else ()
    has_several = len([installation for installation in found if installation.data_dir is not None]) > 1
    return options("--data-dir", [facts.data_dir] if has_several and facts.data_dir is not None else [])


def _given_up(facts: Facts) -> Command:
    """The option that allows `recover` to replace the new, empty cluster that runs on the emptied disk; "" if there is none."""
    if facts.earlier is None or facts.installation is None:
        return Command("")
    return suggest(" --cluster-name {}", facts.installation.name)


def _other_members(facts: Facts) -> list[str]:
    """Client addresses of the other members in the flags. Assumes that all members use the same client port."""
    installation = facts.installation
    if installation is None or installation.member_count < 2:
        return []
    own = {urlsplit(url).hostname for url in installation.client_urls}
    own |= {urlsplit(url).hostname for url in installation.flags.get("initial-advertise-peer-urls", "").split(",")}
    scheme, port = urlsplit(installation.endpoint).scheme, urlsplit(installation.endpoint).port
    peers = [part.partition("=")[2] for part in installation.flags["initial-cluster"].split(",")]
    hosts = dict.fromkeys(host for url in peers if (host := urlsplit(url).hostname) and host not in own)
    return [f"{scheme}://{host}:{port}" for host in hosts]
