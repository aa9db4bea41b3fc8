"""`doctor` knows the backups of the etcd that it examines, however it has found that etcd."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pytest

from backstay.host import LocalHost, Process
from backstay.resolve.clusters import reach
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.recovery import doctor_search


@pytest.mark.parametrize("is_configured", [True, False])
@pytest.mark.parametrize("way", ["named", "usual address", "process"])
def test_an_etcd_without_an_installation_has_its_own_backups_and_no_others(
    way: str, is_configured: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    url = "http://127.0.0.1:2379" if way == "usual address" else "http://127.0.0.1:5879"
    process = Process(7, "etcd", ("etcd", f"--listen-client-urls={url}"), 0, variables={"PWD": "/srv"})
    monkeypatch.setattr(LocalHost, "processes", lambda _: (process,) * (way == "process"))
    monkeypatch.setattr(doctor_search, "reach", partial(reach, listens=lambda _: way == "usual address"))
    monkeypatch.setattr("backstay.host.discovery.listen_addresses.addresses_with_server", lambda _: [])
    monkeypatch.chdir(tmp_path)
    (tmp_path / "near").mkdir()
    (tmp_path / "near/backstay.json").touch()
    (tmp_path / "backstay.toml").write_text(f"""
        state_dir = "{tmp_path}/state"
        [repositories.near]
        location = "{tmp_path}/near"
        [clusters.own]
        endpoints = ["{url if is_configured else "http://127.0.0.1:1"}"]
        tier = "production"
        repositories = ["near"]
    """)
    connection = ConnectionSettings(endpoints=(url,) if way == "named" else None)
    search = doctor_search.search_for(connection, None, None, (), LocalHost(tmp_path), {})
    assert search.repositories == ("near",) * is_configured
