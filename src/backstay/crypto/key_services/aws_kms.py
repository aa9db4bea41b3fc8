"""Wraps keys with AWS KMS: `Encrypt` and `Decrypt`, with the encryption context `backstay-repository`, `backstay-epoch`.

    POST https://kms.REGION.amazonaws.com/   X-Amz-Target: TrentService.Encrypt   {"KeyId", "Plaintext", "EncryptionContext"}

The slot is the ciphertext of KMS. A key policy can require the context, and CloudTrail logs it. `https.aws_credentials` finds
the credentials. `AWS_ENDPOINT_URL_KMS` sets another address, and `AWS_CA_BUNDLE` names the certificates to trust. A backup needs
the permission `kms:Encrypt`, and a restore needs `kms:Decrypt`.
"""

import base64
import binascii
import json
import re
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlsplit

from backstay import errors
from backstay.crypto.key_services.addresses import AWS_KMS, address_of
from backstay.crypto.key_services.https import object_of, post, require_address
from backstay.crypto.key_slots import SlotContext
from backstay.https.aws_credentials import AwsCredentials, NoCredentials
from backstay.https.signature_v4 import Credentials, Scope, signed_headers
from backstay.runtime.clock import Clock

_ARN = re.compile(r"arn:(aws|aws-cn|aws-us-gov|aws-eusc):kms:([a-z0-9-]+):[0-9]{12}:(key|alias)/[A-Za-z0-9/_-]+")
_FOREIGN = frozenset({"InvalidCiphertextException", "IncorrectKeyException"})
_DENIED = frozenset(
    {
        "AccessDeniedException", "UnrecognizedClientException", "InvalidSignatureException", "ExpiredTokenException",
        "MissingAuthenticationTokenException", "IncompleteSignatureException", "InvalidClientTokenId",
    }
)  # fmt: skip


class AwsKms:
    """One key of AWS KMS."""

    type = AWS_KMS

    def __init__(self, public: str, environment: Mapping[str, str], clock: Clock) -> None:
        found = _ARN.fullmatch(address_of(public))
        if found is None:
            raise errors.RecipientInvalid(
                f"`{public[:100]}` is not a valid key of AWS KMS",
                next_step="write the key as `aws-kms:arn:aws:kms:REGION:ACCOUNT:key/ID`",
            )
        self.public = public
        self._arn, self._region = address_of(public), found[2]
        self._is_alias = found[3] == "alias"
        self._credentials = AwsCredentials(environment, clock, region=self._region)
        self._environment, self._clock = environment, clock
        self._failure: errors.BackstayError | None = None

    def wrap(self, secret: bytes, context: SlotContext) -> bytes:
        answer = self._call("Encrypt", {"Plaintext": base64.b64encode(secret).decode()}, context)
        return self._bytes(answer, "CiphertextBlob")

    def unwrap(self, slot: bytes, context: SlotContext) -> bytes | None:
        answer = self._call("Decrypt", {"CiphertextBlob": base64.b64encode(slot).decode()}, context)
        if answer is None or not self._is_ours(str(answer.get("KeyId", ""))):
            return None
        return self._bytes(answer, "Plaintext")

    def _is_ours(self, key: str) -> bool:
        """Whether `key`, which opened a slot, belongs to the recipient. An alias may stand for any key of its account."""
        return key == self._arn or (self._is_alias and key.startswith(f"{self._arn.partition(':alias/')[0]}:key/"))

    def _call(self, operation: str, content: Mapping[str, str], context: SlotContext) -> dict[str, Any] | None:
        """The answer; None if the ciphertext belongs to another key or context."""
        if self._failure is not None:
            raise self._failure
        bound = {"backstay-repository": context.repository, "backstay-epoch": str(context.epoch)}
        asked: dict[str, object] = {"EncryptionContext": bound, **content}
        # An alias may point to another key by now. KMS reads from the ciphertext which key to use.
        if operation == "Encrypt" or not self._is_alias:
            asked["KeyId"] = self._arn
        body = json.dumps(asked).encode()
        named = self._credentials.endpoint("kms")
        address = require_address(named or self._credentials.address_at_aws("kms"), self.public)
        headers = {
            "Host": urlsplit(address).netloc,
            "Content-Type": "application/x-amz-json-1.1",
            "X-Amz-Target": f"TrentService.{operation}",
        }
        try:
            signed = signed_headers(self._signer(), Scope(self._region, "kms"), headers, body, self._clock.now())
            answer = post(
                address,
                body,
                signed,
                self._clock,
                authority=self._credentials.ca_bundle(),
                environment=self._environment,
            )
        except errors.BackstayError as problem:
            self._failure = problem
            raise
        parsed = object_of(answer)
        if parsed is None:
            raise self._failed(f"AWS KMS answered with status {answer.status} and without a JSON object")
        if answer.status == 200:
            return parsed
        kind = str(parsed.get("__type", "")).rpartition("#")[2]
        why = f"{kind or answer.status}: {str(parsed.get('message') or parsed.get('Message') or '')[:300]}"
        if kind in _FOREIGN:
            return None
        if kind in _DENIED or answer.status in (401, 403):
            self._failure = errors.KeyServiceDenied(
                f"AWS KMS does not allow these credentials to {operation.lower()} with this key",
                where=self.public,
                why=why,
            )
            raise self._failure
        raise self._failed(why)

    def _signer(self) -> Credentials:
        try:
            return self._credentials.current().credentials
        except NoCredentials as problem:
            raise errors.KeyServiceDenied(
                "no credentials for AWS KMS were found", where=self.public, why=str(problem),
                next_step="set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the pod or machine a role",
            ) from problem  # fmt: skip

    def _bytes(self, answer: Mapping[str, Any] | None, name: str) -> bytes:
        try:
            return base64.b64decode(str((answer or {}).get(name, "")), validate=True)
        except binascii.Error, ValueError:
            raise self._failed(f"the answer of AWS KMS has no {name}") from None

    def _failed(self, why: str) -> errors.BackstayError:
        return errors.KeyServiceFailed("the request to AWS KMS failed", where=self.public, why=why)
