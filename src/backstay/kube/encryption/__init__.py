"""Decrypts values that an API server has encrypted at rest, using that server's EncryptionConfiguration.

    k8s:enc:aescbc:v1:key1: ...       provider, provider version and key name, followed by provider-specific bytes
    k8s:enc:kms:v2:cloud: ...

`configuration` parses an EncryptionConfiguration, and `decryption` tries a resource's providers in the configured
order. `providers` and `kms` decrypt values, `secretbox` implements one of the ciphers, and `kms_plugin` calls a KMS
plugin.

`store_encryption` and `kms_cipher` also encrypt, so that backstay's embedded server can use the same configuration as
an API server.

`readability` checks whether an API server could decrypt an entire database, and `missing_keys` adds the keys that it
would need. `write_keys` ensures that several API servers can decrypt each other's writes. Both edit the configuration
through `key_list`.
"""

from backstay.kube.encryption.decryption import Decryption, label_of
lazy from backstay.kube.encryption.configuration import read_configuration
lazy from backstay.kube.encryption.kms import read_local_keys
lazy from backstay.kube.encryption.kms_plugin import plugin_at

__all__ = ["Decryption", "label_of", "plugin_at", "read_configuration", "read_local_keys"]
