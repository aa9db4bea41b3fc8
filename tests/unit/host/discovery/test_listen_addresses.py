"""Servers of this host are found where they listen."""

import socket
from pathlib import Path

from backstay.host.discovery.listen_addresses import addresses_with_server


def test_a_server_is_found_at_its_own_address_only(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.5", 0)) as server:
        port = server.getsockname()[1]
        assert addresses_with_server(port) == (f"127.0.0.5:{port}",)
    assert addresses_with_server(port) == ()
    assert addresses_with_server(port, tmp_path) == ()


def test_an_ipv6_address_is_written_with_brackets(tmp_path: Path) -> None:
    line = "   0: 000080FE00000000FF00AA02FE0A0B0C:094B 00000000000000000000000000000000:0000 0A 00000000:00000000"
    (tmp_path / "tcp6").write_text(f"  sl  local_address\n{line}\n")
    assert addresses_with_server(2379, tmp_path) == ("[fe80::2aa:ff:c0b:afe]:2379",)
