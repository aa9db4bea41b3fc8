"""The main steps with backstay, and the two short pages that show them: `backstay` alone, and `backstay --help`.

README.md shows the same steps; `tests/docs/test_readme.py` compares them. `backstay --help-all` lists every command.
"""

from collections.abc import Iterator
from typing import NamedTuple

import click
from click.shell_completion import CompletionItem

from backstay.cli.command_groups import LazyGroup
lazy from backstay.cli.etcdctl_lines import WITHOUT_CTL, is_for_ctl

PURPOSE = "Backups of any etcd that are proven to restore, and recovery when it is down."


class Example(NamedTuple):
    """A command of a step: its path in the command table, a line as it is typed on a control plane, and what that line does."""

    path: str
    line: str
    effect: str


STEPS: dict[str, tuple[Example, ...]] = {
    "Try it": (
        Example("demo", "backstay demo", "a sample cluster, on any laptop"),
        Example("snapshot save", "sudo backstay snapshot save backup.db", "save and verify this host's etcd"),
        Example("drill", "sudo backstay drill backup.db", "prove that a real etcd starts on it"),
    ),
    "Set it up": (
        Example("config init", "sudo backstay config init --to DIR", "choose where backups go, and when"),
        Example("deploy systemd", "sudo backstay deploy systemd --start", "back up now, and then on schedule"),
    ),
    "See that it works": (Example("status", "sudo backstay status", "OK, or what is wrong"),),
    "Look inside": (
        Example("console", "sudo backstay console", "backups and changes in the browser"),
        Example("kube get", "sudo backstay kube get backup.db pods -A", "objects, as kubectl shows them"),
        Example("kube shell", "sudo backstay kube shell backup.db", "kubectl, helm and k9s on a backup"),
        Example("kube top", "sudo backstay kube top live", "why the database is large"),
    ),
    "Get something back": (
        Example("kube restore", "sudo backstay kube restore -n NAME", "a deleted namespace"),
        Example("restore", "sudo backstay restore --to old.db", "a backup, as a file"),
    ),
    "Recover": (
        Example("doctor", "sudo backstay doctor", "what is wrong, and the next command"),
        Example("recover", "sudo backstay recover", "bring a dead control plane back"),
    ),
}
EVERYDAY = ("status", "list", "backup", "verify", "tag", "hold", "delete", "run")
"""The commands and groups with which `--help` begins."""
_WHICH_TEST = "To test a backup, take `drill`. `verify` is quicker, and starts no etcd."
_MORE = ("serve", "ctl", "kube", "lab")
"""The other commands and groups that get a line of their own."""


def first_page() -> str:
    """What `backstay` alone prints."""
    width = max(len(example.line) for examples in STEPS.values() for example in examples)
    lines = [PURPOSE, ""]
    for title, examples in STEPS.items():
        lines += [title, *(f"  {example.line:<{width}}  {example.effect}" for example in examples)]
    return "\n".join([*lines, "", "Practise: backstay lab. Run an etcd: backstay serve. More: backstay --help."])


class RootGroup(LazyGroup):
    """The top of the command tree, whose help fits one screen."""

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        may_be_ctl = "ctl" in self.below() and not ctx.resilient_parsing
        if may_be_ctl and is_for_ctl(ctx, args, self.get_command(ctx, args[0])):
            args = ["ctl", *args]
            ctx.meta[WITHOUT_CTL] = True
        return super().resolve_command(ctx, args)

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """etcdctl's commands work without `ctl`, but are offered only if none of backstay's own fits."""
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
        described = self._write_sections(formatter)
        formatter.write_heading("Other commands")
        with formatter.indentation():
            formatter.write_text(", ".join(sorted(set(self.list_commands(ctx)) - described)))
        formatter.write("\n`backstay --help-all` describes every command, and the options for all of them.\n")
        formatter.write("`backstay help COMMAND` shows the options and examples of one command.\n")

    def _write_sections(self, formatter: click.HelpFormatter) -> set[str]:
        """Describe the everyday commands, and then those of the steps. Returns the names that have got a line."""
        rows = {name: (f"{name} ...", summary) for name, summary in self.summaries.items()}
        rows |= {path: (path, entry.summary) for path, entry in self.below().items()}
        steps = {
            title: tuple(example.path for example in examples if example.path not in EVERYDAY)
            for title, examples in STEPS.items()
        }
        sections = {"Every day": EVERYDAY, **steps, "More": _MORE}
        described = {name for names in sections.values() for name in names if name in rows}
        width = max((len(rows[name][0]) for name in described), default=0)
        for title, names in sections.items():
            own = [rows[name] for name in names if name in rows]
            if not own:
                continue
            formatter.write_heading(title)
            with formatter.indentation():
                formatter.write_dl([(label.ljust(width), summary) for label, summary in own])
                if names is EVERYDAY:
                    formatter.write_text(_WHICH_TEST)
        return described
