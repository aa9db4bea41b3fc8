"""Back up control-plane files: the certificates and configuration that a restore needs in addition to etcd's data.

* `paths` defines a file layout for each distribution.
* `places` locates a layout's files on a host from its flags and settings.
* `collect` reads the files.
* `gaps` compares the configuration with the host, for `config init` and `status`.
* `recovery_kit` checks a backup against the requirements for a restore.
"""
