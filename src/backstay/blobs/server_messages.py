"""Finds the next step for a refusal in the message of the server, which often says more than its error code.

Every service answers `AccessDenied` for a missing permission, for a `Deny` in a policy, for a bucket with its own KMS key, and even
for requests to the port of MinIO's web console. Only the message tells them apart.
"""

from __future__ import annotations

import html
import re

_DETAILS = "\n\nDebug source:"
"""obstore repeats the whole request after this line."""

_STEPS = tuple(
    (re.compile(pattern, re.IGNORECASE | re.DOTALL), step)
    for pattern, step in (
        (r"made to (?:api|console) port|sent to api port",
         "the endpoint is the web console of MinIO: write the port of its S3 API instead, which is usually 9000"),
        (r"http request (?:was sent )?to (?:an )?https", "write `https://` in the endpoint"),
        (r"explicit deny",
         "a policy forbids this: look for `Deny` in the policies of these credentials, of the bucket and of the organization"),
        (r"not authorized to perform: (kms:\w+)",
         r"the bucket encrypts with a KMS key: allow these credentials `\1` and `kms:Decrypt` for this key"),
        (r"not authorized to perform: ([a-z0-9-]+:\w+)", r"give these credentials the permission `\1`"),
        (r"does not have (storage\.[\w.]+) access",
         r"give this account the permission `\1`; the role `roles/storage.objectUser` of the bucket has all that backstay needs"),
        (r"insufficient[^<]{0,30}scope|scope[^<]{0,20}not authorized",
         "allow this machine the access scope `storage-rw`, or set GOOGLE_APPLICATION_CREDENTIALS"),
        (r"content-md5 or x-amz-checksum",
         "the bucket has Object Lock and needs checksums: remove `checksum=none` from the location"),
        (r"\bcap exceeded", "raise this cap in the settings of your account, or try again tomorrow"),
        (r"malformed access key id",
         "at Backblaze, create an application key, because the master key does not work here: its keyID is for AWS_ACCESS_KEY_ID, "
         "and its applicationKey for AWS_SECRET_ACCESS_KEY"),
        (r"region[^<]{0,60} is wrong; expecting ['\"]([\w-]+)",
         r"add the region of the bucket to the location: `region=\1`"),
        (r"region name[^<]{0,60} is not valid\. must be one of:[^<]*\bauto\b", "write `region=auto` in the location"),
    )
)  # fmt: skip
_FULL = re.compile(r"(?:storage cap|quota) exceeded", re.IGNORECASE)
"""Backblaze also has daily caps for downloads and transactions. Nothing may be deleted because of them."""


def step_for(text: str) -> str:
    """The next step for the answer in an error text of obstore; empty if the message is not known."""
    answer = _answer(text)
    return next((found.expand(step) for pattern, step in _STEPS if (found := pattern.search(answer))), "")


def is_about_quota(text: str) -> bool:
    """Whether the server refuses because a quota is used up. Some services send the code for a missing permission."""
    return _FULL.search(_answer(text)) is not None


def _answer(text: str) -> str:
    return html.unescape(text.partition(_DETAILS)[0])
