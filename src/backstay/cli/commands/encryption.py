"""The `backstay encryption new-key` command, which creates the embedded server's encryption key file or adds a new key to it."""

import os
from dataclasses import dataclass
from pathlib import Path

import click

from backstay import errors
from backstay.cli.context import Call, own_command
from backstay.durable import LocalDisk, durable_file, write_durable
from backstay.durable.git_trees import require_outside_git
from backstay.errors.suggest import OWN, suggest
from backstay.formats.encryption_metadata import name_of
from backstay.resolve.decryption_keys import read_text
from backstay.runtime import file_status
from backstay.store.encryption.key_file import KEY_SIZE, label_for, new_key_file, read_keys

_MODE = 0o600


@dataclass(frozen=True, slots=True)
class NewKey:
    """The result of `encryption new-key` for JSON and YAML output: the key file, the name of the new key and the names
    of the older keys that were kept.
    """

    written: bool
    file: Path
    key: str
    older_keys: tuple[str, ...]


@own_command(
    examples="""
    backstay encryption new-key /etc/backstay/store.keys
    backstay serve --data-dir /var/lib/backstay --encryption-config /etc/backstay/store.keys
    # rotate the key of a running server
    backstay encryption new-key /etc/backstay/store.keys && sudo systemctl reload backstay
    """,
    changes=True,
)
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False))
def new_key(call: Call, *, file: Path) -> None:
    """Generate an encryption key for `backstay serve --encryption-config FILE` and write it to FILE.

    If FILE exists, the new key is added as its first key. The older keys are kept because the server still needs them;
    the server logs a message when they can be removed. The owner and mode of an existing FILE are preserved, as are
    symbolic links; a new FILE is readable only by its owner. Keep a copy of FILE, but store it separately from the
    backups.
    """
    older = read_text(file) if file_status.exists(file) else ""
    if not older:
        require_outside_git(file, "FILE")
    kept = [key for key in (read_keys(older, str(file)) if older else ()) if key is not None]
    secret = os.urandom(KEY_SIZE)
    content = new_key_file(secret, older).encode()
    if not call.dry_run:
        if older:
            _replace(file, content)
        else:
            write_durable(LocalDisk(), file, content, mode=_MODE)
    names = [name_of(label_for(key)) for key in (secret, *kept)]
    result = NewKey(not call.dry_run, file, names[0], tuple(names[1:]))
    call.show(result, lambda: _text(result))


def _replace(file: Path, content: bytes) -> None:
    """Replace the contents of `file` atomically so that the old keys cannot be lost."""
    with durable_file(LocalDisk(), file, mode=_MODE, replaces=True) as new:
        if not new.keeps_access:
            raise errors.TargetUnwritable(
                f"no key was added, because the owner and group of `{file}` cannot be preserved",
                where=str(file),
                why="with a different owner or group, the server might no longer be able to read the file",
                next_step="run the command as root",
            )
        new.write([content])


def _text(result: NewKey) -> str:
    if not result.written:
        return f"would write a new key to {result.file}\nNo changes were made."
    lines = [f"wrote key {result.key} to {result.file}"]
    if result.older_keys:
        lines.append(f"older keys kept in the file: {', '.join(result.older_keys)}")
        lines.append("next: reload the server (SIGHUP) to re-encrypt all values with the new key")
    else:
        lines.append(f"next: {suggest(OWN, 'backstay serve --encryption-config {}', result.file)}")
    return "\n".join(
        [*lines, "The values cannot be decrypted without this file. Keep a copy, stored separately from the backups."]
    )
