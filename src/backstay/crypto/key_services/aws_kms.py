"""Wrap keys with the AWS KMS `Encrypt` and `Decrypt` operations, using the encryption context keys
`backstay-repository` and `backstay-epoch`.

The key slot contains the KMS ciphertext. A key policy can require the encryption context, and CloudTrail logs it.
Credentials are located by `https.aws_credentials`. `AWS_ENDPOINT_URL_KMS` overrides the endpoint, and `AWS_CA_BUNDLE`
specifies the trusted CA certificates. Backups require the `kms:Encrypt` permission, and restores require `kms:Decrypt`.
"""

import re
from collections.abc import Mapping
from functools import cached_property, partial

from backstay import errors
from backstay.crypto.key_services.addresses import AWS_KMS, address_of
from backstay.crypto.key_services.https import require_address, unreachable
from backstay.crypto.key_slots import SlotContext
from backstay.https.aws_client import AwsClient, AwsResponse
from backstay.https.aws_credentials import AwsCredentials, NoCredentials
from backstay.https.request import NoAnswer, exchange
from backstay.runtime.clock import Clock
from backstay.runtime.variables import require_plain_values

_ATTEMPTS = 5
_ARN = re.compile(r"arn:(aws|aws-cn|aws-us-gov|aws-eusc):kms:([a-z0-9-]+):[0-9]{12}:(key|alias)/[A-Za-z0-9/_-]+")
_FOREIGN = frozenset({"InvalidCiphertextException", "IncorrectKeyException"})
_DENIED = frozenset(
    {
        "AccessDeniedException", "UnrecognizedClientException", "InvalidSignatureException", "ExpiredTokenException",
        "MissingAuthenticationTokenException", "IncompleteSignatureException", "InvalidClientTokenId",
    }
)  # fmt: skip


class AwsKms:
    """A client for one AWS KMS key."""

    type = AWS_KMS

    def __init__(self, public: str, environment: Mapping[str, str], clock: Clock) -> None:
        found = _ARN.fullmatch(address_of(public))
        if found is None:
            raise errors.RecipientInvalid(
                f"`{public[:100]}` is not a valid AWS KMS key",
                next_step="specify the key as `aws-kms:arn:aws:kms:REGION:ACCOUNT:key/ID`",
            )
        self.public = public
        self._arn, self._region = address_of(public), found[2]
        self._is_alias = found[3] == "alias"
        self._credentials = AwsCredentials(environment, clock, region=self._region)
        self._environment = environment
        self._failure: errors.BackstayError | None = None

    def wrap(self, secret: bytes, context: SlotContext) -> bytes:
        response = self._call("encrypt", context, Plaintext=secret, KeyId=self._arn)
        return self._field(response, "CiphertextBlob")

    def unwrap(self, slot: bytes, context: SlotContext) -> bytes | None:
        # An alias may have been repointed to another key, so let KMS determine the key from the ciphertext.
        key = {} if self._is_alias else {"KeyId": self._arn}
        response = self._call("decrypt", context, CiphertextBlob=slot, **key)
        if response.code in _FOREIGN:  # The ciphertext belongs to a different key or encryption context.
            return None
        secret = self._field(response, "Plaintext")
        return secret if self._is_ours(str(response.fields.get("KeyId", ""))) else None

    def _is_ours(self, key: str) -> bool:
        """Check whether the KMS key that decrypted a slot matches this recipient. An alias matches any key in the same
        account and region.
        """
        return key == self._arn or (self._is_alias and key.startswith(f"{self._arn.partition(':alias/')[0]}:key/"))

    @cached_property
    def _client(self) -> AwsClient:
        require_plain_values(self._environment, ("AWS_",), errors.KeyServiceDenied)
        credentials = self._credentials
        endpoint = credentials.endpoint("kms")
        return AwsClient(
            "kms",
            credentials,
            endpoint and require_address(endpoint, self.public),
            partial(exchange, authority=credentials.ca_bundle(), environment=self._environment),
            retries={"mode": "standard", "total_max_attempts": _ATTEMPTS},
            use_fips_endpoint=not endpoint and credentials.is_on("AWS_USE_FIPS_ENDPOINT"),
            use_dualstack_endpoint=not endpoint and credentials.is_on("AWS_USE_DUALSTACK_ENDPOINT"),
            # KMS validates the parameters itself, and rejects the ciphertext from an empty key slot.
            parameter_validation=False,
        )

    def _call(self, operation: str, context: SlotContext, **parameters: object) -> AwsResponse:
        """Call a KMS operation. If KMS is unreachable or denies access, subsequent calls fail immediately with the same error."""
        if self._failure is not None:
            raise self._failure
        bound = {"backstay-repository": context.repository, "backstay-epoch": str(context.epoch)}
        try:
            response = self._client.call(operation, EncryptionContext=bound, **parameters)
        except NoCredentials as problem:
            self._failure = errors.KeyServiceDenied(
                "no AWS KMS credentials were found",
                where=self.public,
                why=str(problem),
                next_step="set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or assign an IAM role to the pod or machine",
            )
            raise self._failure from problem
        except NoAnswer as problem:
            self._failure = unreachable(self._credentials.endpoint("kms") or self.public, problem)
            raise self._failure from problem
        if response.code in _DENIED or response.status in (401, 403):
            self._failure = errors.KeyServiceDenied(
                f"AWS KMS does not allow these credentials to {operation} with this key",
                where=self.public,
                why=response.reason,
            )
            raise self._failure
        return response

    def _field(self, response: AwsResponse, name: str) -> bytes:
        if response.status != 200:
            raise self._failed(response.reason)
        if not response.fields.get(name):
            raise self._failed(f"the AWS KMS response does not contain {name}")
        return bytes(response.fields[name])

    def _failed(self, why: str) -> errors.BackstayError:
        return errors.KeyServiceFailed("the request to AWS KMS failed", where=self.public, why=why)
