"""A service must keep working after the package has been upgraded or its files have become unreadable."""

import subprocess
import sys

import pytest

_PROGRAM = """
import sys
import backstay.daemon.service
from backstay.runtime.eager_imports import resolve_lazy_imports

assert "backstay.doctor.vitals.symptoms" not in sys.modules
resolve_lazy_imports()
print(*sys.modules)
"""


@pytest.mark.slow
def test_a_service_loads_its_jobs_in_advance_but_no_unused_storage_driver() -> None:
    loaded = set(subprocess.check_output([sys.executable, "-c", _PROGRAM], text=True).split())
    assert {
        "backstay.backups.create.create",
        "backstay.backups.retention.sweep",
        "backstay.doctor.vitals.symptoms",
    } <= loaded
    assert not loaded & {"asyncssh", "botocore", "grpc", "obstore"}
