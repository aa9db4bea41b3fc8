"""Decodes an arbitrary stored value into the JSON that the API server would return.

    ObjectDecoder    identifies, decrypts and decodes one key-value pair
    ValueDecoder     decodes one unencrypted value into its encoding, its JSON and any problem

Unknown types are shown by field number, with only their metadata decoded. Corrupt values are reported as a `Problem`
instead of raising an exception.
"""

from backstay.kube.decode.object_decoder import ObjectDecoder
from backstay.kube.decode.value import ValueDecoder

__all__ = ["ObjectDecoder", "ValueDecoder"]
