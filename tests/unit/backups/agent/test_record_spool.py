"""The entries that wait on a host until a repository answers."""

import json
from datetime import UTC, datetime
from pathlib import Path

from backstay.backups.agent.record_spool import RecordSpool
from backstay.durable import LocalDisk
from backstay.durable.state_directory import StateDirectory
from backstay.repository.record.entries import Entry, Kind, encode_entry


def test_a_field_of_a_later_release_does_not_empty_the_spool(tmp_path: Path) -> None:
    failure = Entry(kind=Kind.BACKUP, time=datetime(2026, 1, 1, tzinfo=UTC), result="storage-absent")
    file = StateDirectory(tmp_path).cluster("etcd").record_spool
    file.parent.mkdir(parents=True)
    file.write_text(json.dumps({"far": [{**encode_entry(failure), "added_later": 1}]}))
    RecordSpool(tmp_path, "etcd", ["far"], LocalDisk()).add([Entry(kind=Kind.BACKUP, time=failure.time)])
    assert [entry["result"] for entry in json.loads(file.read_text())["far"]] == ["storage-absent", "ok"]
