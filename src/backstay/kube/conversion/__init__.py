"""Converts a stored object to the form that an API server would return: in a served API version, with all defaults
applied.

    converter = Converter(release, definition)
    converter.served(identity, json)       -> the object, and the reason if it could not be converted

The API server does the same whenever it reads from etcd. Objects stay in the version in which they were last written,
so a cluster that has been upgraded over the years contains objects from many releases.

    versions          finds a served version, and renames or moves fields to match it
    defaults          applies the server's default values, which are listed in `defaults.txt`
    custom_resources  does both for custom resources, based on their CustomResourceDefinition
"""

from backstay.kube.conversion.converter import Converter

__all__ = ["Converter"]
