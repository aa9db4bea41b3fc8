"""Causes that etcd's files show: the installation, the disk, the settings, and the data.

`rules` has the order of all rules.
"""

from __future__ import annotations

from backstay.doctor import (
    commands,
    container_repair,
    corrections,
    disk_commands,
    peer_commands,
    program_commands,
    remedies,
    setting_commands,
    unjoined_members,
)
from backstay.doctor.rule import DOWN, Rule, fixed, free_space_then_recover
from backstay.doctor.rules_of_hosts import RULES_OF_HOSTS

_DAMAGE = frozenset(
    {
        "database-damaged",
        "directory-database-lost",
        "directory-no-log",
        "log-damaged",
        "log-ends-early",
        "log-gap",
        "log-metadata-mismatch",
        "log-metadata-missing",
        "log-segment-missing",
    }
)
_DISK = frozenset({"disk-full"})

RULES_OF_FILES = (
    Rule(
        "recovery-open",
        frozenset({"recovery-open"}),
        "A recovery of this host was started, but is not finished",
        commands.go_on_recovering,
    ),
    *RULES_OF_HOSTS,
    Rule(
        "no-installation",
        frozenset({"no-installation"}),
        "No etcd was found",
        fixed("backstay doctor --endpoints https://HOST:2379   # or run it on the host where etcd runs"),
    ),
    Rule(
        "nothing-starts-etcd",
        frozenset({"nothing-starts-etcd"}),
        "Nothing on this host starts etcd any more, but its data still exists",
        commands.install_again,
        explains=frozenset({"api-server-not-ready", "member-unreachable"}),
    ),
    Rule(
        "settings-wrong",
        frozenset({"unit-unreadable"}),
        "systemd cannot start etcd, because etcd's unit has a mistake, or names a file that does not exist",
        remedies.show_unit,
        explains=frozenset({"api-server-not-ready", "member-unreachable"}),
    ),
    Rule(
        "manager-waits",
        frozenset({"manager-waits"}),
        "The etcd-manager of kops has not started etcd; its log shows what it waits for",
        fixed("sudo tail -n 50 /var/log/etcd.log"),
        explains=frozenset({"api-server-not-ready"}),
    ),
    Rule(
        "no-access",
        frozenset({"permission-missing"}),
        "This user may not read the files of etcd, so doctor cannot check them",
        fixed("sudo backstay doctor"),
    ),
    Rule(
        "disk-full-and-database-damaged",
        _DISK,
        "The disk under etcd's data is full, and that has damaged the database",
        free_space_then_recover,
        all_of=frozenset({"database-damaged"}),
    ),
    Rule("disk-full", _DISK, "The disk under etcd's data is full: etcd cannot write", commands.free_space),
    Rule(
        "disk-read-only",
        frozenset({"disk-read-only"}),
        "The file system with etcd's data is mounted read-only: etcd cannot write",
        commands.make_writable,
    ),
    Rule(
        "inodes-gone",
        frozenset({"inodes-gone"}),
        "The file system with etcd's data has no free inodes: etcd cannot create files",
        commands.free_inodes,
    ),
    Rule(
        "disk-failing",
        frozenset({"disk-failing"}),
        "The kernel cannot read etcd's files, because the disk fails or its file system is damaged",
        disk_commands.repair_disk,
        explains=_DAMAGE | DOWN | frozenset({"member-unreachable"}),
    ),
    Rule(
        "manifest-missing",
        frozenset({"manifest-missing"}),
        "The kubelet has no valid manifest of etcd, so it does not start etcd",
        corrections.put_manifest_back,
        all_of=DOWN,
    ),
    Rule(
        "settings-wrong",
        frozenset({"settings-unreadable"}),
        "etcd cannot read its settings file",
        remedies.show_settings_file,
    ),
    Rule(
        "settings-wrong",
        frozenset({"flag-unknown", "flag-set-twice", "flag-invalid"}),
        "etcd refuses its settings, and ends at once",
        setting_commands.correct_setting,
    ),
    Rule(
        "wrong-directory",
        frozenset({"disk-unmounted"}),
        "The disk with etcd's data is not mounted",
        corrections.mount_disk,
        explains=_DAMAGE | DOWN | frozenset({"member-unreachable", "directory-no-member", "own-name-missing"}),
    ),
    Rule(
        "wrong-directory",
        frozenset({"other-disk"}),
        "The wrong disk is mounted at etcd's data directory",
        corrections.mount_right_disk,
        explains=_DAMAGE | DOWN | frozenset({"closed-to-etcd", "member-unreachable", "directory-no-member"}),
    ),
    Rule(
        "settings-wrong",
        frozenset({"program-unusable"}),
        "systemd cannot run the program in etcd's unit",
        program_commands.repair_program,
        explains=DOWN,
    ),
    Rule(
        "settings-wrong",
        frozenset({"container-unusable"}),
        "docker cannot start etcd's container",
        container_repair.repair_container,
        explains=DOWN,
    ),
    Rule(
        "owner-wrong",
        frozenset({"closed-to-etcd"}),
        lambda facts: (
            "etcd runs as root, but something else denies it access to its files, such as SELinux"
            if remedies.is_denied_to_root(facts)
            else "The user that etcd runs as has no permission to open etcd's files"
        ),
        remedies.give_to_user,
    ),
    Rule(
        "owner-wrong",
        frozenset({"mode-refused"}),
        "etcd refuses its data directory, because other users can read it",
        remedies.close_to_others,
        explains=DOWN | frozenset({"member-unreachable"}),
    ),
    Rule(
        "wrong-directory",
        frozenset({"data-elsewhere", "data-unmounted"}),
        lambda facts: (
            "No directory of this host is mounted at etcd's data directory, so the data is lost with the container"
            if corrections.is_lost_with_container(facts)
            else "etcd's settings name the wrong data directory"
        ),
        corrections.name_right_directory,
    ),
    Rule(
        "database-behind",
        frozenset({"database-behind-snapshot"}),
        "etcd's database and its log are from different moments, for example after a power cut: etcd panics at each start",
        commands.bring_back,
    ),
    Rule(
        "wrong-directory",
        frozenset({"log-elsewhere"}),
        "etcd's settings name an old write-ahead log of this member",
        remedies.name_right_log,
        explains=_DAMAGE | DOWN | frozenset({"etcd-not-listening", "no-quorum"}),
    ),
    Rule(
        "settings-wrong",
        frozenset({"own-name-missing", "discovery-failed"}),
        "etcd has no data, and with its settings it cannot start or join a cluster",
        remedies.begin_or_bring_back,
        explains=frozenset({"directory-no-member", "etcd-not-running"}),
    ),
    Rule(
        "settings-wrong",
        frozenset({"peer-scheme"}),
        "The members cannot talk to each other, because some use http and others https",
        peer_commands.use_one_scheme,
        explains=frozenset({"etcd-not-listening", "no-quorum", "member-unreachable", "cluster-mismatch"}),
    ),
    Rule(
        "server-address-old",
        frozenset({"server-address-old"}),
        "This server has a new address, so it does not find itself among the members of etcd, and Kubernetes does not start",
        peer_commands.update_address,
        explains=frozenset({"api-server-not-ready"}),
    ),
    Rule(
        "database-damaged",
        frozenset({"directory-proxy"}),
        "etcd does not start, because its data directory contains `proxy` as well as `member`",
        remedies.put_proxy_away,
    ),
    Rule(
        "wrong-release",
        frozenset({"v2-content", "data-newer", "log-too-old", "learners-kept"}),
        "etcd does not start, because another release of etcd has written its data",
        remedies.read_old_data,
        explains=DOWN,
    ),
    Rule(
        "database-damaged",
        _DAMAGE,
        lambda facts: (
            "The snapshot is damaged" if facts.is_of_snapshot else "The data of this member is damaged or missing"
        ),
        commands.bring_back,
    ),
    Rule(
        "quota-exceeded",
        frozenset({"quota-exceeded", "alarm-nospace"}),
        "The database has reached its quota: etcd refuses every write",
        fixed("sudo backstay doctor --fix"),
    ),
    Rule(
        "members-diverged",
        frozenset({"alarm-corrupt", "hashes-differ"}),
        "The members hold different data",
        commands.save_every_member,
    ),
    Rule(
        "two-clusters",
        frozenset({"two-clusters"}),
        "Some control-plane hosts belong to a different etcd cluster than this host",
        unjoined_members.stop_other_cluster,
    ),
    Rule(
        "cluster-emptied",
        frozenset({"cluster-emptied"}),
        "etcd's disk was emptied, and etcd has created a new, empty cluster; a backup has the lost data",
        commands.bring_back_earlier,
        explains=frozenset({"api-server-not-ready"}),
    ),
    Rule(
        "member-removed",
        frozenset({"member-removed"}),
        "The cluster no longer lists this member, so etcd ends at each start",
        commands.bring_back,
        explains=frozenset({"etcd-not-running", "etcd-not-listening", "member-unreachable", "api-server-not-ready"}),
    ),
)
