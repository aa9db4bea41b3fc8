r"""An implementation of kubectl's JSONPath templates, including ranges, filters, unions, slices and quoted text.

{.metadata.name}                                  a field
{.items[*].spec.nodeName}                         every element
{.items[?(@.status.phase=="Running")]}            matching elements
{.spec.containers[0:2].image}                     a slice
{range .items[*]}{.metadata.name}{"\n"}{end}      a range, with quoted text
{..image}                                         a field at any depth
{.metadata.labels['app\.kubernetes\.io/name']}    a name that contains dots
"""

from backstay.kube.printers.jsonpath.evaluator import Template, go_text, value_text
from backstay.kube.printers.jsonpath.list_stream import print_listed
from backstay.kube.printers.jsonpath.parser import read_template, relaxed

__all__ = ["Template", "go_text", "print_listed", "read_template", "relaxed", "value_text"]
