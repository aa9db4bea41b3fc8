"""Test utilities: a disposable etcd server, a fake clock, TLS certificates and a conformance check for blob stores. No
test framework is required.

    from backstay.testing import Etcd

    with Etcd() as etcd:
        ...

`pytest_plugin` provides pytest fixtures, and `check_blob_store` tests a custom blob store. Names are imported lazily so
that a test loads only what it needs.
"""

lazy from backstay.testing.blob_store import ContractBroken, check_blob_store
lazy from backstay.testing.certificates import Certificates
lazy from backstay.testing.clock import SteppingClock
lazy from backstay.testing.etcd import Etcd

__all__ = ["Certificates", "ContractBroken", "Etcd", "SteppingClock", "check_blob_store"]
