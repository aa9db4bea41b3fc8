"""`--sort-by`: orders objects by the value at a path; numbers and quantities by size.

All other strings are compared character by character, as in kubectl 1.37: `web-10` comes before `web-2`.
"""

from collections.abc import Callable
from typing import Any

from backstay.kube.printers.jsonpath import read_template, relaxed, value_text
from backstay.kube.quantities import quantity


def sorting_key(path: str) -> Callable[[Any], tuple[int, float, str]]:
    """A key function for `sorted` over the JSON of objects.

    Objects without a value at `path` come first. Raises `FormatError` if `path` is not a path.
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
