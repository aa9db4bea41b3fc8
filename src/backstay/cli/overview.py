"""Defines the overview pages shown by `backstay` without arguments and by `backstay --help`.

README.md lists the same main steps, which `tests/docs/test_readme.py` checks. `backstay --help` groups the common
commands by task, and `backstay --help-all` lists every command.
"""

from collections.abc import Iterator
from typing import NamedTuple

import click
from click.shell_completion import CompletionItem

from backstay.cli.command_groups import LazyGroup
lazy from backstay.cli.etcdctl_lines import WITHOUT_CTL, is_for_ctl

PURPOSE = "Verified backups and disaster recovery for etcd and Kubernetes."


class Example(NamedTuple):
    """An example on the overview page: the command's path in the command table, the command line to run on a
    control-plane host, and its description.
    """

    path: str
    line: str
    effect: str


STEPS: dict[str, tuple[Example, ...]] = {
    "Try it": (
        Example("demo", "backstay demo", "try a sample cluster on a laptop"),
        Example("snapshot save", "sudo backstay snapshot save backup.db", "save and verify this host's etcd"),
        Example("drill", "sudo backstay drill backup.db", "test the backup in a real etcd"),
    ),
    "Set up": (
        Example("config init", "sudo backstay config init --to DIR", "configure storage and schedule"),
        Example("deploy systemd", "sudo backstay deploy systemd --start", "back up now and on a schedule"),
    ),
    "Check the status": (Example("status", "sudo backstay status", "check that backups are healthy"),),
    "Inspect": (
        Example("console", "sudo backstay console", "browse backups and changes"),
        Example("kube get", "sudo backstay kube get backup.db pods -A", "list objects, like kubectl get"),
        Example("kube shell", "sudo backstay kube shell backup.db", "use kubectl, helm or k9s on it"),
        Example("kube top", "sudo backstay kube top live", "show what is using database space"),
    ),
    "Restore": (
        Example("kube restore", "sudo backstay kube restore -n NAME", "restore a deleted namespace"),
        Example("restore", "sudo backstay restore --to old.db", "restore a backup to a file"),
    ),
    "Recover": (
        Example("doctor", "sudo backstay doctor", "diagnose etcd and suggest a fix"),
        Example("recover", "sudo backstay recover", "restore a failed control plane"),
    ),
}
JOBS: dict[str, tuple[str, ...]] = {
    "Get started": ("demo", "config init", "deploy systemd"),
    "Take and manage backups": ("backup", "run", "snapshot save", "list", "hold", "delete", "copy", "recipient"),
    "Monitor and test backups": ("status", "drill", "verify", "report", "silence"),
    "Inspect data": ("console", "kube get", "kube shell", "kube top"),
    "Restore": ("kube restore", "restore", "recover"),
    "Troubleshoot and maintain etcd": ("doctor", "explain", "defragment"),
}
"""The commands and groups listed by `--help`, grouped by task. Less common commands appear only in `--help-all`."""


def first_page() -> str:
    """Return the overview that `backstay` prints when run without arguments."""
    width = max(len(example.line) for examples in STEPS.values() for example in examples)
    lines = [PURPOSE, ""]
    for title, examples in STEPS.items():
        lines += [title, *(f"  {example.line:<{width}}  {example.effect}" for example in examples)]
    return "\n".join(
        [
            *lines,
            "",
            "See also `backstay lab` (training), `backstay serve` and `backstay --help`.",
        ]
    )


class RootGroup(LazyGroup):
    """The top-level command group, whose help lists only the common commands."""

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        may_be_ctl = "ctl" in self.below() and not ctx.resilient_parsing
        if may_be_ctl and is_for_ctl(ctx, args, self.get_command(ctx, args[0])):
            args = ["ctl", *args]
            ctx.meta[WITHOUT_CTL] = True
        return super().resolve_command(ctx, args)

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Complete backstay's commands, falling back to etcdctl's commands (which also work without `ctl`) if none match."""
        items = super().shell_complete(ctx, incomplete)
        ctl = None if items or self.path else self.get_command(ctx, "ctl")
        return items if ctl is None else ctl.shell_complete(ctx, incomplete)

    def commands_named(self, ctx: click.Context, name: str) -> Iterator[click.Command]:
        yield from super().commands_named(ctx, name)
        if isinstance(ctl := self.get_command(ctx, "ctl"), LazyGroup):
            yield from ctl.commands_named(ctx, name)

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        if self.path:
            super().format_help(ctx, formatter)
            return
        self.format_usage(ctx, formatter)
        formatter.write(f"\n{PURPOSE}\n\n")
        self._write_jobs(formatter)
        formatter.write("\nRun `backstay --help-all` to list all commands and the global options.\n")
        formatter.write("Run `backstay help COMMAND` to see a command's options and examples.\n")

    def _write_jobs(self, formatter: click.HelpFormatter) -> None:
        """Write one help section per task, with the summaries aligned across all sections."""
        rows = {name: (f"{name} ...", summary) for name, summary in self.summaries.items()}
        rows |= {path: (path, entry.summary) for path, entry in self.below().items()}
        sections = {title: [rows[name] for name in names if name in rows] for title, names in JOBS.items()}
        width = max((len(label) for section in sections.values() for label, _ in section), default=0)
        for title, section in sections.items():
            if not section:
                continue
            formatter.write_heading(title)
            with formatter.indentation():
                formatter.write_dl([(label.ljust(width), summary) for label, summary in section])
