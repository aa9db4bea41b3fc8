"""Encryption at rest: values are sealed (encrypted) in memory, in the log and in the database, in the format of kube-apiserver.

`keyring` decides which key seals a value, and opens values. `ciphers` implements AES-GCM. `key_file` reads and creates key files in
backstay's own format. docs/formats/sealing.md describes what is stored.
"""

from backstay.store.encryption.ciphers import ValueCipher, new_cipher
from backstay.store.encryption.keyring import Sealing

__all__ = ["Sealing", "ValueCipher", "new_cipher"]
