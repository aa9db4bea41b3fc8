"""Evidence about the other side of a connection is not charged to this host."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

from backstay import errors
from backstay.cluster.peer_handshake import FailedHandshake, Fault
from backstay.doctor.facts import Facts
from backstay.doctor.probes.machine import needed_names
from backstay.doctor.repairs.etcd_start import waits_for_other_host
from backstay.etcd.connection_options import Endpoint
from backstay.etcd.health import EndpointHealth
from tests.support.incidents.doctor_units import said
from tests.unit.doctor.healthy import INSTALLATION, NOW, SERVER_CERTIFICATE, facts, health, live, log_of, member, peer

OTHER = "https://10.0.0.2:2379"
EXPIRED = FailedHandshake("https://10.0.0.2:2380", Fault.THEIR_CERTIFICATE, "certificate has expired")
THERE = "ssh 10.0.0.2 sudo backstay doctor"


def without_quorum(error: str, **changes: object) -> Facts:
    line = f'{{"caller":"rafthttp/probing_status.go:68","error":"{error}"}}'
    return facts(live=None, peers=(peer("cp2", OTHER, listens=True),), log=log_of("log", [line]), **changes)


def test_a_valid_file_outranks_a_line_in_the_log() -> None:
    assert said(without_quorum("x509: certificate has expired or is not yet valid")).cause != "certificate-expired"


def test_the_host_with_the_expired_certificate_is_named_and_no_repair_is_undone_for_it() -> None:
    of = without_quorum("x509: certificate has expired", wrong_certificates=(EXPIRED,))
    assert (said(of).proof.code, said(of).next_command) == ("peer-certificate-wrong", THERE)
    assert waits_for_other_host(of, said(of))


def test_its_own_expired_certificate_comes_first() -> None:
    own = (replace(SERVER_CERTIFICATE, not_after=NOW - timedelta(days=1)),)
    assert said(without_quorum("", wrong_certificates=(EXPIRED,), certificates=own)).cause == "certificate-expired"


def test_a_missing_name_in_the_log_is_missing_on_the_other_host() -> None:
    assert said(without_quorum("x509: certificate is valid for 10.9.0.2, not 10.0.0.2")).next_command == THERE


def test_credentials_that_one_member_accepts_are_not_blamed_for_another() -> None:
    refusing = EndpointHealth(Endpoint.parse(OTHER), problem=errors.EndpointTls("certificate has expired"))
    assert said(facts(live=live([health(), refusing]))).next_command == THERE
    assert "backstay doctor" not in said(facts(live=live([refusing]))).next_command


def test_the_names_of_the_peer_certificate_count_although_the_flags_name_no_other_member() -> None:
    own = replace(SERVER_CERTIFICATE, what="peer certificate", path=Path("peer.crt"), names=frozenset({"10.9.0.1"}))
    alone = facts(
        installation=replace(INSTALLATION, paths={"peer-cert-file": own.path}), certificates=(SERVER_CERTIFICATE, own)
    )
    grown = replace(alone, peers=(peer("cp2", OTHER),))
    connected = replace(grown, live=live([health()], (member(2), member(3, name="cp2"))))
    elsewhere = replace(grown, live=live([health()], [member(n, peer=f"https://10.9.0.{n}:2380") for n in (1, 2)]))
    moved = replace(alone, certificates=(replace(SERVER_CERTIFICATE, names=own.names), own))
    assert [bool(needed_names(of)[1].missing_names) for of in (grown, connected, moved)] == [True] * 3
    assert [bool(needed_names(of)[1].missing_names) for of in (alone, elsewhere)] == [False] * 2
