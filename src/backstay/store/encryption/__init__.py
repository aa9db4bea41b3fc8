"""Encryption at rest. Values are encrypted in memory, in the WAL and in the database, using the same format as
kube-apiserver.

`keyring` selects the encryption key for each value and decrypts values. `ciphers` implements AES-GCM. `key_file` reads
and creates key files in backstay's own format. The stored format is described in docs/formats/sealing.md.
"""

from backstay.store.encryption.ciphers import ValueCipher, new_cipher
from backstay.store.encryption.keyring import Sealing

__all__ = ["Sealing", "ValueCipher", "new_cipher"]
