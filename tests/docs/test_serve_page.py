"""The journey of docs/guide/serve.md works for a user who has only backstay."""

import shutil
from pathlib import Path

from tests.support.hosts.workstation import new_workstation

PAGE = Path(__file__).parents[2] / "docs/guide/serve.md"


def test_a_store_is_backed_up_lost_and_brought_back_in_ten_commands() -> None:
    block = PAGE.read_text().partition("```sh\n")[2].partition("```")[0]
    lines = [line.partition("#")[0].strip() for line in block.splitlines()]
    assert len(lines) <= 10
    with new_workstation() as workstation:
        url = f"http://127.0.0.1:{workstation.port}"
        for line in lines:
            match line.split()[1]:
                case "serve":
                    start = f"ETCD_LISTEN_CLIENT_URLS={url} {line.removesuffix(' &')}"
                    assert not workstation.said or workstation.printed("cd ") == f"cd {workstation.home} && {start}"
                    workstation.start(start)
                case "%1;":
                    workstation.stop()
                    shutil.rmtree(workstation.home / line.split()[-1])
                case "put" | "get" | "config":  # they would use etcd's usual port
                    workstation.type(f"{line} --endpoints {url}")
                case "doctor":
                    workstation.type(line, 4)
                case "recover":
                    assert workstation.printed("backstay") == line
                    workstation.type(f"{line} --yes")
                case _:
                    workstation.type(line)
        assert workstation.said == "color\nblue\n"
