"""Local mocks of two key management services: AWS KMS (the Encrypt and Decrypt calls) and Vault's Transit engine. The
Vault mock is for use when the real engine is unavailable.

Both keep AES-256-GCM keys in memory and bind each ciphertext to its context, as the real services do. `AwsKmsStandIn`
also recomputes botocore's signature, to check that each request is signed for the correct region and service. Both
mocks log authorised calls in `requests`.
"""

import base64
import hashlib
import hmac
import json
import os
import re
import threading
from collections.abc import Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import TracebackType
from typing import Any, NamedTuple, Self

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM


class ReceivedRequest(NamedTuple):
    """A request that the mock received: its operation and encryption context."""

    operation: str
    bound: str


class _StandIn:
    """The base class of the mock key services, used as a context manager. Subclasses implement `answer`.

    The next `busy` requests are rejected with the `BUSY` response.
    """

    BUSY: tuple[int, dict[str, Any]] = (429, {"errors": ["request path: rate limit quota exceeded"]})

    def __init__(self) -> None:
        self.busy = 0
        self.requests: list[ReceivedRequest] = []
        self.cipher = AESGCM(bytes(range(32)))
        stand_in = self

        class Handler(BaseHTTPRequestHandler):
            timeout = 5

            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length", "0")))
                status, answer = stand_in.BUSY
                if stand_in.busy:
                    stand_in.busy -= 1
                else:
                    status, answer = stand_in.answer(self.path, dict(self.headers.items()), body)
                content = json.dumps(answer).encode()
                self.send_response(status)
                if "location" in answer:
                    self.send_header("Location", answer["location"])
                self.send_header("Content-Length", str(len(content)))
                self.end_headers()
                self.wfile.write(content)

            def log_message(self, *arguments: object) -> None:
                """Suppress request logging."""

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._thread = threading.Thread(target=self._server.serve_forever, kwargs={"poll_interval": 0.02})

    @property
    def address(self) -> str:
        """The server's URL."""
        return f"http://127.0.0.1:{self._server.server_address[1]}"

    def answer(self, path: str, headers: Mapping[str, str], body: bytes) -> tuple[int, dict[str, Any]]:
        """Handle a request and return the HTTP status and JSON body."""
        raise NotImplementedError

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()

    def seal(self, secret: bytes, bound: str) -> bytes:
        """Encrypt `secret` with `bound` as the associated data."""
        nonce = os.urandom(12)
        return nonce + self.cipher.encrypt(nonce, secret, bound.encode())

    def unseal(self, sealed: bytes, bound: str) -> bytes | None:
        """Decrypt `sealed`, or return None if the key or associated data does not match."""
        try:
            return self.cipher.decrypt(sealed[:12], sealed[12:], bound.encode())
        except InvalidTag, ValueError:
            return None


class AwsKmsStandIn(_StandIn):
    """A mock AWS KMS with two keys and an alias, which points to the first key until `rotate_alias` is called.

    `may_decrypt` controls whether the mock's single set of credentials is allowed to decrypt.
    """

    ARN = "arn:aws:kms:eu-central-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab"
    NEWER_ARN = ARN.replace(":key/1234abcd", ":key/9876fedc")
    ALIAS = "arn:aws:kms:eu-central-1:111122223333:alias/backups"
    BUSY = (400, {"__type": "ThrottlingException", "message": "Rate exceeded"})
    KEY_ID, SECRET = "AKIDEXAMPLE", "not-a-secret-at-all"
    PUBLIC = f"aws-kms:{ARN}"

    def __init__(self) -> None:
        super().__init__()
        self.may_decrypt = True
        self._alias_of = self.ARN

    def rotate_alias(self) -> None:
        """Point the alias at the newer key, which AWS calls manual key rotation."""
        self._alias_of = self.NEWER_ARN

    @property
    def environment(self) -> dict[str, str]:
        """The environment variables that a client needs to use this mock."""
        return {
            "AWS_ACCESS_KEY_ID": self.KEY_ID,
            "AWS_SECRET_ACCESS_KEY": self.SECRET,
            "AWS_ENDPOINT_URL_KMS": self.address,
        }

    def answer(self, path: str, headers: Mapping[str, str], body: bytes) -> tuple[int, dict[str, Any]]:
        refusal = self._refusal(headers, body)
        if refusal:
            return 400, {"__type": refusal, "message": "the request was not signed as it should be"}
        asked = json.loads(body)
        operation = headers["X-Amz-Target"].removeprefix("TrentService.")
        bound = json.dumps(asked["EncryptionContext"], sort_keys=True)
        self.requests.append(ReceivedRequest(operation, bound))
        named = self._alias_of if asked.get("KeyId") == self.ALIAS else asked.get("KeyId")
        if named not in (self.ARN, self.NEWER_ARN, None):
            return 400, {"__type": "NotFoundException", "message": f"Key '{named}' does not exist"}
        if operation == "Encrypt":
            sealed = self.seal(base64.b64decode(asked["Plaintext"]), f"{named} {bound}")
            return 200, {"CiphertextBlob": base64.b64encode(sealed).decode(), "KeyId": named}
        if not self.may_decrypt:
            return 400, {"__type": "AccessDeniedException", "message": "not authorized to perform: kms:Decrypt"}
        blob = base64.b64decode(asked["CiphertextBlob"])
        for key in (self.ARN, self.NEWER_ARN):
            content = self.unseal(blob, f"{key} {bound}")
            if content is not None and named in (key, None):
                return 200, {"Plaintext": base64.b64encode(content).decode(), "KeyId": key}
            if content is not None:
                return 400, {"__type": "IncorrectKeyException"}
        return 400, {"__type": "InvalidCiphertextException"}

    def _refusal(self, headers: Mapping[str, str], body: bytes) -> str:
        lowered = {name.lower(): value for name, value in headers.items()}
        found = re.fullmatch(
            r"AWS4-HMAC-SHA256 Credential=([^/]+)/(\d{8}/([a-z0-9-]+)/(\w+)/aws4_request), "
            r"SignedHeaders=([a-z0-9;-]+), Signature=([0-9a-f]{64})",
            lowered.get("authorization", ""),
        )
        if found is None:
            return "MissingAuthenticationTokenException"
        key_id, scope, region, service, names, signature = found.groups()
        if key_id != self.KEY_ID:
            return "UnrecognizedClientException"
        if (region, service) != ("eu-central-1", "kms") or not {"host", "x-amz-date", "x-amz-target"} <= set(
            names.split(";")
        ):
            return "IncompleteSignatureException"
        canonical = ["POST", "/", "", *(f"{name}:{lowered[name]}" for name in names.split(";")), "", names]
        canonical.append(hashlib.sha256(body).hexdigest())
        digest = hashlib.sha256("\n".join(canonical).encode()).hexdigest()
        key = b"AWS4" + self.SECRET.encode()
        for part in scope.split("/"):
            key = hmac.new(key, part.encode(), hashlib.sha256).digest()
        signed = "\n".join(["AWS4-HMAC-SHA256", lowered["x-amz-date"], scope, digest])
        wanted = hmac.new(key, signed.encode(), hashlib.sha256).hexdigest()
        return "" if hmac.compare_digest(wanted, signature) else "InvalidSignatureException"


class StandbyStandIn(_StandIn):
    """A mock Vault standby node that redirects requests to the active node instead of forwarding them."""

    def __init__(self, active: str) -> None:
        super().__init__()
        self._active = active

    def answer(self, path: str, headers: Mapping[str, str], body: bytes) -> tuple[int, dict[str, Any]]:
        return 307, {"location": f"{self._active}{path}"}


class VaultStandIn(_StandIn):
    """A mock Vault Transit engine with one key. The agent's token can only encrypt, while the operator's token can also
    decrypt.
    """

    AGENT, OPERATOR = "agents-token", "operators-token"

    @property
    def public(self) -> str:
        """The recipient string that identifies this Transit key."""
        return f"vault:{self.address}/transit/backstay"

    def environment(self, token: str) -> dict[str, str]:
        """Return the environment variables that a client needs to authenticate with `token`."""
        return {"VAULT_TOKEN": token}

    def answer(self, path: str, headers: Mapping[str, str], body: bytes) -> tuple[int, dict[str, Any]]:
        found = re.fullmatch(r"/v1/transit/(encrypt|decrypt)/backstay", path)
        token = headers.get("X-Vault-Token", "")
        if token not in (self.AGENT, self.OPERATOR) or found is None or (token == self.AGENT and found[1] == "decrypt"):
            return 403, {"errors": ["1 error occurred:\n\t* permission denied\n\n"]}
        asked = json.loads(body)
        bound = base64.b64decode(asked["associated_data"]).decode()
        self.requests.append(ReceivedRequest(found[1], bound))
        if found[1] == "encrypt":
            sealed = base64.b64encode(self.seal(base64.b64decode(asked["plaintext"]), bound)).decode()
            return 200, {"data": {"ciphertext": f"vault:v1:{sealed}", "key_version": 1}}
        try:
            content = self.unseal(base64.b64decode(asked["ciphertext"].removeprefix("vault:v1:")), bound)
        except ValueError:
            return 400, {"errors": ["invalid ciphertext: could not decode base64"]}
        if content is None:
            return 400, {"errors": ["cipher: message authentication failed"]}
        return 200, {"data": {"plaintext": base64.b64encode(content).decode()}}
