"""People paste a printed command into root's shell, so it must be harmless even if backstay's diagnosis is wrong."""

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from backstay.errors.suggest import OWN, READ_ONLY, ROUTINE, CommandKind
from tests.support.commands.command_kinds import kinds_of

ROOT = Path(__file__).parents[2]
SOURCE = ROOT / "src" / "backstay"

CHANGES = re.compile(
    r"""(?<![\w./-])(?:
        (?:rm|rmdir|mv|cp|ln|sed|tee|dd|shred|chown|chmod|chgrp|chattr|setfacl|restorecon)[ ]
      | (?:rsync|scp|umount|mkfs\S*|pkill|killall)[ ]
      | (?:kill|truncate|install|mount|find)\ +(?:-[a-zA-Z0-9]|\S+\ -delete) | (?<=sudo\ )(?:kill|truncate|install|tar)\ +\S
      | (?:docker|podman|nerdctl|crictl)\ (?:compose\ |container\ |volume\ |system\ )?(?:rm[ip]?|kill|down|prune|cp|update)\b
      | (?:kubectl|oc)\ (?:-n\ \S+\ )?(?:delete|patch|edit|replace|scale|drain|label|annotate|set)\b
      | etcd[cu]tl\ (?:del|put|defrag|compaction|alarm\ disarm|member\ (?:add|remove|update|promote)|user\ \w+|auth\ disable)\b
      | kubeadm\ reset | helm\ (?:uninstall|delete) | ssh-keygen\ -[pR] | aws\ s3\ (?:rm|rb|mv)
      | iptables\ -[ADFI] | ufw\ (?:allow|disable) | firewall-cmd\ --(?:add|permanent) | journalctl\ --vacuum
    )[^`\n]*""",
    re.VERBOSE,
)
"""Finds a command that edits, moves or deletes, in any text."""
_LINE_BREAK = re.compile(r"""["']\n\s*f?["']""")
"""Between two parts of one string. Searching the joined source first saves parsing most modules."""

LABS = SOURCE / "lab"
"""Its solutions are written with the ordinary tools, and its stories quote the command that caused the damage."""


@cache
def sources() -> dict[Path, str]:
    return {path: path.read_text() for path in SOURCE.rglob("*.py")}


@cache
def nodes_of(path: Path) -> list[ast.AST]:
    return list(ast.walk(ast.parse(sources()[path])))


def calls_of(function: str) -> Iterator[tuple[str, ast.Call]]:
    for path in (path for path, source in sources().items() if f"{function}(" in source):
        for node in nodes_of(path):
            if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id == function:
                yield f"{path.relative_to(SOURCE)}:{node.lineno}", node


def template_of(place: str, argument: ast.expr) -> str | None:
    """The text of a literal, or of a name that its module assigns once."""
    if isinstance(argument, ast.Name):
        nodes = nodes_of(SOURCE / place.partition(":")[0])
        values = [
            node.value for node in nodes if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == argument.id
        ]
        argument = values[0] if len(values) == 1 else argument
    return str(argument.value) if isinstance(argument, ast.Constant) else None


def fits(kind: CommandKind, template: str) -> bool:
    """Whether the template has a program of this kind, and its other programs are of this kind too, or only read."""
    return kind in kinds_of(template) and kinds_of(template) <= {kind, READ_ONLY}


def texts() -> Iterator[tuple[str, str]]:
    """Everything that a user can be shown: strings, help, pages of the console, and notes of the chart."""
    for path, source in sources().items():
        if path.is_relative_to(LABS) or not CHANGES.search(_LINE_BREAK.sub("", source)):
            continue
        nodes = nodes_of(path)
        docstrings = (node for node in nodes if isinstance(node, ast.Expr))
        has_help = path.is_relative_to(SOURCE / "cli")  # the docstring of a command is its help
        skipped = {node.value for node in docstrings if not has_help or node.col_offset == 0}
        skipped |= {part for node in nodes if isinstance(node, ast.JoinedStr) for part in node.values}
        for node in nodes:
            if isinstance(node, ast.Constant | ast.JoinedStr) and node not in skipped:
                parts = node.values if isinstance(node, ast.JoinedStr) else [node]
                text = "".join(str(part.value) if isinstance(part, ast.Constant) else "{}" for part in parts)
                yield f"{path.relative_to(SOURCE)}:{node.lineno}", text
    for path in (*SOURCE.rglob("*.html"), *SOURCE.rglob("*.js"), *(ROOT / "deploy").rglob("NOTES.txt")):
        yield path.name, path.read_text()


def harmful_in(text: str) -> list[str]:
    return [command for command in CHANGES.findall(text) if None in kinds_of(command)]


def test_the_programs_of_every_suggested_command_fit_its_kind() -> None:
    calls, wrong = list(calls_of("suggest")), []
    for place, call in calls:
        kind, template = CommandKind[ast.unparse(call.args[0])], template_of(place, call.args[1])
        if template is None or not fits(kind, template):
            wrong.append(f"{place}: {ast.unparse(call)}")
    assert len(calls) > 50
    assert not wrong, "\n".join(wrong)


def test_a_fragment_names_no_program() -> None:
    wrong = []
    for place, call in calls_of("fragment"):
        template = template_of(place, call.args[0])
        is_plain = template is not None and not re.search(r"(^|[|&;])\s*(sudo (-E )?)?(?!sudo )[\w/]|>", template)
        if not is_plain and not place.startswith("errors/suggest.py"):
            wrong.append(f"{place}: {ast.unparse(call)}")
    assert not wrong, "\n".join(wrong)


def test_every_sentence_gets_a_value_for_each_of_its_gaps_and_none_is_made_on_import() -> None:
    """A sentence that is made on import would not know the options and the subjects of the running command."""
    wrong = []
    for place, call in calls_of("advice"):
        template = template_of(place, call.args[0])
        module = nodes_of(SOURCE / place.partition(":")[0])[0]
        is_constant = any(
            isinstance(node, ast.Assign) and call in ast.walk(node) for node in ast.iter_child_nodes(module)
        )
        is_finished = isinstance(call.args[0], ast.JoinedStr)
        has_wrong_gaps = template is not None and {template.count("{}"), template.count("{")} != {len(call.args) - 1}
        if is_constant or is_finished or has_wrong_gaps:
            wrong.append(f"{place}: {ast.unparse(call)}")
    assert not wrong, "\n".join(wrong)


def test_no_message_has_a_command_that_edits_moves_or_deletes() -> None:
    wrong = [f"{place}: {command}" for place, text in texts() for command in harmful_in(text)]
    assert not wrong, "\n".join(wrong)


@pytest.mark.parametrize(
    "command",
    [
        "sudo sed -i 's/a/b/' {}",
        "sudo mv {} {}.old",
        "ssh {} sudo rm -r /var/lib/etcd",
        "sudo systemctl stop etcd && sudo chown -R etcd {}",
        "backstay doctor; docker rm -f {}",
        "kubectl delete persistentvolumeclaims/db",
        "kubectl get {} -o name | xargs kubectl delete",
        "etcdctl member remove {}",
        "sudo journalctl --vacuum-size=1M",
    ],
)
def test_a_harmful_command_is_of_no_kind_and_is_found_in_a_sentence(command: str) -> None:
    assert not any(fits(kind, command) for kind in CommandKind)
    assert harmful_in(f"run `{command}`, then try again")


@pytest.mark.parametrize(
    ("kind", "template"),
    [
        (READ_ONLY, "sudo systemctl restart {}"),
        (READ_ONLY, "cat {} > {}"),
        (OWN, "du {}"),
        (ROUTINE, "backstay recover"),
    ],
)
def test_a_command_of_another_kind_is_refused(kind: CommandKind, template: str) -> None:
    assert not fits(kind, template)
