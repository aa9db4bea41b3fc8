"""Makes the fact sheet of one host. Units, static pods, containers, the Jobs of a StatefulSet and --endpoints all come here."""

from backstay.doctor.facts import Facts
from backstay.doctor.sheet import api_server, data, load, members, process
from backstay.doctor.sheet.cells import FactSheet


def sheet_of(facts: Facts, host: str = "") -> FactSheet:
    """`host` names the column of this host if it has no member."""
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
