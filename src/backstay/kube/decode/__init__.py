"""Turns a stored value into the JSON that the API server prints, whatever bytes the value has.

    ObjectDecoder    one key with its value: named, decrypted, decoded
    ValueDecoder     one plain value: its encoding, its JSON, and what is wrong with it

An unknown type is shown by field numbers, with its metadata decoded. Damage becomes a labelled problem; nothing is raised.
"""

from backstay.kube.decode.object_decoder import ObjectDecoder
from backstay.kube.decode.value import ValueDecoder

__all__ = ["ObjectDecoder", "ValueDecoder"]
