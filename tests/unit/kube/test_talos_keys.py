"""Talos' machine configuration serves as an EncryptionConfiguration."""

import base64
import json

import pytest
import yaml

from backstay.backups.companions.paths import has_encryption_keys
from backstay.kube.encryption.talos import as_encryption_configuration
from tests.support.kubernetes.encrypted_values import configuration

SECRET = base64.b64encode(b"a" * 32).decode()
DOCUMENT = f"kind: KubeEtcdEncryptionConfig\nconfig: {configuration('aescbc:own:a', 'identity')}"


@pytest.mark.parametrize(
    ("text", "key"),
    [
        (f"cluster:\n  secretboxEncryptionSecret: {SECRET}\n---\nkind: HostnameConfig", "secretbox:key2:a"),
        (f"cluster:\n  aescbcEncryptionSecret: {SECRET}", "aescbc:key1:a"),
        (f"cluster: {{}}\n---\n{DOCUMENT}", "aescbc:own:a"),
    ],
)
def test_each_key_gets_the_name_that_talos_gives_it(text: str, key: str) -> None:
    assert has_encryption_keys("other", text.encode())
    assert yaml.safe_load(as_encryption_configuration(text)) == json.loads(configuration(key, "identity"))


@pytest.mark.parametrize("text", [configuration("identity"), "# aescbcEncryptionSecret: x", "EncryptionSecret: ["])
def test_any_other_text_stays_as_it_is(text: str) -> None:
    assert as_encryption_configuration(text) == text
