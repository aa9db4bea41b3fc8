"""All TLS clients get their context from one function, which accepts the same CAs as curl and Go."""

import re
import ssl
from pathlib import Path

import pytest

import backstay
from backstay.https.tls import Trust, client_context


@pytest.mark.parametrize("trust", Trust)
def test_a_ca_needs_no_key_usage_and_verification_is_only_disabled_on_request(trust: Trust) -> None:
    context = client_context(trust=trust)
    assert not context.verify_flags & ssl.VERIFY_X509_STRICT
    assert (context.verify_mode == ssl.CERT_REQUIRED) == context.check_hostname == (trust is not Trust.ANY)


def test_no_other_module_builds_a_client_context() -> None:
    root = Path(backstay.__file__).parent
    builds = re.compile(r"create_default_context\(|PROTOCOL_TLS_CLIENT|urlopen\(|PoolManager\(")
    found = {str(file.relative_to(root)) for file in root.rglob("*.py") if builds.search(file.read_text())}
    # A pool receives its context from the caller, and the lab's script must run without backstay.
    assert found == {"https/tls.py", "https/pools.py", "lab/tools/api_server.py"}
