"""Lets the embedded server encrypt the same values that an API server would encrypt with the same
EncryptionConfiguration.

* Kubernetes objects are encrypted by their resource's first provider, unless that is `identity` or there is none.
* Other keys are only encrypted if the configuration lists `*.*`.
* `ranges`, API server leases and `compact_rev_key` are never encrypted, because the API server needs them in plaintext.

Only `aesgcm` and KMS v2 are used for encryption. The other providers do not always bind a value to its etcd key, so
they are only used for decryption. Values already encrypted with other keys are stored unchanged.
"""

from collections.abc import Callable, Iterable
from typing import NoReturn

from backstay import errors
from backstay.kube.encryption.configuration import read_configuration
from backstay.kube.encryption.decryption import Decryption, IdentityProvider, Provider
from backstay.kube.encryption.kms import KmsProvider
from backstay.kube.encryption.kms_cipher import KmsCipher
from backstay.kube.encryption.kms_plugin import plugin_at
from backstay.kube.encryption.providers import KeyProvider, NamedKey
from backstay.kube.keys import COMPACTION_KEY, Layout
from backstay.kube.resources import SPECIAL
from backstay.store.encryption import Sealing, ValueCipher, new_cipher

_EVERYTHING = "*.*"
_SEALS = "aesgcm"
_DIRECTORY_LIMIT = 100_000


class ReadOnlyCipher:
    """A cipher that can decrypt values but not encrypt them."""

    def __init__(self, label: bytes, provider: Provider) -> None:
        self.label = label
        self._provider = provider

    def seal(self, key: bytes, value: bytes) -> NoReturn:
        """Raise `AssertionError`. This is unreachable, because `read_sealing` rejects a configuration that would
        encrypt with this cipher.
        """
        raise AssertionError(self.label)

    def open(self, key: bytes, sealed: bytes) -> bytes:
        found = self._provider.open(key, sealed)
        if not isinstance(found, bytes):
            raise ValueError(str(found))
        return found


class _Ciphers:
    """The ciphers for the keys in an EncryptionConfiguration, in configuration order."""

    def __init__(self, where: str) -> None:
        self.all: dict[bytes, ValueCipher] = {}
        self._secrets: dict[bytes, bytes] = {}
        self._where = where

    def first(self, provider: Provider) -> ValueCipher | None:
        """Return the cipher that encrypts values for `provider`, or None for `identity`.

        Raises `EncryptionConfigInvalid` if the embedded server cannot encrypt with this provider.
        """
        if isinstance(provider, IdentityProvider):
            return None
        (cipher, *_) = self.of(provider)
        if isinstance(cipher, ReadOnlyCipher):
            self._refuse(
                f"the embedded server cannot encrypt with {provider.names[0]}",
                "make aesgcm or KMS v2 the first provider",
            )
        return cipher

    def of(self, provider: Provider) -> list[ValueCipher]:
        """Return the ciphers for a provider's keys, creating them on first use."""
        if isinstance(provider, KeyProvider):
            return [self._of_key(provider, key) for key in provider.keys]
        if isinstance(provider, KmsProvider):
            label = provider.prefix
            if label not in self.all:
                self.all[label] = KmsCipher(provider) if provider.version == "v2" else ReadOnlyCipher(label, provider)
            return [self.all[label]]
        return []

    def _of_key(self, provider: KeyProvider, key: NamedKey) -> ValueCipher:
        label = provider.prefix + key.name.encode() + b":"
        if self._secrets.setdefault(label, key.secret) != key.secret:
            self._refuse(f"two {provider.kind} keys are named {key.name}", "give each key a unique name")
        if label not in self.all:
            is_sealing = provider.kind == _SEALS
            one = KeyProvider(provider.kind, (key,))
            self.all[label] = new_cipher(label, key.secret) if is_sealing else ReadOnlyCipher(label, one)
        return self.all[label]

    def _refuse(self, why: str, next_step: str) -> NoReturn:
        raise errors.EncryptionConfigInvalid(
            "the encryption configuration cannot be used with `backstay serve`",
            where=self._where,
            why=why,
            next_step=next_step,
        )


def read_sealing(text: str, where: str) -> Sealing:
    """Build the embedded server's encryption settings from an EncryptionConfiguration. Raises `EncryptionConfigInvalid`
    or `KmsPluginFailed`.
    """
    decryption = read_configuration(text, where, connect=plugin_at)
    ciphers = _Ciphers(where)
    writers = {name: ciphers.first(providers[0]) for name, providers in decryption.resources()}
    for _, providers in decryption.resources():
        for provider in providers:
            ciphers.of(provider)
    plugins = [cipher for cipher in writers.values() if isinstance(cipher, KmsCipher)]

    def ask_plugins() -> None:
        for plugin in dict.fromkeys(plugins):
            plugin.ask()

    return Sealing(
        list(ciphers.all.values()),
        list(dict.fromkeys(cipher for cipher in writers.values() if cipher is not None)),
        _chooser(decryption, ciphers),
        rule=_rule(writers.items()),
        wraps=False,
        is_outdated=lambda value: any(plugin.is_outdated(value) for plugin in plugins),
        ask_plugins=ask_plugins if plugins else None,
        source=text,
        reader=f"{__name__}:read_sealing",
    )


def _rule(writers: Iterable[tuple[str, ValueCipher | None]]) -> str:
    """Return a string that describes the cipher used for each resource. If it changes, the stored values must be re-encrypted."""
    lines = []
    for name, cipher in writers:
        key = cipher.key_id if isinstance(cipher, KmsCipher) else ""
        lines.append(f"{name} {cipher.label!r} {key!r}" if cipher is not None else name)
    return "\n".join(sorted(lines))


def _chooser(decryption: Decryption, ciphers: _Ciphers) -> Callable[[bytes], ValueCipher | None]:
    layout = Layout()
    known: dict[bytes, ValueCipher | None] = {}

    def find(key: bytes) -> ValueCipher | None:
        identity = layout.identify(key)
        if key == COMPACTION_KEY or (identity is not None and identity.resource in SPECIAL):
            return None
        providers = decryption.providers(identity.group_resource if identity is not None else _EVERYTHING)
        return ciphers.first(providers[0]) if providers else None

    def choose(key: bytes) -> ValueCipher | None:
        directory, slash, _ = key.rpartition(b"/")
        if not slash:
            return find(key)
        try:
            return known[directory]
        except KeyError:
            found = find(key)
            if len(known) < _DIRECTORY_LIMIT:
                known[directory] = found
            return found

    return choose
