"""A label selector and a field selector together, as a list request has them."""

from typing import NamedTuple

from backstay.kube.printers.field_selectors import FieldSelector
from backstay.kube.printers.label_selectors import LabelSelector
from backstay.kube.values import KubernetesObject
lazy from backstay.kube.printers.columns import part


class Selectors(NamedTuple):
    """Both selectors; either may be empty."""

    labels: LabelSelector
    fields: FieldSelector

    @property
    def is_empty(self) -> bool:
        """Whether every object matches."""
        return not self.labels.requirements and not self.fields.terms

    @property
    def name(self) -> str | None:
        """The only name that can match; None if there are more."""
        return next((term.value for term in self.fields.terms if term.path == "metadata.name" and term.is_equal), None)

    def fit(self, obj: KubernetesObject) -> bool:
        """Whether the object matches. Redact a Secret first: otherwise, somebody could guess its values with selectors."""
        if self.is_empty:
            return True
        if obj.json is None:
            return False
        return self.labels.fits(part(obj.json, "metadata", "labels")) and self.fields.fits(obj.json)
