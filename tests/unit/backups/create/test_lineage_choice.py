"""The lineage of a backup whose data continues the last one."""

from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from backstay.backups.create.lineage_choice import lineage_change
from backstay.history.fingerprint import fingerprint_of
from backstay.history.last_backups import LastBackup, Memory
from backstay.history.ledger import Compared
from backstay.repository.lineage.lineage_ids import lineage_id
from backstay.snapshot.opened import open_file
from tests.support.backups.sample_repository import small_history

NOW = datetime(2030, 1, 1, tzinfo=UTC)


@pytest.mark.parametrize("first", [lineage_id(b"seed", "a"), lineage_id(b"seed", "")], ids=["tagged", "untagged"])
def test_hosts_share_a_lineage_only_while_they_share_a_cluster_id(first: str, tmp_path: Path) -> None:
    with open_file(small_history().file(tmp_path / "db")) as store:
        state = fingerprint_of(store)

    def next_lineage(cluster_id: str, *lineages: str) -> str:
        remembered = [
            LastBackup(id=f"{lineage}-1", name="", cluster="eu", location="", time=NOW, members=(), state=state)
            for lineage in lineages
        ]
        remembered[0] = replace(remembered[0], cluster_id="a")
        new = replace(remembered[-1], id="", cluster_id=cluster_id)
        change = lineage_change(Compared(new=new, memory=Memory(remembered), last=remembered[-1]), "near", 0.5)
        return change.lineage if change.reason else lineages[-1]

    second = next_lineage("b", first)
    assert len({first, second, next_lineage("c", first)}) == 3
    assert next_lineage("a", first) == next_lineage("", first) == first
    assert next_lineage("b", first) == next_lineage("b", first, second) == second
    assert next_lineage("a", first, second) == first
