"""For tests: an etcd inside a test, a clock, certificates, and a checker for blob stores. No test framework is needed.

    from backstay.testing import Etcd

    with Etcd() as etcd:
        ...

`pytest_plugin` has the fixtures. `check_blob_store` tests your own blob store. Names are imported on first use, so that a test
loads only what it needs.
"""

from typing import TYPE_CHECKING

from backstay.runtime.lazy_imports import lazy_names

if TYPE_CHECKING:
    from backstay.testing.blob_store import ContractBroken as ContractBroken
    from backstay.testing.blob_store import check_blob_store as check_blob_store
    from backstay.testing.certificates import Certificates as Certificates
    from backstay.testing.clock import SteppingClock as SteppingClock
    from backstay.testing.etcd import Etcd as Etcd

_HOMES = {
    "Certificates": "certificates",
    "ContractBroken": "blob_store",
    "Etcd": "etcd",
    "SteppingClock": "clock",
    "check_blob_store": "blob_store",
}
__all__ = sorted(_HOMES)  # pyright: ignore[reportUnsupportedDunderAll]
__getattr__ = lazy_names(__name__, _HOMES)
