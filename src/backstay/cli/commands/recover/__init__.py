"""The `backstay recover` command, its output, and support for Kubernetes distributions that have their own etcd restore
procedure.
"""
