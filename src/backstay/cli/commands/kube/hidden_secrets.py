"""Redacts Secret values in `kube` commands and notifies the user. The notice is written to stderr so that it does not
affect the output.
"""

from backstay.cli.output.reporter import Reporting
lazy from backstay.kube.compare import ObjectChange, shown
lazy from backstay.kube.redaction import is_secret
lazy from backstay.kube.values import KubernetesObject

HIDDEN_NOTE = "Secret values are hidden; add --show-secrets to print them"


class HiddenSecrets:
    """A context manager that redacts Secrets unless --show-secrets was specified, and prints a notice on exit if any
    were redacted.
    """

    def __init__(self, reporting: Reporting, *, show_secrets: bool) -> None:
        self._reporting, self._show_secrets = reporting, show_secrets
        self._has_hidden = False

    def __enter__(self) -> HiddenSecrets:
        return self

    def __exit__(self, *_: object) -> None:
        # Print the notice even on an error, such as a template failing to decode a redacted value.
        if self._has_hidden:
            self._reporting.note(HIDDEN_NOTE)

    def count(self, obj: KubernetesObject | None) -> None:
        """Record that `obj` is being printed. The caller is responsible for redacting it."""
        self._has_hidden |= not self._show_secrets and obj is not None and is_secret(obj.identity, obj.json)

    def change(self, change: ObjectChange, *, only_fields: bool = False) -> ObjectChange:
        """Return `change` with Secret values redacted unless --show-secrets is set. Pass `only_fields` if only the
        changed fields will be printed rather than whole objects.
        """
        for obj in (change.before, change.after) if change.fields or not only_fields else ():
            self.count(obj)
        return change if self._show_secrets else shown(change)
