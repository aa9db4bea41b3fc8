"""Prints the documents of `backstay deploy`, or writes them into a directory."""

from collections.abc import Mapping
from pathlib import Path

import click

from backstay import errors
from backstay.durable import LocalDisk, write_durable
from backstay.runtime import file_status

_FILE_MODE = 0o644


def deliver(documents: Mapping[str, str], directory: Path | None, separator: str) -> str:
    """The text to print: the documents, or the paths of their files. Raises `TargetExists` before it writes the first file."""
    if directory is None:
        return separator.join(text.removesuffix("\n") for text in documents.values())
    for name in documents:
        if file_status.exists(directory / name):
            raise errors.TargetExists(f"`{directory / name}` already exists", where=str(directory / name))
    directory.mkdir(parents=True, exist_ok=True)
    for name, text in documents.items():
        write_durable(LocalDisk(), directory / name, text.encode(), mode=_FILE_MODE)
    return "\n".join(str(directory / name) for name in documents)


directory_option = click.option(
    "--to",
    "directory",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="Write the files to DIR instead of printing them.",
)
