"""Causes that running programs show: certificates, ports, the kubelet, etcd itself, and the other members.

`rules` has the order of all rules.
"""

from __future__ import annotations

from backstay.doctor import (
    certificate_commands,
    commands,
    corrections,
    kubelet_commands,
    network_commands,
    peer_commands,
    remedies,
    server_reasons,
    setting_commands,
    supervisor,
    unjoined_members,
)
from backstay.doctor.quorum import describe_lost_quorum
from backstay.doctor.rule import DOWN, Rule, fixed, is_down
from backstay.doctor.rules_of_network import PEERS_APART, RULES_OF_NETWORK

RULES_OF_PROCESSES = (
    Rule(
        "certificate-expired",
        frozenset({"certificate-expired"}),
        "A certificate has expired, so TLS connections fail",
        certificate_commands.renew_certificates,
    ),
    Rule(
        "certificate-not-yet-valid",
        frozenset({"certificate-not-yet-valid"}),
        "A certificate is not valid yet, so TLS connections fail. Usually the clock of this host is behind",
        certificate_commands.correct_clock,
    ),
    Rule(
        "certificate-wrong",
        frozenset(
            {
                "certificate-issuer",
                "certificate-key",
                "certificate-names",
                "certificate-unreadable",
                "certificate-usage",
            }
        ),
        "A certificate is wrong, so TLS connections fail",
        certificate_commands.correct_certificates,
    ),
    Rule(
        "process-stopped",
        frozenset({"process-stopped"}),
        "A signal has suspended etcd's process, which does nothing until it is resumed",
        remedies.continue_process,
        explains=frozenset({"etcd-not-listening", "member-unreachable", "no-quorum", "api-server-not-ready"}),
    ),
    Rule("port-taken", frozenset({"port-taken"}), "Another program uses etcd's port", remedies.free_port),
    Rule(
        "settings-wrong",
        frozenset({"address-not-here"}),
        "etcd's settings name an address that this host does not have",
        network_commands.correct_address,
    ),
    *RULES_OF_NETWORK,
    Rule(
        "kubelet-fails",
        frozenset({"kubelet-fails"}),
        "The kubelet, which starts etcd, does not work",
        kubelet_commands.repair_kubelet,
        explains=DOWN
        | frozenset({"pod-not-started", "directory-no-member", "member-unreachable", "api-server-not-ready"}),
    ),
    Rule(
        "image-missing",
        frozenset({"image-missing"}),
        "The kubelet cannot start etcd, because an image that etcd's pod needs is missing on this host",
        kubelet_commands.pull_image,
        explains=DOWN
        | frozenset({"pod-not-started", "directory-no-member", "member-unreachable", "api-server-not-ready"}),
    ),
    Rule(
        "etcd-not-running",
        frozenset({"pod-not-started"}),
        "The kubelet runs, but has not started etcd's container",
        supervisor.start_etcd,
        explains=DOWN | frozenset({"directory-no-member", "member-unreachable", "api-server-not-ready"}),
    ),
    Rule(
        "wrong-release",
        frozenset({"release-apart"}),
        "etcd on this host cannot join its cluster, because the other members run another release",
        remedies.choose_release,
        explains=DOWN | frozenset({"directory-no-member", "etcd-not-listening", "member-unreachable", "no-quorum"}),
    ),
    Rule(
        "database-damaged",
        frozenset({"directory-no-member"}),
        unjoined_members.describe("This member has no data"),
        unjoined_members.join_again,
    ),
    Rule(
        "database-locked",
        frozenset({"database-locked"}),
        "Another process has locked etcd's database, and etcd waits until that process ends",
        remedies.end_lock_holder,
        explains=frozenset({"etcd-not-listening", "no-quorum"}),
    ),
    Rule(
        "settings-wrong",
        frozenset({"few-files"}),
        "The limit of open files is too low for etcd",
        remedies.allow_more_files,
    ),
    Rule(
        "out-of-memory",
        frozenset({"out-of-memory"}),
        "The kernel kills etcd, because etcd needs more memory than it may use",
        remedies.show_memory,
        explains=DOWN | frozenset({"etcd-not-listening", "ended-from-outside", "member-unreachable"}),
    ),
    Rule(
        "settings-wrong",
        frozenset({"service-type-wrong"}),
        "systemd waits for etcd to fork or end, and stops it after the start timeout",
        remedies.correct_service_type,
        explains=frozenset({"etcd-not-running", "etcd-not-listening", "ended-from-outside", "member-unreachable"}),
    ),
    Rule(
        "settings-wrong",
        frozenset({"processor-unsupported"}),
        "etcd's makers do not test this processor, so etcd starts only if an environment variable allows it",
        remedies.allow_processor,
    ),
    Rule(
        "learner-waits",
        frozenset({"learner-waits"}),
        "This member has joined the cluster and copied all data, but nobody has made it a voting member",
        remedies.promote,
        explains=frozenset({"api-server-not-ready"}),
    ),
    Rule(
        "data-apart",
        frozenset({"cluster-mismatch", "begun-apart"}),
        "This member and the others were started with different settings, so each has created a cluster of its own",
        peer_commands.begin_together,
        all_of=frozenset({"begun-apart"}),
        explains=frozenset({"etcd-not-listening", "no-quorum", "member-unreachable"}),
    ),
    Rule(
        "data-apart",
        frozenset({"cluster-mismatch", "member-went-back", "member-differs", "already-member", "nobody-to-join"}),
        unjoined_members.describe("The data of this member does not match the data of the other members"),
        unjoined_members.join_again,
        explains=frozenset({"etcd-not-running", "etcd-not-listening", "no-quorum", "member-behind"}),
    ),
    Rule(
        "sync-critical",
        frozenset({"sync-critical"}),
        "The disk is far too slow for etcd, so requests time out and members lose their leader",
        remedies.find_faster_disk,
        explains=frozenset(
            {"etcd-not-listening", "no-quorum", "no-leader", "member-unreachable", "api-server-not-ready"}
        ),
    ),
    Rule(
        "database-damaged",
        frozenset({"log-empty"}),
        "etcd's first start was interrupted, so its data lists no member, and it never elects a leader",
        remedies.begin_again,
        explains=DOWN | frozenset({"etcd-not-listening", "no-quorum", "member-unreachable", "ended-from-outside"}),
    ),
    PEERS_APART,
    Rule(
        "quorum-lost",
        frozenset({"members-moved"}),
        "etcd waits for members at old addresses",
        peer_commands.stand_by,
        explains=frozenset({"etcd-not-listening", "no-quorum", "member-unreachable"}),
    ),
    Rule(
        "quorum-lost",
        frozenset({"member-not-started"}),
        unjoined_members.describe_unstarted,
        unjoined_members.start_unstarted,
        all_of=frozenset({"no-quorum"}),
        explains=frozenset({"no-leader", "etcd-not-listening", "member-unreachable", "api-server-not-ready"}),
    ),
    Rule(
        "quorum-lost",
        frozenset({"no-quorum", "no-leader"}),
        describe_lost_quorum,
        commands.bring_back_quorum,
    ),
    Rule(
        "manifest-copy",
        frozenset({"manifest-copy"}),
        "etcd does not run, and the kubelet's manifest directory contains a copy of a manifest",
        corrections.move_copy_away,
        all_of=DOWN,
    ),
    Rule(
        "ended-from-outside",
        frozenset({"ended-from-outside"}),
        lambda facts: (
            "containerd and the kubelet use different cgroup drivers, so etcd is ended soon after each start"
            if facts.start.container_settings is not None
            else "Something ends etcd soon after each start"
        ),
        kubelet_commands.stop_endings,
        explains=frozenset({"etcd-not-running", "etcd-not-listening", "member-unreachable"}),
    ),
    Rule(
        "etcd-not-running",
        frozenset({"last-failure-solved"}),
        "etcd does not run. It ended because of a problem that no longer exists",
        supervisor.start_again,
        all_of=DOWN,
        explains=frozenset({"member-unreachable"}),
    ),
    Rule(
        "server-not-running",
        frozenset({"server-failed"}),
        server_reasons.describe,
        server_reasons.next_command,
        explains=DOWN | frozenset({"server-not-running", "member-unreachable"}),
    ),
    Rule("etcd-not-running", DOWN, is_down, supervisor.start_etcd, explains=frozenset({"member-unreachable"})),
    Rule(
        "server-not-running",
        frozenset({"server-not-running"}),
        "The Kubernetes server of this host does not run",
        supervisor.start_etcd,
    ),
    Rule(
        "etcd-not-running",
        frozenset({"etcd-not-listening"}),
        "etcd runs, but does not answer clients yet: it is still starting, or waits for the other members",
        supervisor.read_etcd_log,
    ),
    Rule(
        "member-unreachable",
        frozenset({"member-unreachable"}),
        "A member does not answer; whether it runs can only be checked on its own host",
        commands.look_at_members,
    ),
    Rule(
        "no-access",
        frozenset({"credentials-refused"}),
        "etcd runs, but refuses the credentials that doctor uses",
        fixed("sudo backstay doctor   # if root gets the same answer: add --user NAME, because etcd requires a login"),
    ),
    Rule(
        "api-server-not-ready",
        frozenset({"api-server-etcd-address"}),
        "etcd serves, but the API server looks for it at a wrong address",
        network_commands.correct_etcd_servers,
        all_of=frozenset({"api-server-not-ready"}),
    ),
    Rule(
        "api-server-not-ready",
        frozenset({"api-server-etcd-authority"}),
        "etcd serves, but the API server does not trust its certificate",
        network_commands.correct_etcd_authority,
        explains=frozenset({"api-server-not-ready"}),
    ),
    Rule(
        "api-server-not-ready",
        frozenset({"api-server-not-ready"}),
        lambda facts: (
            f"{'etcd serves' if facts.live is not None and facts.live.serves else 'doctor has not checked etcd'}, "
            "but the API server is not ready"
        ),
        supervisor.read_api_server_log,
    ),
    Rule(
        "manifest-copy",
        frozenset({"manifest-copy"}),
        "etcd works until etcd or the API server restarts: the kubelet also runs copies of manifests, with old settings",
        corrections.move_copy_away,
    ),
    Rule(
        "settings-wrong",
        frozenset({"force-new-cluster"}),
        "etcd works now, but at its next start it removes all other members from the cluster",
        setting_commands.delete_flag("force-new-cluster"),
    ),
)
