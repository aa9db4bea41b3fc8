"""Turns a stored object into the object that an API server returns: in a version that the release serves, and with all defaults.

    converter = Converter(release, definition)
    converter.served(identity, json)       -> the object, and the reason if it could not be converted

A server does the same whenever it reads from etcd. Objects keep the version in which they were last written, so a cluster that was
upgraded for years has objects of many releases.

    versions          finds a version that is served, and renames or moves fields for it
    defaults          fields that the server fills in; `defaults.txt` has their values
    custom_resources  the same for custom objects, from their CustomResourceDefinition
"""

from backstay.kube.conversion.converter import Converter

__all__ = ["Converter"]
