"""Checks whether an API server with a given EncryptionConfiguration can read every value in a database.

A single unreadable value makes every LIST of that resource fail. Comparing key names is not enough, because a tool may
have replaced a key but kept its name, so every encrypted value is decrypted. Older revisions are ignored, because the
API server does not read them after a restore.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum

from backstay.formats import schema
from backstay.formats.encryption_metadata import KEY_PREFIX, decode_sealing_note, name_of
from backstay.formats.mvcc import KeyValue
from backstay.kube.encryption.decryption import IDENTITY, Decryption, IdentityProvider, Provider, label_of
from backstay.kube.keys import PREFIXES, Layout
from backstay.kube.resources import SPECIAL
from backstay.snapshot.opened import OpenedStore
from backstay.sources.prefilter import Sieve
from backstay.sources.selection import Selection
from backstay.sources.source import NEWEST, Entry, Source
from backstay.sources.stored import StoredSource
from backstay.text.values import Revision
lazy from backstay.kube.encryption.providers import KeyProvider, is_garbage
lazy from backstay.kube.envelope import ENCRYPTED_MAGIC
lazy from backstay.kube.values import Problem

_OF_AESCBC = b"k8s:enc:aescbc:v1:"
_OF_OPENSHIFT = b"/openshift.io/"
"""The key prefix of objects stored by OpenShift's own API servers, which each have a separate encryption configuration."""


class ReadResult(Enum):
    """The result of an API server's attempt to read a value. The enum values are human-readable descriptions."""

    READABLE = "it is readable"
    UNKNOWN = "the key is held by another component"
    """The result is unknown, because the encryption key is held by another component: a KMS plugin listed in the
    configuration, `backstay serve` or an OpenShift API server.
    """
    KEY_MISSING = "the configuration does not contain that key"
    KEY_WRONG = "the configuration contains a different key with the same name"
    IDENTITY_MISSING = "the configuration does not include the `identity` provider"

    @property
    def is_failure(self) -> bool:
        """Whether the API server definitely cannot read the value."""
        return self not in (ReadResult.READABLE, ReadResult.UNKNOWN)


@dataclass(frozen=True, slots=True, kw_only=True)
class ValueGroup:
    """A group of values that have the same resource, encryption label and outcome."""

    resource: str
    """The resource name as used in an EncryptionConfiguration, such as `deployments.apps`. Empty for keys outside the
    API server's prefix.
    """
    label: str
    """The encryption label, such as `k8s:enc:aescbc:v1:key1`. Empty for unencrypted values."""
    outcome: ReadResult
    etcd_keys: tuple[bytes, ...]

    @property
    def provider(self) -> str:
        """The provider type: `aescbc`, `aesgcm`, `secretbox`, `kms` or `identity`."""
        return self.label.split(":")[2] if self.label else IDENTITY

    @property
    def key_name(self) -> str:
        """The name of the encryption key or KMS provider."""
        return self.label.rpartition(":")[2]


@dataclass(frozen=True, slots=True, kw_only=True)
class Readability:
    """A summary of which values in a database an API server could read. Unencrypted values are included only if the
    configuration rejects them.
    """

    readable: Mapping[str, int]
    """The number of values that were decrypted, by resource."""
    unreadable: tuple[ValueGroup, ...]
    unknown: tuple[ValueGroup, ...]


def check_store(store: OpenedStore, decryption: Decryption | None, prefixes: Sequence[str] = PREFIXES) -> Readability:
    """Run `check_source` on the latest revision of `store`, without closing it."""
    note = decode_sealing_note(store.item(schema.META, schema.SEALING) or b"")
    store_labels = {label_of(probe) for probe in note.probes}
    return check_source(StoredSource(store), decryption, prefixes, store_labels=store_labels)


def check_source(
    source: Source,
    decryption: Decryption | None,
    prefixes: Sequence[str] = PREFIXES,
    *,
    at: Revision = NEWEST,
    below: bytes = b"",
    store_labels: Collection[str] = (),
) -> Readability:
    """Check which values in `source` an API server could read with the given encryption configuration, which may be
    None. Read errors are propagated.

    `prefixes` are the possible values of `--etcd-prefix`. Only etcd keys that start with `below` are read.
    `store_labels` are the encryption prefixes (`k8s:enc:...`) of the values that `backstay serve` encrypted.
    """
    decryption, layout = decryption or Decryption({}), Layout(prefixes)
    keys = defaultdict[tuple[str, str, ReadResult], list[bytes]](list)
    for item in _encrypted_items(source, Selection(below), at):
        resource, label = _resource_of(item.key, layout), label_of(item.value)
        outcome = check_value(decryption, item.key, resource, item.value)
        if outcome.is_failure and (label in store_labels or _is_of_other_server(item)):
            outcome = ReadResult.UNKNOWN
        keys[resource, label, outcome].append(item.key)

    if any(_refuses_plain_text(decryption, name) for name, _ in decryption.resources()):
        encrypted = {key for group in keys.values() for key in group}
        for entry in source.keys(Selection(below), at):
            resource = _resource_of(entry.key, layout)
            if entry.key not in encrypted and _refuses_plain_text(decryption, resource):
                keys[resource, "", ReadResult.IDENTITY_MISSING].append(entry.key)

    groups = [
        ValueGroup(resource=resource, label=label, outcome=outcome, etcd_keys=tuple(found))
        for (resource, label, outcome), found in keys.items()
    ]
    readable = Counter[str]()
    for group in groups:
        if group.outcome is ReadResult.READABLE:
            readable[group.resource] += len(group.etcd_keys)
    return Readability(
        readable=dict(readable),
        unreadable=tuple(group for group in groups if group.outcome.is_failure),
        unknown=tuple(group for group in groups if group.outcome is ReadResult.UNKNOWN),
    )


def newest_values(source: Source, prefix: str) -> dict[str, KeyValue]:
    """Return the most recently written value of each resource, which shows how the API servers currently encrypt that
    resource.

    No other values are read. The API server's internal resources (`SPECIAL`) are skipped, because they are never
    encrypted.
    """
    layout = Layout([prefix])
    newest: dict[str, Entry] = {}
    for entry in source.keys(Selection(f"{prefix}/".encode()), sizes=False):
        resource = _resource_of(entry.key, layout)
        if resource and resource not in SPECIAL and entry.mod_revision >= newest.get(resource, entry).mod_revision:
            newest[resource] = entry
    return {resource: item for resource, entry in newest.items() if (item := source.get(entry.key)) is not None}


def check_running(
    cluster: Source, newest: Mapping[str, KeyValue], decryption: Decryption | None, prefixes: Sequence[str]
) -> Readability:
    """Check whether an API server could read all Secrets of a running cluster and the newest value of every other
    resource.

    Older values of other resources are not read, to limit the load on a cluster that is missing a member.
    """
    found = check_source(cluster, decryption, prefixes, below=f"{prefixes[0]}/secrets/".encode())
    failed = list(found.unreadable)
    for resource, item in newest.items():
        outcome = check_value(decryption or Decryption({}), item.key, resource, item.value)
        if outcome.is_failure and resource != "secrets":
            failed.append(
                ValueGroup(resource=resource, label=label_of(item.value), outcome=outcome, etcd_keys=(item.key,))
            )
    return replace(found, unreadable=tuple(failed))


def check_value(decryption: Decryption, etcd_key: bytes, resource: str, value: bytes) -> ReadResult:
    """Determine whether an API server could read `value`. If `resource` is empty, the providers of all resources are tried."""
    if not value.startswith(ENCRYPTED_MAGIC):
        return ReadResult.IDENTITY_MISSING if _refuses_plain_text(decryption, resource) else ReadResult.READABLE
    outcome = ReadResult.KEY_MISSING
    for provider in _providers_of(decryption, resource):
        if not value.startswith(provider.prefix):
            continue
        decrypt = provider.open_like_api_server if isinstance(provider, KeyProvider) else provider.open
        match decrypt(etcd_key, value):
            case bytes(plain) if provider.prefix == _OF_AESCBC and is_garbage(plain):
                return ReadResult.KEY_WRONG
            case bytes():
                return ReadResult.READABLE
            case Problem(code="decryption-failed"):
                outcome = ReadResult.KEY_WRONG
            case Problem():  # Only the KMS plugin has the key.
                return ReadResult.UNKNOWN
    return outcome


def _encrypted_items(source: Source, selection: Selection, at: Revision) -> Iterator[KeyValue]:
    """Return the encrypted items. For a database file, the Rust extension skips unencrypted values based on their first bytes."""
    sieve = Sieve(needles=(), lets_through=lambda head: head.startswith(ENCRYPTED_MAGIC))
    if isinstance(source, StoredSource):
        return source.sifted_items(selection, at, sieve)
    return (item for item in source.items(selection, at) if sieve.may_hold(item.value))


def _resource_of(etcd_key: bytes, layout: Layout) -> str:
    identity = layout.identify(etcd_key)
    return identity.group_resource if identity is not None else ""


def _providers_of(decryption: Decryption, resource: str) -> Sequence[Provider]:
    if resource:
        return decryption.providers(resource)
    return [provider for _, providers in decryption.resources() for provider in providers]


def _refuses_plain_text(decryption: Decryption, resource: str) -> bool:
    if not resource or resource in SPECIAL:
        return False
    providers = decryption.providers(resource)
    return bool(providers) and not any(isinstance(provider, IdentityProvider) for provider in providers)


def _is_of_other_server(item: KeyValue) -> bool:
    return item.key.startswith(_OF_OPENSHIFT) or name_of(item.value).startswith(KEY_PREFIX)
