"""An EncryptionConfiguration as people and Windows save it: read as the API server reads it, or refused with line and cause.

What is expected was compared with the decoder and the validation of k8s.io/apiserver 0.37.2.
"""

import base64
from pathlib import Path

import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.resolve.decryption_keys import decryption_of

SECRET = base64.b64encode(bytes(range(32))).decode()
PLAIN = f"""apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources: [secrets]
    providers:
      - aescbc:
          keys:
            - name: key1
              secret: {SECRET}
      - identity: {{}}
"""
BLOCK = f"|\n                {SECRET[:20]}\n                {SECRET[20:]}"
KMS = "- kms: {{{}}}\n      - identity"

READ = {
    "as it is": PLAIN.encode(),
    "byte-order mark": b"\xef\xbb\xbf" + PLAIN.encode(),
    "UTF-16 of PowerShell": PLAIN.encode("utf-16"),
    "UTF-16, the other way": b"\xfe\xff" + PLAIN.encode("utf-16-be"),
    "line ends of Windows": PLAIN.replace("\n", "\r\n").encode(),
    "line ends of old Macs": PLAIN.replace("\n", "\r").encode(),
    "a secret with its line end": PLAIN.replace(SECRET, BLOCK).encode(),
    "an end of the document": (PLAIN + "---\n").encode(),
    "another document behind it": (PLAIN + "---\nkind: List\n").encode(),
}


@pytest.mark.parametrize("name", READ)
def test_files_that_the_api_server_accepts_are_read(name: str, tmp_path: Path) -> None:
    (tmp_path / "encryption.yaml").write_bytes(READ[name])
    found = decryption_of(tmp_path / "encryption.yaml")
    assert found is not None
    assert [each.names for each in found.providers("secrets")] == [("k8s:enc:aescbc:v1:key1",), ("identity",)]


@pytest.mark.parametrize("name", ["2024-12-10", "12:30:45", "a:b", "\u201ckey\u201d", "1,000"])
def test_a_name_is_the_text_that_go_takes_it_for(name: str, tmp_path: Path) -> None:
    (tmp_path / "encryption.yaml").write_text(PLAIN.replace("key1", name))
    found = decryption_of(tmp_path / "encryption.yaml")
    assert found is not None
    assert found.providers("secrets")[0].names == (f"k8s:enc:aescbc:v1:{name}",)


@pytest.mark.parametrize(
    "kms",
    ["name: 'a:b', endpoint: 'unix:/run/k.sock'", "apiVersion: v2, name: a, endpoint: 'unix:///@k', timeout: 1m30s"],
)
def test_a_plugin_is_named_as_the_api_server_takes_it(kms: str, tmp_path: Path) -> None:
    (tmp_path / "encryption.yaml").write_text(PLAIN.replace("- identity", KMS.format(kms)))
    assert decryption_of(tmp_path / "encryption.yaml") is not None


REFUSED: dict[str, tuple[str, str, int, str]] = {
    "a tab": ("      - aescbc", "\t- aescbc", 6, "a tab"),
    "a no-break space": ("- identity", "-\u00a0identity", 10, "a no-break space"),
    "a fence of Markdown": ("apiVersion", "```yaml\napiVersion", 1, "a Markdown code fence"),
    "a number for a name": ("key1", "010", 8, "an unquoted number"),
    "a yes for a name": ("key1", "yes", 8, "an unquoted boolean"),
    "a field in capitals": ("aescbc", "AESCBC", 6, "`AESCBC` is not a known field"),
    "a resource in capitals": ("[secrets]", "[Secrets]", 4, "lowercase and plural"),
    "a field twice": ("kind: ", "kind: X\nkind: ", 3, "twice"),
    "an empty identity": ("identity: {}", "identity:", 10, "exactly one provider"),
    "an empty entry": ("  - resources", "  -\n  - resources", 4, "is empty"),
    "an empty secret": (SECRET, "", 9, "missing or empty"),
    "a variable": (SECRET, "${KEY}", 9, "not valid base64"),
    "a blank in the secret": (SECRET, f"'{SECRET} '", 9, "not valid base64"),
    "a masked resource": ("[secrets]", "['*.*']\n    providers: [identity: {}]\n  - resources: [secrets]", 6, "already matched"),
    "another kind": ("EncryptionConfiguration", "Deployment", 1, "not an EncryptionConfiguration"),
}  # fmt: skip


@pytest.mark.parametrize("name", REFUSED)
def test_files_that_the_api_server_refuses_are_refused_with_line_and_cause(name: str, tmp_path: Path) -> None:
    old, new, line, cause = REFUSED[name]
    path = tmp_path / "encryption.yaml"
    path.write_text(PLAIN.replace(old, new, 1))
    with pytest.raises(BackstayError) as raised:
        decryption_of(path)
    assert isinstance(raised.value, errors.EncryptionConfigInvalid)
    assert f"{path}:{line}" in raised.value.where
    assert cause in raised.value.why
    assert SECRET not in f"{raised.value} {raised.value.next_step}"
