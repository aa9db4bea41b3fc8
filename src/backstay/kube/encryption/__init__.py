"""Encryption at rest: decrypts what an API server has encrypted, with that server's own configuration.

    k8s:enc:aescbc:v1:key1: ...       provider, its version, key; then bytes as each provider writes them
    k8s:enc:kms:v2:cloud: ...

`configuration` reads an EncryptionConfiguration, and `decryption` tries the providers of a resource in the configured order.
`providers` and `kms` decrypt values, `secretbox` has one cipher, and `kms_plugin` calls a KMS plugin. Only `store_encryption` and
`kms_cipher` encrypt: a store of backstay can use the same configuration as an API server.
`readability` says whether an API server could read a whole store, and `missing_keys` adds the keys that it lacks for that.
`write_keys` makes several API servers read each other. Both edit a `key_list`.
"""

from backstay.kube.encryption.decryption import Decryption, label_of
lazy from backstay.kube.encryption.configuration import read_configuration
lazy from backstay.kube.encryption.kms import read_local_keys
lazy from backstay.kube.encryption.kms_plugin import plugin_at

__all__ = ["Decryption", "label_of", "plugin_at", "read_configuration", "read_local_keys"]
