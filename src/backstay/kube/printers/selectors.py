"""The combined label and field selectors of a list request."""

from typing import NamedTuple

from backstay.kube.printers.field_selectors import FieldSelector
from backstay.kube.printers.label_selectors import LabelSelector
from backstay.kube.values import KubernetesObject
lazy from backstay.kube.printers.columns import part


class Selectors(NamedTuple):
    """A label selector and a field selector, either of which may be empty."""

    labels: LabelSelector
    fields: FieldSelector

    @property
    def is_empty(self) -> bool:
        """Whether both selectors are empty and therefore match every object."""
        return not self.labels.requirements and not self.fields.terms

    @property
    def name(self) -> str | None:
        """The name that the field selector requires, or None if it does not require a specific `metadata.name`."""
        return next((term.value for term in self.fields.terms if term.path == "metadata.name" and term.is_equal), None)

    def fit(self, obj: KubernetesObject) -> bool:
        """Check whether the object matches both selectors.

        The caller must redact Secrets first, because selectors could otherwise be used to guess their values.
        """
        if self.is_empty:
            return True
        if obj.json is None:
            return False
        return self.labels.fits(part(obj.json, "metadata", "labels")) and self.fields.fits(obj.json)
