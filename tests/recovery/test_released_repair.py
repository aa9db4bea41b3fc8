"""A repair by version 0.3.0 can be undone. In its golden journal, ROOT stands for the root of the host."""

import json
from pathlib import Path

import pytest

from tests.support.incidents.followed_advice import DOCTOR
from tests.support.incidents.generated_incidents import Incident, staged

GOLDEN = Path(__file__).resolve().parents[1] / "data" / "recover" / "repair-994594d4.jsonl"
CLIENT_PORT, PEER_PORT = ":31942", ":19201"


@pytest.mark.integration
def test_the_repair_of_a_release_is_undone(tmp_path: Path) -> None:
    with staged(Incident("unit", 1, "3.5.1"), tmp_path) as site:
        host, ports = site.subject, site.subject.plane.ports
        journal = GOLDEN.read_text().replace(CLIENT_PORT, f":{ports.client}").replace(PEER_PORT, f":{ports.peer}")
        journal = journal.replace("ROOT", str(host.root))
        host.write("/var/lib/backstay/repair/0001-20261227T054916Z/journal.jsonl", journal)
        edit = json.loads(journal.splitlines()[0])["plan"]["steps"][0]
        Path(edit["path"]).write_text(edit["after"])
        printed = host.backstay(*DOCTOR, "--undo", "--yes")
        assert Path(edit["path"]).read_text() == edit["before"], printed
