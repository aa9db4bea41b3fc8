"""The table of all commands, with the heading, the short help and the module of each.

`command_groups.py` builds the command tree from this table and imports a command's module only when that command runs or shows
its own help, so this module must not import other modules of backstay. The commands of `ctl` have their own table in
`commands/ctl/command_table.py`.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum


class Section(Enum):
    """The headings in `backstay --help-all`, in their order. `KEY_VALUE` and all after it are for `backstay ctl --help`."""

    BACKUPS = "Backups"
    SNAPSHOTS = "Snapshots"
    RUN = "Run an etcd"
    LOOK_INSIDE = "Look inside"
    KUBERNETES = "Look at Kubernetes objects"
    RUNNING = "Talk to a running etcd"
    LEARN = "Learn and diagnose"
    KEY_VALUE = "Key-value commands"
    CLUSTER = "Cluster maintenance commands"
    CONCURRENCY = "Concurrency commands"
    AUTHENTICATION = "Authentication commands"
    UTILITY = "Utility commands"


@dataclass(frozen=True, slots=True)
class CommandRow:
    """One command. `path` is the text that users type after `backstay`; all words but the last are groups.

    `module` is `MODULE:FUNCTION`, or only `MODULE` if its function is called `command`.
    """

    path: str
    section: Section
    summary: str
    module: str


GROUPS: dict[str, str] = {
    "config": "Create, extend, check and explain backstay.toml",
    "lab": "Broken clusters to practise on",
    "deploy": "Schedule the backups, and monitor them",
    "hold": "Protect backups from deletion",
    "recipient": "Manage who can read backups",
    "retention": "Manage which backups are kept",
    "kube": "Show, compare, export and restore Kubernetes objects",
    "cluster": "Run a real etcd cluster on this machine",
    "pki": "Make and show the certificates of an etcd",
    "encryption": "Make keys that encrypt the data of `backstay serve`",
    "snapshot": "Save, verify, restore and salvage snapshot files",
}
"""The summary of every group."""

ALONE: dict[str, str] = {"lab": "list"}
"""The command that a group runs if the user types only the name of the group. Other groups then show their help."""

RARE = frozenset(("recipient rewrap", "recipient rotate"))
"""The commands that only --help-all lists, because other commands include their usual work."""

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
"""The options and arguments that name a path which the command creates. They refuse `-` and the name of a format."""


def _section(section: Section, *rows: tuple[str, str, str]) -> Iterator[CommandRow]:
    for path, summary, module in rows:
        yield CommandRow(path, section, summary, f"backstay.cli.commands.{module}")


TABLE: tuple[CommandRow, ...] = (
    *_section(
        Section.BACKUPS,
        ("init", "Create one repository by hand, without backstay.toml", "init"),
        ("backup", "Make a backup now, in every copy", "backup"),
        ("archive", "Store every change of an etcd within seconds", "archive"),
        ("list", "List the backups, their copies, and the room they take", "list:list_backups"),
        ("show", "Show one backup of a repository", "show:show"),
        ("restore", "Write a backup, also yesterday's, to a file or a directory", "restore.command"),
        ("tag", "Add a tag to a backup, so that you find it again", "tag:add_tag"),
        ("delete", "Delete one backup in every copy, with a day to undo it", "delete.command"),
        ("estimate", "Estimate how much storage backups need, and the cost", "estimate"),
        ("import", "Import dated backup files into a repository", "import_files"),
        ("copy", "Copy a repository to another location, or update the copy", "copy"),
        ("verify", "Read a backup, and check every byte", "verify:verify_backups"),
        ("check", "Check without a key that a repository is complete", "check:check"),
        ("repair", "Repair a damaged repository", "repair"),
        ("kit", "List what a restore of a cluster would lack", "kit"),
        ("admit", "Allow this host to write to a repository", "admit:admit"),
        ("revoke", "Stop trusting a host, from a given backup on", "revoke:revoke"),
        ("maintainers", "Choose which hosts may delete old backups", "maintainers:maintainers"),
        ("deploy cronjob", "Print a CronJob that backs a cluster up", "deploy.cronjob:cronjob"),
        ("deploy systemd", "Schedule the backups with a systemd timer", "deploy.systemd:systemd"),
        ("deploy rules", "Print the alerting rules for Prometheus", "deploy.prometheus:rules"),
        ("deploy dashboard", "Print the dashboard for Grafana", "deploy.prometheus:dashboard"),
        ("hold add", "Protect a backup from deletion", "hold:add"),
        ("hold list", "List the protected backups, and the reasons", "hold:list_holds"),
        ("hold remove", "End the protection of a backup", "hold:remove"),
        (
            "retention apply",
            "Mark backups for deletion; nothing is deleted yet",
            "retention.apply:apply_plan",
        ),
        (
            "retention break-lease",
            "Take the maintenance lock from a host that hangs",
            "retention.break_lease:take_lease",
        ),
        (
            "retention merge",
            "Merge old data files, to save space",
            "retention.merge:merge_runs",
        ),
        ("retention plan", "Show which backups a policy keeps and deletes", "retention.plan:plan"),
        ("retention retire", "Expect no more backups of a cluster", "retention.retire:retire"),
        (
            "retention sweep",
            "Delete backups that were marked a day ago, and leftovers",
            "retention.sweep:sweep_marked",
        ),
        (
            "retention undelete",
            "Keep backups that were marked for deletion",
            "retention.undelete:undelete_backups",
        ),
        ("run", "Back up a cluster whenever a backup is due", "run.command"),
        ("status", "Show whether the backups are recent, and tested", "status"),
        ("silence", "Mute availability alerts during planned maintenance", "silence"),
        ("report", "Compare promises with what has happened, for an audit", "report"),
        ("config init", "Choose where backups go, when, and how long they are kept", "config.init"),
        ("config add", "Add a repository, which the existing keys open", "config.add"),
        ("config check", "Find every mistake in backstay.toml", "config.check:check"),
        ("config explain", "Show the schedule and the repositories of each cluster", "config.explain:explain"),
        ("recipient list", "List who can read a repository's backups", "recipient:list_recipients"),
        ("recipient test", "Prove that an identity opens the backups", "recipient_test"),
        ("recipient add", "Let another person or service read the backups", "recipient:add"),
        ("recipient remove", "Take the access of a person or service away", "recipient:remove"),
        ("recipient replace", "Make a new recovery kit and keys, and void the old ones", "recipient_replace"),
        ("recipient rewrap", "Apply changed recipients to older backups too", "recipient:rewrap_older"),
        ("recipient rotate", "Change the keys of the hosts now", "recipient:rotate"),
    ),
    *_section(
        Section.SNAPSHOTS,
        ("snapshot save", "Save a running etcd to a file, and verify the file", "snapshot.save"),
        ("snapshot rotate", "Keep dated, verified backups as ordinary files", "snapshot.rotate"),
        ("snapshot status", "Print hash, revision, keys and size, as etcd does", "snapshot.status:status"),
        ("snapshot verify", "Verify a snapshot: can it be restored?", "snapshot.verify"),
        ("snapshot salvage", "Rescue the readable part of a damaged database", "snapshot.salvage"),
        ("hashkv", "Print the hash of all keys at a revision, as etcd does", "hashkv:hashkv"),
        ("snapshot restore", "Restore a snapshot into data directories of a new cluster", "snapshot.restore"),
        ("drill", "Prove a backup: start a temporary etcd on it, and compare", "drill"),
        ("recover", "Restore this control plane: its newest state, or --at TIME", "recover.command"),
    ),
    *_section(
        Section.RUN,
        ("serve", "Run an etcd in one process, or serve a backup read-only", "serve.command"),
        ("cluster up", "Start a real etcd cluster here: new, or from existing data", "cluster.up"),
        ("cluster status", "Show the members, the leader, and the revision of each", "cluster.members:status"),
        ("cluster kill", "Kill a member like a power cut does, for a test", "cluster.members:kill"),
        ("cluster empty", "Move a member's data away, as if its disk was lost", "cluster.members:empty"),
        ("cluster down", "Stop the cluster, and optionally delete its data", "cluster.members:down"),
        ("pki init", "Create a CA and the certificates of an etcd", "pki:init"),
        ("pki show", "Show certificates, when they expire, and what is wrong", "pki:show"),
        ("encryption new-key", "Make a key that encrypts the values of a store", "encryption:new_key"),
    ),
    *_section(
        Section.LOOK_INSIDE,
        ("console", "Look at backups, objects and changes in the browser", "console.command"),
        ("keys", "List the keys of a snapshot, a directory or a running etcd", "keys:keys"),
        ("get", "Show one key with its value", "get:get"),
    ),
    *_section(
        Section.KUBERNETES,
        ("kube get", "Show the objects in a backup, as kubectl get does", "kube.get"),
        ("kube shell", "Use kubectl, helm or k9s on a backup", "kube.shell"),
        ("kube tree", "Draw the hierarchy of keys with counts and bytes", "kube.tree:tree"),
        ("kube counts", "Count objects by kind and by what they are for", "kube.counts:counts"),
        ("kube top", "Show why the database is large", "kube.top:top"),
        ("kube search", "Find objects by text, label, field or JSONPath", "kube.search"),
        ("kube history", "Show every stored revision of one object, and who made it", "kube.history:history"),
        ("kube dump", "Print every object as one line of JSON", "kube.dump"),
        ("kube diff", "Compare two states of a cluster", "kube.diff:diff"),
        ("kube export", "Write objects as YAML that `kubectl apply` takes", "kube.export"),
        ("kube restore", "Put a deleted namespace or object back into the cluster", "kube.restore"),
        ("kube lost", "List what was deleted or changed, with its volumes", "kube.lost:lost"),
        ("kube audit", "Find what is unencrypted, orphaned, forged or outdated", "kube.audit"),
        ("kube trace", "Follow an object, and the objects that it owns", "kube.trace:trace"),
    ),
    *_section(
        Section.RUNNING,
        ("restore-keys", "Put deleted keys of a backup back into a running etcd", "restore_keys"),
        ("defragment", "Return unused space to the disk, member by member", "defragment"),
        ("ctl", "Use etcdctl's commands without etcdctl", "ctl.command_table"),
    ),
    *_section(
        Section.LEARN,
        ("demo", "Back up a sample cluster, and bring a namespace back", "demo"),
        ("doctor", "Find out what is wrong with the etcd of this host", "doctor"),
        ("explain", "Explain an error or a finding, and what to do", "explain.command"),
        ("lab list", "List the labs with progress, and what to type next", "lab.commands:list_labs"),
        ("lab start", "Make a broken cluster, and open a shell in it", "lab.start:start"),
        ("lab check", "Check whether the lab is solved, and what is missing", "lab.commands:check"),
        ("lab answer", "Answer the opening question of the lab", "lab.commands:answer"),
        ("lab hint", "Show the next of three hints", "lab.commands:hint"),
        ("lab story", "Show the task of the lab again", "lab.commands:story"),
        ("lab solution", "Show the commands that solve the lab, with reasons", "lab.commands:solution"),
        ("lab reset", "Create the broken state again", "lab.start:reset"),
        ("lab pause", "Stop the lab and its clock", "lab.commands:pause"),
        ("lab resume", "Continue where you stopped", "lab.start:resume"),
        ("lab clean", "Remove the directories of all labs", "lab.commands:clean"),
        ("lab report", "Print the timeline of the lab in Markdown", "lab.commands:report"),
        ("lab prove", "Test a lab with its reference solution", "lab.commands:prove_lab"),
        ("quiz", "Take a quiz about etcd", "quiz"),
        ("completion", "Print the completion script for a shell", "completion.command:completion"),
        ("version", "Print the versions, and whether the Rust extension runs", "version:version"),
    ),
)

READS_DIRECTORIES = frozenset({"status", "report", "console", "config check", "deploy systemd"})
"""The commands that work on all configurations of a directory in --config. For the others, the command line selects one file."""
