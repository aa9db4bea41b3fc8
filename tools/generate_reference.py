"""Write the reference pages that come from the code: `python -m tools.generate_reference [--check]`.

    docs/reference/commands.md   every command with its usage, options and examples, from its help
    docs/reference/ctl.md        the same for the commands below `ctl`, which share their options
    docs/reference/codes.md      every error and finding, from the two catalogues
    docs/guide/failures/         the findings of each cause, from doctor's rules

`--check` writes nothing and fails when a page is stale; a test runs it, so an undocumented command or code fails the build.
"""

import inspect
import sys
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import click

from backstay import errors
from backstay.cli.app import NAME, build_root
from backstay.cli.commands.explain.command import Explanation, explanations
from backstay.cli.grammar import DEFAULT_SECTION
from backstay.cli.options import shared as options
from tools.failure_pages import failure_pages

DIRECTORY = Path("docs/reference")
SHARED = (options.CONNECTION, options.OUTPUT)
COMMON = "Common options"
ALSO = "Also takes the common options: "
"""Begins the line that names the groups; `tools/manpages.py` puts their tables in its place."""

Record = tuple[str, str]
"""The names of an option, and its help."""
Common = Mapping[str, Mapping[str, Record]]
"""The records of common options by the heading of their group, and by their long name."""


def main(arguments: list[str]) -> int:
    """Write the pages, or with `--check` compare them; returns the exit status."""
    files = {DIRECTORY / name: text for name, text in pages().items()}
    try:
        files |= failure_pages()
    except ValueError as problem:
        sys.stderr.write(f"{problem}\n")
        return 1
    stale = [path for path, text in files.items() if not _is_current(path, text)]
    if "--check" in arguments:
        for path in stale:
            sys.stderr.write(f"{path} is stale: run `python -m tools.generate_reference`\n")
        return 1 if stale else 0
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    for path in stale:
        path.write_text(files[path])
        print(f"wrote {path}")
    return 0


def pages() -> dict[str, str]:
    """Every generated page by its file name."""
    return {"commands.md": commands_page(), "ctl.md": ctl_page(), "codes.md": codes_page()}


def commands_page() -> str:
    """All commands, groups before their members; first the options that many of them take."""
    every = [ctx for ctx in contexts(context(build_root(), NAME)) if not _is_below_ctl(ctx)]
    common = common_options(every)
    lines = [
        "# Commands", "", "This page is generated from the command-line help by `tools/generate_reference.py`.",
        "REPO is a repository: a directory or bucket that stores backups. An *identity* is a private key that decrypts",
        "backups, and a *recipient* is the corresponding public key. Other terms are defined in the [glossary](glossary.md).",
        "", f"## {COMMON}", "",
        "Every command accepts `-h, --help`. The entry for each command lists which of the following option groups it accepts.",
    ]  # fmt: skip
    for title, records in common.items():
        lines += ["", f"### {_heading(title)}", "", *_options_table(title, list(records.values()))]
    for ctx in every:
        lines += ["", *command_lines(ctx, common)]
    return "\n".join(lines) + "\n"


def ctl_page() -> str:
    """etcdctl's commands: what is their own of each, and once what they share."""
    below = [ctx for ctx in contexts(context(build_root(), NAME)) if _is_below_ctl(ctx)]
    shared = sections(next(ctx for ctx in below if ctx.info_name == "get"))
    lines = [
        "# etcdctl-compatible commands",
        "",
        "This page is generated from the command-line help by `tools/generate_reference.py`.",
        "Shared options are listed at the end of the page; the `snapshot` commands accept only some of them.",
        "For differences from etcdctl, see the [`ctl` guide](../guide/ctl.md).",
    ]
    for ctx in below:
        if not isinstance(ctx.command, click.Group):
            lines += ["", *command_lines(ctx, {}, without=SHARED)]
    lines += ["", "## Shared options"]
    for title in SHARED:
        lines += ["", *_options_table(title, shared[title])]
    return "\n".join(lines) + "\n"


def common_options(every: Sequence[click.Context]) -> Common:
    """The groups of options that several commands take. A form of an option that few commands have is in no group."""
    found: dict[str, list[list[Record]]] = {}
    for ctx in every:
        if not isinstance(ctx.command, click.Group):
            for title, records in sections(ctx).items():
                found.setdefault(title, []).append(records)
    common: dict[str, dict[str, Record]] = {}
    for title, tables in found.items():
        if title != DEFAULT_SECTION and len(tables) > 1:
            counted = Counter(record for records in tables for record in records)
            common[title] = {_long_name(each): each for each, count in counted.items() if 2 * count > len(tables)}
    return common


def command_lines(ctx: click.Context, common: Common, *, without: tuple[str, ...] = ()) -> Iterator[str]:
    """One command as Markdown, with links to the groups in `common`; `without` names groups that are left out."""
    command = ctx.command
    path = _path(ctx)
    yield f"## {path}"
    yield ""
    yield inspect.cleandoc(command.help or "")
    yield ""
    yield f"    {path} {' '.join(command.collect_usage_pieces(ctx))}".rstrip()
    links = []
    for title, records in sections(ctx).items():
        if title in without:
            continue
        if ctx.parent is not None:
            records = [each for each in records if _long_name(each) != "--help"]
        group = common.get(title, {})
        if group and group.keys() <= {_long_name(each) for each in records}:
            links.append(f"[{_heading(title).lower()}](#{_heading(title).lower().replace(' ', '-')})")
            records = [each for each in records if each not in group.values()]
        if records:
            yield ""
            yield from _options_table(title, records)
    if links:
        yield ""
        yield f"{ALSO}{', '.join(links)}."
    if command.epilog and not isinstance(command, click.Group):
        yield ""
        yield from (f"    {line.strip()}" for line in command.epilog.splitlines()[1:])


def _heading(title: str) -> str:
    return title.partition(" (")[0]


def _long_name(record: Record) -> str:
    """The first long name of an option: `--output` of `-o, --output table|json|yaml`."""
    names = [word.rstrip(",") for word in record[0].split()]
    return next((name for name in names if name.startswith("--")), names[0])


def _options_table(title: str, records: Sequence[Record]) -> Iterator[str]:
    yield f"| {title} | |"
    yield "| --- | --- |"
    for names, text in records:
        yield f"| `{_cell(names)}` | {_cell(text)} |"


def _is_below_ctl(ctx: click.Context) -> bool:
    return ctx.parent is not None and (ctx.parent.info_name == "ctl" or _is_below_ctl(ctx.parent))


def contexts(ctx: click.Context) -> Iterator[click.Context]:
    """The context of `ctx`'s command and of every command below it."""
    yield ctx
    if isinstance(ctx.command, click.Group):
        for name in ctx.command.list_commands(ctx):
            command = ctx.command.get_command(ctx, name)
            if command is not None:
                yield from contexts(context(command, name, ctx))


def context(command: click.Command, name: str, parent: click.Context | None = None) -> click.Context:
    """What click would make of `command` called by `name`, without parsing arguments."""
    return click.Context(command, info_name=name, parent=parent, **command.context_settings)


def sections(ctx: click.Context) -> dict[str, list[Record]]:
    """The visible options by the heading under which the help lists them."""
    found: dict[str, list[Record]] = {}
    for parameter in ctx.command.get_params(ctx):
        record = parameter.get_help_record(ctx)
        if record is not None and isinstance(parameter, click.Option):
            found.setdefault(getattr(parameter, "section", "Options"), []).append(record)
    return found


def codes_page() -> str:
    """All codes, errors first."""
    known = explanations()
    catalogue = errors.catalogue()
    rows = [_error_row(each) for each in known if each.code in catalogue]
    found = [f"| `{each.code}` | {each.severity} | {_cell(each.meaning)} | {_cell(each.next)} |" for each in known
             if each.severity is not None]  # fmt: skip
    return "\n".join(
        [
            "# Error and finding codes", "", "Run `backstay explain CODE` to print the entry for a single code.",
            "The meaning of a code is stable across releases, but the wording of its message may change.",
            "", "## Errors", "", "| code | exit | who must act | retry | meaning | next step |",
            "| --- | --- | --- | --- | --- | --- |", *rows,
            "", "## Findings", "", "The table shows the default severity of each finding.",
            "A command may report a different severity depending on the circumstances.",
            "", "| code | severity | meaning | remedy |", "| --- | --- | --- | --- |", *found,
        ]
    ) + "\n"  # fmt: skip


def _error_row(each: Explanation) -> str:
    retry = "yes" if each.retryable else "no"
    return f"| `{each.code}` | {each.exit} | {each.side} | {retry} | {_cell(each.meaning)} | {_cell(each.next)} |"


def _is_current(path: Path, text: str) -> bool:
    return path.is_file() and path.read_text() == text


def _cell(text: str) -> str:
    return " ".join(text.split()).replace("|", "\\|")


def _path(ctx: click.Context) -> str:
    return f"{_path(ctx.parent)} {ctx.info_name}" if ctx.parent is not None else str(ctx.info_name)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
