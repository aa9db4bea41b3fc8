"""Without --show-secrets, a visitor cannot find out whether a guess matches the value of a Secret."""

import base64
import json
from pathlib import Path

import pytest

from tests.support.backups.sample_repository import Cluster
from tests.support.console.console_pages import follow
from tests.support.console.console_server import served, site_of
from tests.support.kubernetes.small_cluster import made

VALUE = "correct-horse-1"
ENCODED = base64.b64encode(VALUE.encode()).decode()
NAME = "vault-entry"
SEARCHES = [
    f"objects?q={VALUE[:9]}&values=1",
    f"objects?kind=secrets&q={ENCODED[:8]}&values=1",
    f"objects?kind=secrets&q=data.password={ENCODED}",
    f"keys?q={ENCODED[:8]}&in=values",
]


@pytest.fixture(scope="module")
def snapshot(tmp_path_factory: pytest.TempPathFactory) -> Path:
    cluster = Cluster()
    secret = made("Secret", NAME, data={"password": base64.b64encode(VALUE.encode()).decode()})
    cluster.put(f"/registry/secrets/shop/{NAME}".encode(), json.dumps(secret).encode())
    return cluster.file(tmp_path_factory.mktemp("secrets") / "file")


@pytest.mark.parametrize("search", SEARCHES)
def test_no_search_reveals_a_match_in_a_secret(snapshot: Path, tmp_path: Path, search: str) -> None:
    with served(site_of(snapshot, tmp_path / "state")) as console:
        assert NAME not in follow(console, f"/file/{search}")
        assert json.loads(console.get(f"/file/{search}&as=json").body) == []


def test_with_show_secrets_the_values_are_searched(snapshot: Path, tmp_path: Path) -> None:
    with served(site_of(snapshot, tmp_path / "state", show_secrets=True)) as console:
        assert NAME in follow(console, f"/file/{SEARCHES[0]}")
        assert NAME in console.get(f"/file/{SEARCHES[0]}&as=json").body
