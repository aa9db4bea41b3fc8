"""For tests: an etcd inside a test, a clock, certificates, and a checker for blob stores. No test framework is needed.

    from backstay.testing import Etcd

    with Etcd() as etcd:
        ...

`pytest_plugin` has the fixtures. `check_blob_store` tests your own blob store. Names are imported on first use, so that a test
loads only what it needs.
"""

lazy from backstay.testing.blob_store import ContractBroken, check_blob_store
lazy from backstay.testing.certificates import Certificates
lazy from backstay.testing.clock import SteppingClock
lazy from backstay.testing.etcd import Etcd

__all__ = ["Certificates", "ContractBroken", "Etcd", "SteppingClock", "check_blob_store"]
