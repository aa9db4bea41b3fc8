"""Version 0.8.0 had its own sequences after a loss. It takes turns with this one on one host, one repository and one folder."""

from __future__ import annotations

import itertools
from pathlib import Path

import pytest

from backstay.backups.plain.destination import Destination, examine, uncompared_files
from backstay.blobs.local import LocalStore
from backstay.history.retained import uncompared_points
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.repository import open_repository
from tests.support.backups.both_places import BREAK, NOT_BACK, both_places
from tests.support.samples.released_program import ReleasedProgram

_RUN = """
import os
from datetime import UTC, datetime
from backstay.cli.app import run
from backstay.cluster import etcd_binary
from backstay.runtime.clock import SystemClock

ahead = datetime.fromisoformat("{now}") - datetime.now(UTC)
SystemClock.now = lambda _: datetime.now(UTC) + ahead
etcd_binary.USUAL_PLACES = ()
run(["run", "--now"], dict(os.environ))
"""


@pytest.mark.parametrize("order", [1, -1], ids=["the release begins", "this version begins"])
def test_each_version_goes_on_with_the_holds_and_proofs_of_the_other(tmp_path: Path, order: int) -> None:
    with (
        both_places(tmp_path) as places,
        ReleasedProgram("96b878ad", tmp_path / "released", places.hosts.environment()) as old,
    ):
        versions = itertools.cycle(
            [lambda _: old.execute(_RUN.format(now=places.hosts.now())), places.run_now][::order]
        )
        places.run_now = lambda host: next(versions)(host)
        places.copy_disk("good")
        places.night()
        places.start_on(None)
        places.night()
        places.expect(BREAK, held=[1])
        places.start_on("good")
        places.put([20])
        places.compact()
        places.night()
        places.night()  # the release does not end the hold of the plain file
        places.expect()

        with places.reverted():
            places.night()
        places.night()
        places.expect(BREAK, held=[5])
        old("status", status=3)
        places.accept()

        places.delete(range(20))
        places.night()
        places.expect(BREAK, held=[6])
        places.put(range(19))
        places.night()
        places.expect(NOT_BACK, held=[6])
        places.put([19])
        places.night()
        places.expect(held=[6])
        places.hosts.wait(days=30)
        places.night()
        places.expect()

        files = examine(Destination(LocalStore(places.root / "files")))
        assert uncompared_files(files.backups, files.released) == {files.backups[-1].file.name}
        repository = open_repository(LocalStore(places.root / "near"), ())
        catalogue = read_catalogue(repository)
        assert uncompared_points(repository, catalogue) == {catalogue.points[-1].id}
