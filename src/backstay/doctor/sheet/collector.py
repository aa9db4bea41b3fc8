"""Build the fact sheet for one host. The same code handles systemd units, static pods, containers, StatefulSet Jobs and
`--endpoints`.
"""

from backstay.doctor.facts import Facts
from backstay.doctor.sheet import api_server, data, load, members, process
from backstay.doctor.sheet.cells import FactSheet


def sheet_of(facts: Facts, host: str = "") -> FactSheet:
    """Build the fact sheet from one host's facts. `host` is used as the column name if the host has no etcd member."""
    own = members.own_name(facts) or host or "this host"
    cells = [*members.member_cells(facts, own), *api_server.api_server_cells(facts, own)]
    if facts.has_own_etcd or members.is_own_host(facts):
        cells += process.process_cells(facts, own)
        cells += data.data_cells(facts, own)
    cells += data.quota_cells(facts, own)
    for member in facts.vitals:
        cells += load.load_cells(member, facts.vitals)
        cells += process.start_cells(member)
    cells += load.probe_cells(facts, own)
    return FactSheet.of(cells)
