"""The table of Kubernetes' types: every message that any release from 1.17 on has stored, merged into one.

`messages.txt` is the data, written by `tools/kubernetes_table`; `table` reads it. A field number is never reused, so one
table can read the values of every release. The table also contains how each release prints a field.
"""

from backstay.kube.schema.table import Field, Table, message_name, shipped_table

__all__ = ["Field", "Table", "message_name", "shipped_table"]
