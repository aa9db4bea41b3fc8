"""Formats an object's changed fields for the plans printed by `kube restore` and `kube export`."""

from collections.abc import Iterator, Sequence

from backstay.cli.output.object_changes import value_text
from backstay.cli.output.tables import printable
from backstay.kube.compare import FieldChange
from backstay.kube.compare.redaction import hidden_field
from backstay.kube.redaction import is_secret
from backstay.kube.secret_values import SecretValues
from backstay.kube.values import Identity, JsonObject

_MOST_FIELDS = 10


def without_secrets(
    identity: Identity, fields: Sequence[FieldChange], *versions: JsonObject | None
) -> Sequence[FieldChange]:
    """Return `fields`, with secret values redacted if any of the `versions` is a Secret."""
    if not fields or not any(is_secret(identity, version) for version in versions):
        return fields
    values = SecretValues(*versions)
    return [hidden_field(field, values) for field in fields]


def field_lines(fields: Sequence[FieldChange]) -> Iterator[str]:
    """Yield an indented line for each changed field, up to `_MOST_FIELDS`, followed by the number of omitted fields."""
    for field in fields[:_MOST_FIELDS]:
        yield f"    {printable(field.path)}: {value_text(field.before)} -> {value_text(field.after)}"
    if len(fields) > _MOST_FIELDS:
        yield f"    and {len(fields) - _MOST_FIELDS} more"
