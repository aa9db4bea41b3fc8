"""The `--sort-by` option, which sorts objects by the value at a JSONPath.

Numbers and quantities are sorted numerically. Other strings are sorted lexicographically as in kubectl 1.37, so
`web-10` precedes `web-2`.
"""

from collections.abc import Callable
from typing import Any

from backstay.kube.printers.jsonpath import read_template, relaxed, value_text
from backstay.kube.quantities import quantity


def sorting_key(path: str) -> Callable[[Any], tuple[int, float, str]]:
    """Return a key function that sorts JSON objects by the value at `path`.

    Objects without that value sort first. Raise `FormatError` if `path` is invalid.
    """
    template = read_template(relaxed(path))

    def key(item: Any) -> tuple[int, float, str]:
        found = template.find(item)
        value = found[0][0] if found and found[0] else None
        if value is None:
            return 0, 0, ""
        if isinstance(value, int | float):
            return 1, float(value), ""
        text = value_text(value)
        size = quantity(text)
        return (2, 0, text) if size is None else (1, float(size), "")

    return key
