"""A merged table of the protobuf messages that Kubernetes has stored in any release since 1.17.

The data is in `messages.txt`, which `tools/kubernetes_table` generates and the `table` module reads. Field numbers are
never reused, so one table can decode the values of every release. The table also records how each release prints each
field.
"""

from backstay.kube.schema.table import Field, Table, message_name, shipped_table

__all__ = ["Field", "Table", "message_name", "shipped_table"]
