"""Companions of a backup: the certificates and the configuration that a restore needs beside etcd's data.

`collect` reads them from the host, at the `paths` of its distribution. `recovery_kit` reports missing ones in advance.
"""
