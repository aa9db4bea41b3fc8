"""Families of options: each command's body gets the object that its family makes, and says so itself."""

import inspect
from annotationlib import Format
from typing import Any

import pytest

from backstay.cli.command_groups import LazyGroup, load
from backstay.cli.command_table import TABLE, CommandRow
from backstay.cli.options.option_groups import Family, attach, families_of, made


def rows() -> list[CommandRow]:
    loaded = [(row, load(row)) for row in TABLE]
    return [each for row, command in loaded for each in (command.entries if isinstance(command, LazyGroup) else (row,))]


def annotation(make: Any) -> str:
    return (
        make.__name__
        if inspect.isclass(make)
        else inspect.signature(make, annotation_format=Format.STRING).return_annotation
    )


@pytest.mark.parametrize("row", rows(), ids=lambda row: row.path)
def test_a_body_declares_the_objects_that_it_gets(row: CommandRow) -> None:
    body = load(row).callback
    assert body is not None
    declared = inspect.signature(body, annotation_format=Format.STRING).parameters
    for name, make in families_of(body):
        if name in declared and annotation(make) != "Choice":  # a format of the output, which the decorator chooses
            assert str(declared[name].annotation).removesuffix(" | None") == annotation(make).removesuffix(" | None")


def test_shared_options_do_not_reach_the_command_body() -> None:
    def body(*, repository: str, sources: list[str], limit: int) -> None: ...

    attach(body, [], Family("sources", lambda access, at: [access, at]))
    attach(body, [], Family("access", lambda identity, repository: f"{identity} opens {repository}"))
    said = {"identity": "key", "repository": "near", "at": "latest", "limit": 3}
    assert made(body, said) == {"repository": "near", "sources": ["key opens near", "latest"], "limit": 3}
