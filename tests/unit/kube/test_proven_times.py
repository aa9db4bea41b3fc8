"""A record that was written later can carry an older time, which then dates nothing."""

import json
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from backstay.kube.history.revisions import revisions_of, without_last_applied
from backstay.kube.objects import open_objects, revision_times
from backstay.kube.objects.revision_times import Moments, moments_around, revision_at
from backstay.sources import open_direct
from backstay.text.values import Revision
from tests.unit.kube.kubernetes_values import write_store

Write = tuple[bytes, bytes | None]


def at(time: str) -> str:
    return f"2027-01-04T{time}:00Z"


def write(key: str, kind: str, version: str = "v1", metadata: Any = None, **body: Any) -> Write:
    _, namespace, name = key.split("/")
    named = {"name": name, "namespace": namespace, **(metadata or {})}
    content = {"apiVersion": version, "kind": kind, "metadata": named, **body}
    return f"/registry/{key}".encode(), json.dumps(content).encode()


def lease(time: str, name: str = "cp1") -> Write:
    return write(f"leases/nodes/{name}", "Lease", "coordination.k8s.io/v1", spec={"renewTime": at(time)})


SECRET = write("secrets/shop/db", "Secret")
OLD_TIMES = {
    "a series of events": write("events/shop/waiting", "Event", eventTime=at("11:00")),
    "a lease that is edited": lease("11:00", "dead"),
}


@pytest.mark.parametrize("later", OLD_TIMES.values(), ids=list(OLD_TIMES))
def test_an_old_time_in_a_later_record_dates_no_revision(later: Write, tmp_path: Path) -> None:
    writes = [lease("11:00", "dead"), SECRET, lease("12:00"), (SECRET[0], None), later, later, lease("12:01")]
    with open_objects(open_direct(str(write_store(tmp_path / "a.db", writes)))) as objects:
        assert moments_around(objects, [Revision(5)]) == {5: Moments(at("12:00"), at("12:01"))}
        assert revision_at(objects, datetime(2027, 1, 4, 11, 30, tzinfo=UTC)) == 3


@pytest.mark.parametrize("nearby", range(1, 6))
def test_reading_only_the_nearby_revisions_gives_the_same_times(
    nearby: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(revision_times, "_NEARBY_REVISIONS", nearby)
    edit = lease("12:00", "dead")
    writes = [edit, SECRET, lease("12:00"), SECRET, (SECRET[0], None), edit, lease("12:01")]
    with open_objects(open_direct(str(write_store(tmp_path / "a.db", writes)))) as objects:
        assert moments_around(objects, [Revision(6)]) == {6: Moments(at("12:00"), at("12:01"))}


def test_the_history_shows_each_change_once_and_no_time_that_a_restore_has_written_again(tmp_path: Path) -> None:
    def applied(value: str, time: str) -> Write:
        metadata = {
            "annotations": {"kubectl.kubernetes.io/last-applied-configuration": value},
            "managedFields": [{"manager": "kubectl", "time": at(time)}],
        }
        return write("configmaps/shop/app", "ConfigMap", metadata=metadata, data={"v": value})

    writes = [applied("good", "10:00"), applied("bad", "12:00"), applied("good", "10:00")]
    with open_objects(open_direct(str(write_store(tmp_path / "a.db", writes)))) as objects:
        _, bad, restored = revisions_of((past.revision, past.object) for past in objects.versions(writes[0][0]))
    assert (bad.time, restored.time) == (at("12:00"), "")
    assert [field.path for field in without_last_applied(bad.fields)] == ["data.v"]
