"""Every address that a command line names is found, however it is written."""

from pathlib import Path

import pytest

from backstay.lab.isolation.addresses import of_client, of_server

ASKED = {
    "get a --endpoints https://[::1]:2380,b": ["::1:2380", "b:2379"],
    "get a --endpoints=unix:///run/etcd.sock": ["/run/etcd.sock:0"],
    "get a --discovery-srv=example.org": ["example.org:2379"],
    "make-mirror --prefix /a 127.0.0.1:2379": ["127.0.0.1:2379"],
    "put link http://10.0.0.1:80": [],
}
SERVED = {
    "--initial-cluster=a=http://127.0.0.1:1,b=http://b:2 --listen-client-urls http://:3": ["127.0.0.1:1", "b:2", ":3"],
    "--discovery=https://discovery.example/abc --discovery-srv example.org": [
        "discovery.example:2379",
        "example.org:2379",
    ],
    "gateway start --endpoints=10.0.0.1:2379": ["10.0.0.1:2379"],
    "--listen-client-urls=unix://client:0 --advertise-client-urls=unix://client:0": [],
    "--etcd-servers=127.0.0.1:2379 --data-dir=/var/lib/etcd --heartbeat-interval=100": ["127.0.0.1:2379"],
}


@pytest.mark.parametrize("typed", ASKED)
def test_whom_a_client_would_ask(typed: str) -> None:
    assert [f"{each.host}:{each.port}" for each in of_client(typed.split(), {})] == ASKED[typed]


@pytest.mark.parametrize("typed", SERVED)
def test_where_a_server_would_listen_and_look(typed: str) -> None:
    assert [f"{each.host}:{each.port}" for each in of_server(typed.split(), {})] == SERVED[typed]


def test_addresses_in_the_environment_and_in_a_file_count_too(tmp_path: Path) -> None:
    assert [each.host for each in of_client(["get", "a"], {"ETCDCTL_ENDPOINTS": "a:1", "ETCD_NAME": "b:1"})] == ["a"]
    configuration = tmp_path / "etcd.yaml"
    configuration.write_text("name: one\ninitial-cluster: 'one=http://10.0.0.1:2380'\n")
    assert [each.host for each in of_server([f"--config-file={configuration}"], {})] == ["10.0.0.1"]
