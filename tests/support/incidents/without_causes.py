"""Runs `doctor` with its root-cause rules disabled: `python -m tests.support.incidents.without_causes doctor`."""

from collections.abc import Iterator
from contextlib import contextmanager
from unittest import mock

from backstay.__main__ import main


@contextmanager
def without_causes() -> Iterator[None]:
    with (
        mock.patch("backstay.doctor.rules.RULES", ()),
        mock.patch("backstay.doctor.signatures.OF_ETCD", ()),
        mock.patch("backstay.doctor.vitals.diagnosed_causes.find_causes", return_value=[]),
        # Individual findings also have remedies.
        mock.patch("backstay.cli.output.diagnosis.is_needed", return_value=True),
    ):
        yield


if __name__ == "__main__":
    with without_causes():
        main()
