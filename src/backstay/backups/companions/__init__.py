"""Companions of a backup: the certificates and the configuration that a restore needs beside etcd's data.

paths         the layouts, one for each distribution
places        finds the files of a layout on a host, by its flags and settings
collect       reads them
gaps          compares a configuration with its host, for `config init` and `status`
recovery_kit  compares a backup with what a restore needs
"""
