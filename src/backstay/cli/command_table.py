"""The table of all commands, with each command's help section, summary and module.

`command_groups.py` builds the command tree from this table and imports a command's module only when it is needed. This
module must therefore not import other backstay modules. The `ctl` commands have their own table in
`commands/ctl/command_table.py`.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum


class Section(Enum):
    """The section headings in the help, in display order. `backstay --help-all` uses the headings before `KEY_VALUE`,
    and `backstay ctl --help` uses the rest.
    """

    BACKUPS = "Backups"
    SNAPSHOTS = "Snapshots"
    RUN = "Run etcd"
    INSPECT = "Inspect data"
    KUBERNETES = "Work with Kubernetes objects"
    RUNNING = "Manage a running etcd"
    LEARN = "Troubleshooting and training"
    KEY_VALUE = "Key-value commands"
    CLUSTER = "Cluster maintenance commands"
    CONCURRENCY = "Concurrency commands"
    AUTHENTICATION = "Authentication commands"
    UTILITY = "Utility commands"


@dataclass(frozen=True, slots=True)
class CommandRow:
    """An entry in the command table. `path` is what the user types after `backstay`, where every word except the last
    is a group.

    `module` is `MODULE:FUNCTION`, or just `MODULE` if the function is named `command`.
    """

    path: str
    section: Section
    summary: str
    module: str


GROUPS: dict[str, str] = {
    "config": "Create, extend, validate and explain backstay.toml",
    "lab": "Practise disaster recovery on broken clusters",
    "deploy": "Set up scheduled backups and monitoring",
    "hold": "Protect backups from deletion",
    "recipient": "Manage the keys that can decrypt backups",
    "retention": "Apply retention policies and prune old backups",
    "kube": "Inspect, compare, export and restore Kubernetes objects",
    "cluster": "Run a real etcd cluster on this machine",
    "pki": "Create and inspect etcd certificates",
    "encryption": "Generate encryption keys for `backstay serve`",
    "snapshot": "Save, verify, restore and salvage snapshot files",
}
"""The help summary of each command group."""

ALONE: dict[str, str] = {"lab": "list"}
"""The default command for each group that has one. Other groups show their help when run without a command."""

RARE = frozenset(("recipient rewrap", "recipient rotate"))
"""The commands that are listed only by `--help-all`, because other commands normally do their work."""

WRITES: dict[str, tuple[str, ...]] = {
    "init": ("repository", "--new-identity", "--recovery-kit"),
    "restore": ("--to", "--companions", "--wal-dir"),
    "copy": ("target",),
    "deploy cronjob": ("--to", "--metrics-dir"),
    "deploy systemd": ("--to", "--metrics-dir"),
    "run": ("--metrics-file",),
    "status": ("--html", "--metrics-file"),
    "report": ("--html",),
    "config init": ("file", "--to", "--keys", "--metrics-dir"),
    "config add": ("--to", "--keys"),
    "recipient replace": ("--keys",),
    "snapshot save": ("file",),
    "snapshot rotate": ("location", "--copy-to"),
    "snapshot salvage": ("--to",),
    "snapshot restore": ("--data-dir", "--wal-dir", "--all-members"),
    "serve": ("--data-dir", "--wal-dir"),
    "cluster up": ("--directory",),
    "pki init": ("directory",),
    "encryption new-key": ("file",),
    "kube shell": ("--write-kubeconfig",),
    "kube export": ("--output",),
    "kube audit": ("--remedy",),
}
"""The options and arguments of each command that specify an output path. Most reject `-` and output format names."""


def _section(section: Section, *rows: tuple[str, str, str]) -> Iterator[CommandRow]:
    for path, summary, module in rows:
        yield CommandRow(path, section, summary, f"backstay.cli.commands.{module}")


TABLE: tuple[CommandRow, ...] = (
    *_section(
        Section.BACKUPS,
        ("init", "Create a repository manually, without backstay.toml", "init"),
        ("backup", "Take a backup now and store it in every repository", "backup"),
        ("archive", "Archive changes continuously for point-in-time recovery", "archive"),
        ("list", "List backups and their storage usage", "list:list_backups"),
        ("show", "Show the details of a backup", "show:show"),
        ("restore", "Restore a backup to a file or a data directory", "restore.command"),
        ("tag", "Add a tag to a backup", "tag:add_tag"),
        ("delete", "Delete all copies of a backup (can be undone for one day)", "delete.command"),
        ("estimate", "Estimate backup storage size and cost", "estimate"),
        ("import", "Import existing backup files into a repository", "import_files"),
        ("copy", "Copy or move a repository to another location", "copy"),
        ("verify", "Read a backup and verify its integrity", "verify:verify_backups"),
        ("check", "Check that a repository is complete (no key required)", "check:check"),
        ("repair", "Repair a corrupt repository", "repair"),
        ("kit", "Check that you have everything needed for a restore", "kit"),
        ("admit", "Allow this host to write to a repository", "admit:admit"),
        ("revoke", "Revoke a host's signing key", "revoke:revoke"),
        ("maintainers", "Set which hosts are allowed to delete old backups", "maintainers:maintainers"),
        ("deploy cronjob", "Print a Kubernetes CronJob that backs up a cluster", "deploy.cronjob:cronjob"),
        ("deploy systemd", "Schedule backups with a systemd timer", "deploy.systemd:systemd"),
        ("deploy rules", "Print the Prometheus alerting rules", "deploy.prometheus:rules"),
        ("deploy dashboard", "Print the Grafana dashboard", "deploy.prometheus:dashboard"),
        ("hold add", "Protect a backup from deletion", "hold:add"),
        ("hold list", "List protected backups and the reason for each hold", "hold:list_holds"),
        ("hold remove", "Remove a hold, or acknowledge a data loss", "hold:remove"),
        (
            "retention apply",
            "Mark expired backups for deletion",
            "retention.apply:apply_plan",
        ),
        (
            "retention break-lease",
            "Break the maintenance lock held by a hung host",
            "retention.break_lease:take_lease",
        ),
        (
            "retention merge",
            "Merge old data files to save space",
            "retention.merge:merge_runs",
        ),
        ("retention plan", "Preview which backups a policy would keep or delete", "retention.plan:plan"),
        ("retention retire", "Stop expecting backups from a cluster", "retention.retire:retire"),
        (
            "retention sweep",
            "Delete marked backups and leftover files permanently",
            "retention.sweep:sweep_marked",
        ),
        (
            "retention undelete",
            "Cancel the pending deletion of backups",
            "retention.undelete:undelete_backups",
        ),
        ("run", "Take backups according to the configured schedule", "run.command"),
        ("status", "Show whether backups are up to date and tested", "status"),
        ("silence", "Mute availability alerts during planned maintenance", "silence"),
        ("report", "Report on RPO, RTO and retention compliance for an audit", "report"),
        ("config init", "Configure backup repositories, schedule and retention", "config.init"),
        ("config add", "Add a repository that uses the existing keys", "config.add"),
        ("config check", "Check backstay.toml for errors", "config.check:check"),
        ("config explain", "Show each cluster's schedule and repositories", "config.explain:explain"),
        ("recipient list", "List the keys that can decrypt backups", "recipient:list_recipients"),
        ("recipient test", "Test that a private key can decrypt the backups", "recipient_test"),
        ("recipient add", "Grant a user or service access to the backups", "recipient:add"),
        ("recipient remove", "Revoke a user's or service's access to the backups", "recipient:remove"),
        ("recipient replace", "Replace the recovery kit and keys, revoking the old ones", "recipient_replace"),
        ("recipient rewrap", "Apply recipient changes to existing backups", "recipient:rewrap_older"),
        ("recipient rotate", "Rotate the hosts' encryption keys now", "recipient:rotate"),
    ),
    *_section(
        Section.SNAPSHOTS,
        ("snapshot save", "Save and verify a snapshot of a running etcd", "snapshot.save"),
        ("snapshot rotate", "Save and rotate verified snapshots as plain files", "snapshot.rotate"),
        ("snapshot status", "Print a snapshot's hash, revision, key count and size", "snapshot.status:status"),
        ("snapshot verify", "Verify that a snapshot can be restored", "snapshot.verify"),
        ("snapshot salvage", "Recover the readable data from a corrupt database", "snapshot.salvage"),
        ("hashkv", "Print etcd's HashKV checksum at a revision", "hashkv:hashkv"),
        ("snapshot restore", "Restore a snapshot to data directories for a new cluster", "snapshot.restore"),
        ("drill", "Test a backup by restoring it into a temporary etcd", "drill"),
        ("recover", "Restore a control plane to its latest or an earlier state", "recover.command"),
    ),
    *_section(
        Section.RUN,
        ("serve", "Run an etcd-compatible server, or serve a backup read-only", "serve.command"),
        ("cluster up", "Start a local etcd cluster, empty or from existing data", "cluster.up"),
        ("cluster status", "Show the members, their revisions and the leader", "cluster.members:status"),
        ("cluster kill", "Kill a member to simulate a power failure", "cluster.members:kill"),
        ("cluster empty", "Move a member's data aside to simulate a disk failure", "cluster.members:empty"),
        ("cluster down", "Stop the cluster and optionally delete its data", "cluster.members:down"),
        ("pki init", "Create a CA and certificates for etcd", "pki:init"),
        ("pki show", "Show certificates, their expiry dates and any problems", "pki:show"),
        ("encryption new-key", "Generate a key for encrypting values at rest", "encryption:new_key"),
    ),
    *_section(
        Section.INSPECT,
        ("console", "Browse backups, objects and changes in a web console", "console.command"),
        ("keys", "List the keys in a backup, data directory or running etcd", "keys:keys"),
        ("get", "Show a key and its value", "get:get"),
    ),
    *_section(
        Section.KUBERNETES,
        ("kube get", "Show Kubernetes objects in a backup, like kubectl get", "kube.get"),
        ("kube shell", "Run kubectl, helm or k9s against a backup", "kube.shell"),
        ("kube tree", "Show the key hierarchy with counts and sizes", "kube.tree:tree"),
        ("kube counts", "Count objects by kind and purpose", "kube.counts:counts"),
        ("kube top", "Show what is using space in the database", "kube.top:top"),
        ("kube search", "Find objects by text, label, field or JSONPath", "kube.search"),
        ("kube history", "Show an object's revision history and who changed it", "kube.history:history"),
        ("kube dump", "Print every object as one line of JSON", "kube.dump"),
        ("kube diff", "Compare a cluster's objects at two points in time", "kube.diff:diff"),
        ("kube export", "Export objects as YAML for `kubectl apply`", "kube.export"),
        ("kube restore", "Restore a deleted namespace or object to the cluster", "kube.restore"),
        ("kube lost", "List deleted or changed objects and their volumes", "kube.lost:lost"),
        ("kube audit", "Find unencrypted, orphaned, forged or outdated objects", "kube.audit"),
        ("kube trace", "Trace changes to an object and the objects that it owns", "kube.trace:trace"),
    ),
    *_section(
        Section.RUNNING,
        ("restore-keys", "Restore deleted keys from a backup into a running etcd", "restore_keys"),
        ("defragment", "Reclaim unused disk space, one member at a time", "defragment"),
        ("ctl", "Run etcdctl commands without installing etcdctl", "ctl.command_table"),
    ),
    *_section(
        Section.LEARN,
        ("demo", "Back up a sample cluster and restore a deleted namespace", "demo"),
        ("doctor", "Diagnose problems with etcd on this host", "doctor"),
        ("explain", "Explain an error or finding and how to fix it", "explain.command"),
        ("lab list", "List the labs, your progress and the next step", "lab.commands:list_labs"),
        ("lab start", "Create a broken cluster and open a shell in it", "lab.start:start"),
        ("lab check", "Check whether the lab is solved and what remains to do", "lab.commands:check"),
        ("lab answer", "Answer the lab's opening question", "lab.commands:answer"),
        ("lab hint", "Show the next hint (each lab has three)", "lab.commands:hint"),
        ("lab story", "Show the lab's scenario again", "lab.commands:story"),
        ("lab solution", "Show the lab's solution with explanations", "lab.commands:solution"),
        ("lab reset", "Reset the lab to its initial broken state", "lab.start:reset"),
        ("lab pause", "Pause the lab and its timer", "lab.commands:pause"),
        ("lab resume", "Resume a paused lab", "lab.start:resume"),
        ("lab clean", "Remove all lab directories", "lab.commands:clean"),
        ("lab report", "Print the lab's timeline as Markdown", "lab.commands:report"),
        ("lab prove", "Test a lab with its reference solution", "lab.commands:prove_lab"),
        ("quiz", "Take a quiz about etcd", "quiz"),
        ("completion", "Print a shell completion script", "completion.command:completion"),
        ("version", "Print version information", "version:version"),
    ),
)

READS_DIRECTORIES = frozenset({"status", "report", "console", "config check", "deploy systemd"})
"""The commands that process every configuration file when `--config` is a directory. Other commands select a single
file based on the command line.
"""
