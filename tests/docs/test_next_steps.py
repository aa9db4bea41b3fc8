"""What backstay tells people to type next can be typed: every command in the catalogue, and in a message of the code, parses."""

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import click
import pytest

from backstay.cli.commands.explain.command import explanations
from tests.support.commands.command_parser import backstay_lines, parse_example

SOURCE = Path(__file__).parents[2] / "src" / "backstay"
COMMAND = re.compile(r"`((?:sudo )?backstay [^`]+)`")
STEPS = ("next_step", "remedy")


@cache
def parsed() -> dict[Path, list[ast.keyword | ast.JoinedStr]]:
    """What a message can be in, by file."""
    wanted = (ast.keyword, ast.JoinedStr)
    return {
        path: [node for node in ast.walk(ast.parse(path.read_text())) if isinstance(node, wanted)]
        for path in SOURCE.rglob("*.py")
    }


def of_the_catalogue() -> Iterator[tuple[str, str]]:
    """Commands that `explain` names, each with its code."""
    for each in explanations():
        for command in COMMAND.findall(each.next):
            yield each.code, command


def of_the_code() -> Iterator[tuple[str, str]]:
    """Commands in the more specific steps that code gives; a part that is known later stands as a word."""
    for path, nodes in parsed().items():
        for node in nodes:
            if isinstance(node, ast.keyword) and node.arg in STEPS:
                for command in COMMAND.findall(text_of(node.value)):
                    yield f"{path.name}:{node.value.lineno}", command


def text_of(node: ast.expr) -> str:
    """The text of a string, with `WORD` for what is filled in."""
    if isinstance(node, ast.Constant):
        return str(node.value)
    if isinstance(node, ast.JoinedStr):
        return "".join(text_of(part) for part in node.values)
    if isinstance(node, ast.BinOp):
        return text_of(node.left) + text_of(node.right)
    if isinstance(node, ast.FormattedValue):
        return text_of(node.value)
    if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in ("suggest", "fragment"):
        template = node.args[1] if node.func.id == "suggest" else node.args[0]
        return text_of(template).replace("{}", "WORD")
    if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id == "advice":
        return text_of(node.args[0]).replace("{}", "WORD")
    return "WORD"


@pytest.mark.parametrize("commands", [of_the_catalogue, of_the_code], ids=["catalogue", "code"])
def test_every_next_command_parses(commands: object) -> None:
    assert callable(commands)
    wrong = []
    found = sorted(set(commands()))
    assert len(found) > 20
    for where, command in found:
        try:
            for words in backstay_lines(command):
                parse_example(words)
        except click.exceptions.Exit:  # --help
            continue
        except Exception as problem:
            wrong.append(f"{where}: `{command}`: {problem}")
    assert not wrong, "\n".join(wrong)
