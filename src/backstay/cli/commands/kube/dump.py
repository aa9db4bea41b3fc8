"""The `backstay kube dump` command, which prints each key as one line of JSON for use with jq and scripts.

    {"key": "/registry/pods/default/web", "modRevision": 12, "createRevision": 9, "version": 2, "apiVersion": "v1",
     "kind": "Pod", "encoding": "protobuf", "encrypted": "", "size": 904, "json": {...}}

`problem`, `notes`, `lease` and `text` are omitted when empty. Scripts depend on these field names.
"""

import contextlib
import json
import sys
from typing import Any

import click

from backstay.cli.commands.kube.hidden_secrets import HiddenSecrets
from backstay.cli.commands.kube.options import kube_options
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import source_argument
from backstay.cli.output.terminal import escape
from backstay.kube.resource_arguments import warn_if_absent
from backstay.resolve.kube_settings import KubeSettings
from backstay.telemetry.progress import Progress, SilentProgress
lazy from backstay.kube.objects import Choice
lazy from backstay.kube.redaction import redact
lazy from backstay.kube.values import KubernetesObject
lazy from backstay.sources import key_text

_PROGRESS_BYTES = 1 << 20
_LINES_AT_ONCE = 50


@own_command(
    examples="""
    backstay kube dump backup.db > cluster.jsonl
    backstay kube dump backup.db pods -n production | jq -r .json.spec.nodeName
    backstay kube dump /mnt/backups secrets --at latest --identity operator.key --show-secrets
    backstay kube dump backup.db --encryption-config encryption.yaml --revision 81234
    """,
    prints=False,
)
@kube_options
@click.option("--namespace", "-n", help="Include only objects in this namespace.")
@click.option("--show-secrets", is_flag=True, help="Show Secret values.")
@source_argument(before_type=True)
@click.argument("resource", required=False, metavar="[RESOURCE]")
def command(
    call: Call, *, source: str, resource: str | None, namespace: str | None, show_secrets: bool, kube: KubeSettings
) -> None:
    """Print every key in SOURCE with its decoded object as JSON Lines, in key order.

    The `json` field contains the object as the API server would return it. If the value is not an object or cannot be
    decrypted, `json` is null and the `problem` field gives the reason. Secret values are hidden unless you add
    --show-secrets.
    """
    encode = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode
    count = problems = read_bytes = 0
    lines: list[str] = []
    # Disable the progress display on a terminal, where it would be interleaved with the output.
    progress: Progress = SilentProgress() if sys.stdout.isatty() else call.reporting.watch()
    with kube.open(source, call.reporting) as objects, contextlib.ExitStack() as at_the_end:
        secrets = at_the_end.enter_context(HiddenSecrets(call.reporting, show_secrets=show_secrets))
        choice = Choice(objects.find(resource) if resource else None, namespace)
        at_the_end.callback(progress.finish)
        progress.begin("reading objects", None)
        obj: KubernetesObject
        for obj in objects.objects(choice):
            count += 1
            secrets.count(obj)
            problems += obj.problem is not None
            lines.append(escape(encode(_line(obj if show_secrets else redact(obj)))))
            if len(lines) == _LINES_AT_ONCE:
                click.echo("\n".join(lines))
                lines.clear()
            read_bytes += obj.size
            if read_bytes >= _PROGRESS_BYTES:
                progress.advance(read_bytes)
                read_bytes = 0
        if lines:
            click.echo("\n".join(lines))
        if not count:
            warn_if_absent([objects], [choice.resource] if choice.resource else [], namespace, call.reporting)
    if problems:
        call.reporting.warn(
            f"some keys could not be fully decoded ({problems} in total); see the `problem` field in the output for details",
            count=problems,
        )


def _line(value: Any) -> dict[str, Any]:
    line: dict[str, Any] = {
        "key": key_text(value.key),
        "modRevision": value.mod_revision,
        "createRevision": value.create_revision,
        "version": value.version,
        "apiVersion": value.stored_api_version,
        "kind": value.identity.kind,
        "encoding": value.encoding.value,
        "encrypted": value.encrypted,
        "size": value.size,
    }
    if value.lease:
        line["lease"] = value.lease
    if value.problem is not None:
        line["problem"] = {"code": value.problem.code, "text": value.problem.text}
    if value.notes:
        line["notes"] = list(value.notes)
    if value.text:
        line["text"] = value.text
    return {**line, "json": value.json}
