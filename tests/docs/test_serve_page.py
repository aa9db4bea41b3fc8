"""The journey of docs/guide/serve.md works for a user who has only backstay."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.support.hosts.laptop import new_laptop

PAGE = Path(__file__).parents[2] / "docs/guide/serve.md"


def test_a_store_is_backed_up_lost_and_brought_back_in_ten_commands() -> None:
    block = PAGE.read_text(encoding="utf-8").partition("```sh\n")[2].partition("```")[0]
    lines = [line.partition("#")[0].strip() for line in block.splitlines()]
    assert len(lines) <= 10
    with new_laptop() as laptop:
        url = f"http://127.0.0.1:{laptop.port}"
        for line in lines:
            match line.split()[1]:
                case "serve":
                    start = f"ETCD_LISTEN_CLIENT_URLS={url} {line.removesuffix(' &')}"
                    assert not laptop.said or laptop.printed("cd ") == f"cd {laptop.home} && {start}"
                    laptop.start(start)
                case "%1;":
                    laptop.stop()
                    shutil.rmtree(laptop.home / line.split()[-1])
                case "put" | "get" | "config":  # they would use etcd's usual port
                    laptop.type(f"{line} --endpoints {url}")
                case "doctor":
                    laptop.type(line, 4)
                case "recover":
                    assert laptop.printed("backstay") == line
                    laptop.type(f"{line} --yes")
                case _:
                    laptop.type(line)
        assert laptop.said == "color\nblue\n"
