"""Two clusters of one name: told where both live, and never where one took the other's place."""

from datetime import timedelta

import pytest

from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.points.name_conflicts import conflicting_clusters
from tests.support.backups.sample_repository import SampleRepository, small_history


def told(clusters: str, *, pause: timedelta = timedelta(0), readable: bool = True) -> str:
    """What is said of points of these clusters, a letter each, and of another one after a pause; `-` is a point without an id."""
    repo, cluster = SampleRepository(), small_history()
    for each in clusters:
        if each == "|":
            repo.now += pause
            continue
        repo.described = {"kind": "etcd", "endpoint": f"http://{each}:2379"} | (
            {} if each == "-" else {"cluster": each}
        )
        repo.back_up(cluster)
        repo.memory = None
    repository = repo.repository(readable=readable)
    return conflicting_clusters(repository, read_catalogue(repository).points)


@pytest.mark.parametrize("clusters", ["", "a", "aaa", "aabb", "a-a", "ab-b", "abc"])
def test_a_restored_cluster_and_several_hosts_of_one_cluster_are_not_a_name_conflict(clusters: str) -> None:
    assert told(clusters) == ""


def test_two_running_clusters_with_one_name_are_reported_to_readers_with_a_key() -> None:
    assert told("aaba") == "a at http://a:2379 and b at http://b:2379"
    assert told("aaba", readable=False) == ""


def test_an_old_name_conflict_gives_no_warning() -> None:
    assert told("aba|" + "a" * 10, pause=timedelta(days=4)) == ""
    assert told("aba|a", pause=timedelta(days=4)), "where backups are rare the last ten count"
