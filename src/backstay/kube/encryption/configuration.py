"""Parses an EncryptionConfiguration (the `--encryption-provider-config` file) using the same rules as the API server.

    apiVersion: apiserver.config.k8s.io/v1
    kind: EncryptionConfiguration
    resources:
    - resources: [secrets, "*.apps"]
      providers:
      - aescbc: {keys: [{name: key1, secret: <base64>}]}
      - kms: {apiVersion: v2, name: cloud, endpoint: unix:///run/kms.sock}
      - identity: {}

If several entries list the same resource, their providers are concatenated in order. A file that the API server would
reject raises an error with the line number. Two cases are accepted anyway because they are unambiguous: the legacy
format that Talos writes (`EncryptionConfig`, apiVersion `v1`), and a resource list in which a later name covers an
earlier one, such as `[secrets, "*.*"]`.
"""

import base64
import binascii
import re
from collections.abc import Callable, Sequence
from typing import Any, NoReturn
from urllib.parse import urlsplit

from backstay import errors
from backstay.kube.encryption.decryption import IDENTITY, Decryption, IdentityProvider, Provider
from backstay.kube.encryption.kms import TIMEOUT_SECONDS, KmsProvider, LocalKeys, Unwrap
from backstay.kube.encryption.providers import KEY_SIZES, KeyProvider, NamedKey
lazy from backstay.kube.encryption.yaml_document import Document, Mistake, read_document

_VERSIONS = {("apiserver.config.k8s.io/v1", "EncryptionConfiguration"), ("v1", "EncryptionConfig")}
_REFUSED_GROUPS = ("extensions", "events.k8s.io")
_NEVER_SERVED = ("apiserveripinfo", "serviceipallocations", "servicenodeportallocations")
_KMS = "kms"
_KMS_VERSIONS = ("v1", "v2")
_DURATION = re.compile(r"(?:(\d+(?:\.\d*)?|\.\d+)(h|ms|us|µs|ns|m|s))")
_UNITS = {"h": 3600.0, "m": 60.0, "s": 1.0, "ms": 1e-3, "us": 1e-6, "µs": 1e-6, "ns": 1e-9}

Connect = Callable[[str, str], Unwrap]
"""A function that connects to a KMS plugin, given its endpoint (such as `unix:///run/kms.sock`) and the KMS version
(`v1` or `v2`).
"""


def read_configuration(
    text: str, where: str, *, local: LocalKeys | None = None, connect: Connect | None = None
) -> Decryption:
    """Parse the EncryptionConfiguration in `text`. Raises `EncryptionConfigInvalid`.

    `where` is the file name to show in errors. `local` contains KMS keys supplied by the user. For all other KMS keys,
    `connect` is used to reach the KMS plugins.
    """
    try:
        document = read_document(text)
    except Mistake as problem:
        raise errors.EncryptionConfigInvalid(
            "the encryption configuration is not valid YAML",
            where=f"{where}:{problem.line}",
            why=problem.why,
            next_step=problem.next_step,
        ) from problem
    return _Reader(where, document, local or LocalKeys(), connect).read()


class _Reader:
    def __init__(self, where: str, document: Document, local: LocalKeys, connect: Connect | None) -> None:
        self._where = where
        self._document = document
        self._local = local
        self._connect = connect
        self._plugins: set[str] = set()

    def read(self) -> Decryption:
        body = self._document.value
        if not isinstance(body, dict) or (body.get("apiVersion"), body.get("kind")) not in _VERSIONS:
            self._refuse("the file is not an EncryptionConfiguration of apiserver.config.k8s.io/v1", "apiVersion")
        self._fields(body, "", ("apiVersion", "kind", "resources"))
        providers: dict[str, list[Provider]] = {}
        for index, entry in enumerate(self._list(body.get("resources"), "resources")):
            where = f"resources[{index}]"
            entry = self._fields(entry, where, ("resources", "providers"))
            named = self._resources(entry.get("resources"), f"{where}.resources")
            made = [
                self._provider(provider, f"{where}.providers[{number}]")
                for number, provider in enumerate(self._list(entry.get("providers"), f"{where}.providers"))
            ]
            for name in named:
                self._refuse_masked(name, providers, f"{where}.resources")
                providers.setdefault(name, []).extend(made)
        return Decryption(providers)

    def _resources(self, value: Any, where: str) -> Sequence[str]:
        every = self._list(value, where)
        names = [self._resource(name, f"{where}[{index}]") for index, name in enumerate(every)]
        if len(set(names)) < len(names):
            self._refuse("a resource is listed twice", where)
        return names

    def _resource(self, value: Any, where: str) -> str:
        name = self._text(value, where, "a resource name")
        if name != name.lower():
            self._refuse(
                f"`{name}` is not a valid resource: resource names are lowercase and plural",
                where,
                f"write `{name.lower()}`",
            )
        resource, _, group = name.partition(".")
        if name == "*" or (group == "*" and resource != "*"):
            self._refuse(
                f"`{name}` is ambiguous: use `*.` for the core group, `*.GROUP` for another group, or `*.*` for all resources",
                where,
            )
        if group in _REFUSED_GROUPS or name in _NEVER_SERVED:
            self._refuse(f"`{name}` does not match any resource that the API server stores", where)
        return name.removesuffix(".") if resource != "*" else name

    def _refuse_masked(self, name: str, earlier: dict[str, list[Provider]], where: str) -> None:
        for wide in (f"*.{name.partition('.')[2]}", "*.*"):
            if wide in earlier:
                self._refuse(
                    f"`{name}` has no effect because it is already matched by the earlier entry `{wide}`",
                    where,
                    f"list `{name}` before `{wide}`",
                )

    def _provider(self, value: Any, where: str) -> Provider:
        entry = self._fields(value, where, (*KEY_SIZES, _KMS, IDENTITY))
        kinds = [name for name, content in entry.items() if content is not None]
        if len(kinds) != 1:
            empty = next((name for name in entry), "")
            step = f"write `{empty}: {{}}`" if empty == IDENTITY and not kinds else ""
            self._refuse(f"an entry must have exactly one provider, but this entry has {len(kinds)}", where, step)
        kind = kinds[0]
        if kind == IDENTITY:
            self._fields(entry[kind], f"{where}.{kind}", ())
            return IdentityProvider()
        if kind == _KMS:
            return self._kms(entry[kind], f"{where}.{kind}")
        body = self._fields(entry[kind], f"{where}.{kind}", ("keys",))
        where = f"{where}.{kind}.keys"
        keys = self._list(body.get("keys"), where)
        return KeyProvider(kind, tuple(self._key(kind, key, f"{where}[{index}]") for index, key in enumerate(keys)))

    def _key(self, kind: str, value: Any, where: str) -> NamedKey:
        key = self._fields(value, where, ("name", "secret"))
        name = self._text(key.get("name"), f"{where}.name", "a key name")
        secret = self._text(key.get("secret"), f"{where}.secret", "a secret")
        try:
            # Go's decoder ignores line breaks, which `base64` output and YAML block scalars can contain.
            plain = base64.b64decode(secret.replace("\r", "").replace("\n", ""), validate=True)
        except binascii.Error, ValueError:
            self._refuse(f"the secret of key `{name}` is not valid base64", f"{where}.secret", _about_base64(secret))
        if len(plain) not in KEY_SIZES[kind]:
            sizes = " or ".join(map(str, KEY_SIZES[kind]))
            self._refuse(f"key `{name}` is {len(plain)} bytes long, but {kind} requires {sizes}", f"{where}.secret")
        return NamedKey(name, plain)

    def _kms(self, value: Any, where: str) -> Provider:
        body = self._fields(value, where, ("apiVersion", "name", "cachesize", "endpoint", "timeout"))
        version = str(body.get("apiVersion") or "v1")
        name = self._text(body.get("name"), f"{where}.name", "a provider name")
        endpoint = self._text(body.get("endpoint"), f"{where}.endpoint", "an endpoint")
        if version not in _KMS_VERSIONS:
            self._refuse("the KMS version must be v1 or v2", f"{where}.apiVersion")
        if version != "v1" and ":" in name:
            self._refuse(f"`{name}` contains a colon, which KMS v2 does not allow", f"{where}.name")
        if version != "v1" and name in self._plugins:
            self._refuse(f"the name `{name}` is already used by an earlier provider", f"{where}.name")
        self._plugins.add(name)
        if urlsplit(endpoint).scheme != "unix":
            self._refuse("the endpoint must be a Unix socket: unix:///run/kms.sock", f"{where}.endpoint")
        if (version == "v1") == (getattr(body.get("cachesize", ""), "text", "") == "0") and "cachesize" in body:
            self._refuse(
                "KMS v1 requires a non-zero cache size, and KMS v2 does not support a cache size", f"{where}.cachesize"
            )
        timeout = self._timeout(body.get("timeout"), f"{where}.timeout")
        unwrap = self._connect(endpoint, version) if self._connect is not None else None
        return KmsProvider(version, name, unwrap, self._local, timeout_seconds=timeout, endpoint=endpoint)

    def _timeout(self, value: Any, where: str) -> float:
        if value is None:
            return TIMEOUT_SECONDS
        written = self._text(value, where, "a timeout")
        parts = _DURATION.findall(written)
        seconds = sum(float(number) * _UNITS[unit] for number, unit in parts)
        if "".join(number + unit for number, unit in parts) != written.lstrip("+") or seconds <= 0:
            self._refuse(f"`{written}` is not a valid timeout", where, "write 3s")
        return seconds

    def _fields(self, value: Any, where: str, known: Sequence[str]) -> dict[str, Any]:
        """Return `value` if it is a mapping that contains only `known` fields. Without this check, a misspelt field
        would be silently ignored.
        """
        if not isinstance(value, dict):
            self._refuse(f"`{where}` must be a mapping" if value is not None else f"`{where}` is empty", where)
        for name in value:
            if name not in known:
                meant = next((candidate for candidate in known if candidate.lower() == name.lower()), "")
                step = f"write `{meant}`" if meant else f"use {' or '.join(known)}" if known else "write `{}`"
                self._refuse(f"`{name}` is not a known field", f"{where}.{name}".lstrip("."), step)
        return value

    def _list(self, value: Any, where: str) -> list[Any]:
        if not isinstance(value, list) or not value:
            self._refuse(f"`{where}` is missing or empty" if not value else f"`{where}` must be a list", where)
        return value

    def _text(self, value: Any, where: str, what: str) -> str:
        if isinstance(value, str) and value:
            return value
        kind = getattr(value, "kind", "")
        if kind:
            self._refuse(f"{what} must be a string, but this is an unquoted {kind}", where, "enclose it in quotes")
        self._refuse(f"{what} is missing or empty" if not value else f"{what} must be a string", where)

    def _refuse(self, why: str, where: str, next_step: str = "") -> NoReturn:
        position = f"{self._where}:{self._document.line(where)}"
        raise errors.EncryptionConfigInvalid(
            "the encryption configuration cannot be used",
            where=f"{position}, {where}" if where else position,
            why=why,
            next_step=next_step,
        )


def _about_base64(secret: str) -> str:
    """Return advice for a secret that is not valid base64, without including any part of the secret."""
    if "${" in secret or "{{" in secret or secret.startswith("$"):
        return "replace the variable with its value; the API server does not expand variables"
    if set(secret) & set(" \t\u00a0"):
        return "remove the whitespace"
    if set(secret) & set("-_"):
        return "encode the key with standard `base64`; the current value uses the URL-safe alphabet"
    return "copy the complete value, or generate a new one with `head -c 32 /dev/urandom | base64`"
