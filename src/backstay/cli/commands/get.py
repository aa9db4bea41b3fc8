"""The `backstay get` command, which prints a single key from a snapshot, data directory, running etcd or backup."""

import base64
import sys
from collections.abc import Sequence
from enum import Enum
from pathlib import Path

import click

from backstay import errors
from backstay.cli.commands.keys import is_secret
from backstay.cli.context import Call, own_command
from backstay.cli.options.shared import Format
from backstay.cli.options.sources import source_options
from backstay.cli.output.terminal import terminal_text
from backstay.errors.suggest import advice
from backstay.formats.mvcc import KeyValue, Record
from backstay.resolve.sources import Sources
from backstay.resolve.store_keys import decrypted
from backstay.sources import key_bytes, key_text
from backstay.sources.key_text import hex_lines
from backstay.text.values import Revision, hex_id
lazy from backstay.cli.commands.kube.hidden_secrets import HIDDEN_NOTE
lazy from backstay.cli.output.json_yaml import Plain
lazy from backstay.cli.output.tables import pairs, printable


class ValueForm(Enum):
    """The output encoding of a value."""

    TEXT = "text"
    HEX = "hex"
    BASE64 = "base64"
    RAW = "raw"


@own_command(
    examples="""
    backstay get backup.db /registry/namespaces/default
    backstay get backup.db /registry/pods/default/web --revision 81234 --as hex
    backstay get /var/lib/etcd /registry/configmaps/kube-system/coredns --as raw > coredns.bin
    backstay get /mnt/backups /registry/pods/default/web --at 2026-11-25T00:10 --identity operator.key
    backstay get live /registry/secrets/default/token --show-secrets -o json
    backstay get backup.db /payments/config/limits --history
    """
)
@source_options
@click.option(
    "--revision",
    "--rev",
    type=click.IntRange(min=0),
    default=0,
    help="Read the keys as of this revision; 0 means the latest.",
)
@click.option(
    "--as",
    "form",
    type=click.Choice([form.value for form in ValueForm]),
    default=ValueForm.TEXT.value,
    show_default=True,
    help="How to print the value; `raw` prints only its bytes.",
)
@click.option(
    "--history", is_flag=True, help="Show every stored version, oldest first, even if the key has been deleted."
)
@click.option("--show-secrets", is_flag=True, help="Also show the values of Secrets.")
@click.option(
    "--encryption-config",
    type=click.Path(path_type=Path, dir_okay=False),
    multiple=True,
    metavar="FILE",
    help="The key file that `backstay serve` used to encrypt the value; may be repeated.",
)
@click.argument("source")
@click.argument("wanted", metavar="KEY")
def get(
    call: Call,
    *,
    source: str,
    wanted: str,
    revision: int,
    form: str,
    history: bool,
    show_secrets: bool,
    encryption_config: tuple[Path, ...],
    sources: Sources,
) -> None:
    """Show KEY and its value from SOURCE, which can be a snapshot file, a data directory, `live` or a backup in a repository.

    KEY must be the complete key; write non-printable bytes as `\\xNN`. Secret values are hidden unless you specify --show-secrets.

    To decode a Kubernetes object, use `backstay kube get`. Without SOURCE, this command is the same as `backstay ctl get`.
    """
    key, at = key_bytes(wanted), Revision(revision)
    if not key:
        raise errors.Usage(
            "the KEY argument is empty", next_step=advice("specify a key; `backstay keys SOURCE` lists all keys")
        )
    if history and form == ValueForm.RAW.value:
        raise errors.Usage(
            "--as raw cannot be combined with --history, because it prints only a single value",
            next_step="remove --history and select the version with --revision",
        )
    with sources.open(source, call.reporting, revision=revision) as opened:
        with call.reporting.waiting("reading"):
            clear = decrypted(opened, encryption_config)
            past = (
                [version for version in clear.versions(key) if not at or version.revision.main <= at] if history else []
            )
            item = None if history else clear.get(key, at)
        if past:
            _print_history(call, past, ValueForm(form), show_secrets=show_secrets)
            return
        if item is None:
            raise errors.KeyNotFound(
                f"the key {key_text(key)} does not exist", where=f"{source}, revision {at or opened.revision}"
            )
    _print(call, item, ValueForm(form), is_redacted=is_secret(item) and not show_secrets)


def _print(call: Call, item: KeyValue, form: ValueForm, *, is_redacted: bool) -> None:
    if form is ValueForm.RAW:
        if is_redacted:
            raise errors.Usage(
                f"{key_text(item.key)} is a Secret, so its value is hidden",
                next_step="add --show-secrets to print the value",
            )
        if sys.stdout.isatty():
            click.echo(terminal_text(item.value.decode("utf-8", "backslashreplace")), nl=False)
        else:
            sys.stdout.buffer.write(item.value)
        return
    facts: dict[str, Plain] = {
        "key": key_text(item.key),
        "create_revision": item.create_revision,
        "mod_revision": item.mod_revision,
        "version": item.version,
        "lease": hex_id(item.lease) if item.lease else None,
        "size": len(item.value),
    }
    if is_redacted:
        call.show(
            {**facts, "redacted": True},
            lambda: f"{_facts(facts)}\n\n(Secret value hidden; use --show-secrets to show it)",
        )
        if call.output is not Format.TABLE:
            call.reporting.note(HIDDEN_NOTE)
        return
    value = _written(item.value, form, is_table=call.output is Format.TABLE)
    call.show({**facts, form.value: value}, lambda: f"{_facts(facts)}\n\n{value}")


def _print_history(call: Call, past: Sequence[Record], form: ValueForm, *, show_secrets: bool) -> None:
    """Print every version of a key. For a deletion, only the revision is shown."""
    rows: list[dict[str, Plain]] = []
    for (main, _, is_deletion), item in past:
        fields: dict[str, Plain] = {"revision": main, "version": 0 if is_deletion else item.version}
        if not is_deletion and is_secret(item) and not show_secrets:
            fields["redacted"] = True
        elif not is_deletion:
            fields[form.value] = _written(item.value, form, is_table=call.output is Format.TABLE)
        rows.append(fields)

    def text(fields: dict[str, Plain]) -> str:
        what = f"version {fields['version']}" if fields["version"] else "deleted"
        value = (
            "(Secret value hidden; use --show-secrets to show it)"
            if "redacted" in fields
            else str(fields.get(form.value, ""))
        )
        return f"revision {fields['revision']}  {what}\n{value}".rstrip()

    call.show(rows, lambda: "\n\n".join(map(text, rows)))
    if call.output is not Format.TABLE and any("redacted" in fields for fields in rows):
        call.reporting.note(HIDDEN_NOTE)


def _facts(facts: dict[str, Plain]) -> str:
    return pairs([(name.replace("_", " "), value) for name, value in facts.items() if value is not None])


def _written(value: bytes, form: ValueForm, *, is_table: bool) -> str:
    if form is ValueForm.BASE64:
        return base64.b64encode(value).decode()
    if form is ValueForm.HEX:
        return "\n".join(hex_lines(value)) if is_table else value.hex()
    text = value.decode("utf-8", "backslashreplace")
    return "\n".join(printable(line) for line in text.split("\n")) if is_table else text
