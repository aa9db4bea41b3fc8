"""Wrap keys with the Transit secrets engine of HashiCorp Vault or OpenBao, which share the same API.

    POST ADDRESS/v1/MOUNT/encrypt/KEY  {"plaintext": base64, "associated_data": base64} -> {"data": {"ciphertext": "vault:v1:..."}}
    POST ADDRESS/v1/MOUNT/decrypt/KEY  {"ciphertext": ..., "associated_data": ...}      -> {"data": {"plaintext": base64}}

The key slot contains the Vault ciphertext. The associated data is `backstay REPOSITORY EPOCH`, so the key type must
support associated data: aes256-gcm96 (the default), aes128-gcm96 or chacha20-poly1305. The token is taken from
`VAULT_TOKEN` or from the file in `VAULT_TOKEN_FILE`, which is reread on every call because Vault Agent renews it.
`VAULT_NAMESPACE` and `VAULT_CACERT` have the same meaning as for the Vault CLI. Backups require the `update` capability
on `MOUNT/encrypt/KEY`, and restores require it on `MOUNT/decrypt/KEY`.
"""

import base64
import binascii
import json
import re
from collections.abc import Mapping
from typing import Any

from backstay import errors
from backstay.crypto.key_services.addresses import VAULT_TRANSIT, address_of
from backstay.crypto.key_services.https import object_of, post, require_address
from backstay.crypto.key_slots import SlotContext
from backstay.runtime.clock import Clock
from backstay.runtime.small_files import read_small

_PART = r"[A-Za-z0-9_-][A-Za-z0-9_.-]*"  # Reject `..`, which could redirect the request to another secrets engine.
_ADDRESS = re.compile(rf"(https?://[^/\s?#]+)/({_PART}(?:/{_PART})*)/({_PART})")
_CIPHERTEXT = re.compile(r"vault:v[0-9]{1,9}:[A-Za-z0-9+/=]+")
_FOREIGN = ("message authentication failed", "invalid ciphertext", "could not decode", "no prefix", "too short")


class VaultTransit:
    """A client for one key in a Vault Transit secrets engine."""

    type = VAULT_TRANSIT

    def __init__(self, public: str, environment: Mapping[str, str], clock: Clock) -> None:
        found = _ADDRESS.fullmatch(address_of(public))
        if found is None:
            raise errors.RecipientInvalid(
                f"`{public[:100]}` is not a valid Vault key",
                next_step="specify the key as `vault:https://HOST:PORT/MOUNT/KEY`",
            )
        self.public = public
        self._address = require_address(found[1], public)
        self._mount, self._key = found[2], found[3]
        self._environment, self._clock = environment, clock
        self._failure: errors.BackstayError | None = None

    def wrap(self, secret: bytes, context: SlotContext) -> bytes:
        status, data = self._call("encrypt", {"plaintext": _text(secret), "associated_data": _bound(context)})
        slot = data.get("ciphertext")
        if status != 200 or not isinstance(slot, str) or not _CIPHERTEXT.fullmatch(slot):
            raise self._failed(f"Vault returned status {status} without a ciphertext")
        return slot.encode()

    def unwrap(self, slot: bytes, context: SlotContext) -> bytes | None:
        text = slot.decode("ascii", "replace").strip()
        if not _CIPHERTEXT.fullmatch(text):
            return None
        status, data = self._call("decrypt", {"ciphertext": text, "associated_data": _bound(context)})
        if status == 400:
            return None
        try:
            return base64.b64decode(str(data.get("plaintext", "")), validate=True)
        except binascii.Error, ValueError:
            raise self._failed("the Vault response is not valid Base64") from None

    def _call(self, operation: str, content: Mapping[str, str]) -> tuple[int, dict[str, Any]]:
        """Call a Transit operation and return the HTTP status and response data.

        The status is 200, or 400 if the ciphertext is invalid or belongs to a different key or context. Any other
        failure raises an error.
        """
        if self._failure is not None:
            raise self._failure
        headers = {"Content-Type": "application/json", "X-Vault-Request": "true", "X-Vault-Token": self._token()}
        if namespace := self._environment.get("VAULT_NAMESPACE", ""):
            headers["X-Vault-Namespace"] = namespace
        address = f"{self._address}/v1/{self._mount}/{operation}/{self._key}"
        try:
            authority = self._environment.get("VAULT_CACERT", "")
            answer = post(
                address,
                json.dumps(content).encode(),
                headers,
                self._clock,
                authority=authority,
                environment=self._environment,
            )
        except errors.BackstayError as problem:
            self._failure = problem
            raise
        parsed = object_of(answer)
        if parsed is None:
            raise self._failed(f"Vault returned status {answer.status} without a JSON object")
        reasons = parsed.get("errors")
        message = ", ".join(map(str, reasons))[:300] if isinstance(reasons, list) else ""
        if answer.status in (401, 403):
            self._failure = errors.KeyServiceDenied(
                f"Vault does not allow this token to {operation} with this key",
                where=self.public,
                why=message or f"status {answer.status}",
            )
            raise self._failure
        if answer.status == 400 and operation == "decrypt" and any(word in message for word in _FOREIGN):
            return 400, {}
        data = parsed.get("data")
        if answer.status != 200 or not isinstance(data, dict):
            raise self._failed(message or f"Vault returned status {answer.status}")
        return 200, data

    def _token(self) -> str:
        if file := self._environment.get("VAULT_TOKEN_FILE", ""):
            try:
                return read_small(file).decode("ascii").strip()
            except (OSError, UnicodeDecodeError) as problem:
                raise errors.KeyServiceDenied(
                    "cannot read the Vault token file",
                    where=file,
                    why=type(problem).__name__,
                    next_step="correct the path in VAULT_TOKEN_FILE or the file permissions",
                ) from problem
        token = self._environment.get("VAULT_TOKEN", "").strip()
        if not token:
            raise errors.KeyServiceDenied(
                "no Vault token was found",
                where=self.public,
                next_step="set VAULT_TOKEN to the token, or VAULT_TOKEN_FILE to the path of a file that contains it",
            )
        return token

    def _failed(self, why: str) -> errors.BackstayError:
        return errors.KeyServiceFailed("the request to Vault failed", where=self.public, why=why)


def _bound(context: SlotContext) -> str:
    return _text(f"backstay {context.repository} {context.epoch}".encode())


def _text(content: bytes) -> str:
    return base64.b64encode(content).decode()
