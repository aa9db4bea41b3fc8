"""Calls to key services that never leave this host: credentials and addresses that cannot be."""

import traceback

import pytest

from backstay import errors
from backstay.crypto.key_services.aws_kms import AwsKms
from backstay.crypto.key_services.vault import VaultTransit
from backstay.crypto.key_slots import SlotContext
from backstay.crypto.object_encryption import EpochId
from backstay.errors import BackstayError
from backstay.runtime.clock import SystemClock

CONTEXT = SlotContext("0" * 32, EpochId(0, bytes(8)))
TOKEN = "planted-canary"


def test_a_token_that_no_header_can_hold_is_refused_and_never_shown() -> None:
    """`http.client` quotes an invalid header in its `ValueError`."""
    environment = {"VAULT_TOKEN": f"{TOKEN}\nmore"}
    vault = VaultTransit("vault:http://127.0.0.1:9/transit/k", environment, SystemClock())
    with pytest.raises(BackstayError) as raised:
        vault.wrap(b"key", CONTEXT)
    assert isinstance(raised.value, errors.KeyServiceFailed)
    assert TOKEN not in "".join(traceback.format_exception(raised.value))


@pytest.mark.parametrize("address", ["http://127.0.0.1:99999", "https://[zz"])
def test_an_address_that_cannot_be_is_no_recipient(address: str) -> None:
    with pytest.raises(BackstayError) as raised:
        VaultTransit(f"vault:{address}/transit/k", {}, SystemClock())
    assert isinstance(raised.value, errors.RecipientInvalid)


def test_a_malformed_aws_variable_is_named_before_kms_is_called() -> None:
    variables = {
        "AWS_ACCESS_KEY_ID": "key",
        "AWS_SECRET_ACCESS_KEY": f"{TOKEN}\n",
        "AWS_ENDPOINT_URL": "http://127.0.0.1:9",
    }
    kms = AwsKms("aws-kms:arn:aws:kms:eu-west-1:111122223333:key/k", variables, SystemClock())
    with pytest.raises(errors.KeyServiceDenied, match="AWS_SECRET_ACCESS_KEY ends with a line break") as raised:
        kms.wrap(b"key", CONTEXT)
    assert TOKEN not in "".join(traceback.format_exception(raised.value))
