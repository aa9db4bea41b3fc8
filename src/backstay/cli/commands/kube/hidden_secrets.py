"""Tells the user of a kube command why a Secret has no values. The note goes to stderr, so that the output stays the same."""

from backstay.cli.output.reporter import Reporting
lazy from backstay.kube.compare import ObjectChange, shown
lazy from backstay.kube.redaction import is_secret
lazy from backstay.kube.values import KubernetesObject

HIDDEN_NOTE = "Secret values are hidden; add --show-secrets to print them"


class HiddenSecrets:
    """Redacts Secrets unless the user has given --show-secrets. If it did, the `with` block ends with a note."""

    def __init__(self, reporting: Reporting, *, show_secrets: bool) -> None:
        self._reporting, self._show_secrets = reporting, show_secrets
        self._has_hidden = False

    def __enter__(self) -> HiddenSecrets:
        return self

    def __exit__(self, *_: object) -> None:
        if self._has_hidden:  # also before an error, such as that of a template that decodes the value
            self._reporting.note(HIDDEN_NOTE)

    def count(self, obj: KubernetesObject | None) -> None:
        """Remember that `obj` is printed. The caller has redacted it."""
        self._has_hidden |= not self._show_secrets and obj is not None and is_secret(obj.identity, obj.json)

    def change(self, change: ObjectChange, *, only_fields: bool = False) -> ObjectChange:
        """`change` as it may be printed. With `only_fields`, the caller prints no whole objects."""
        for obj in (change.before, change.after) if change.fields or not only_fields else ():
            self.count(obj)
        return change if self._show_secrets else shown(change)
