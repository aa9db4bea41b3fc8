"""A running etcd as a source, reached as an administrator does: through discovery, flags, and the commands."""

import json
import subprocess
import threading
from pathlib import Path
from unittest import mock

import pytest

from backstay import errors
from backstay.cli.app import run
from backstay.etcd import Client, ConnectionOptions
from backstay.etcd.services.kv import KV
from backstay.resolve.clusters import listens
from backstay.sources import Selection, live_history, open_direct
from backstay.sources.selection import seek_among
from backstay.text.values import NO_COMPACTION, Revision
from tests.support.etcd.etcd_process import EtcdProcess, StartEtcd, free_ports
from tests.support.harness import peers
from tests.support.harness.peers import Peer
from tests.support.kubernetes.operator_cluster import wait_for

KEYS = 2500
"""More than two pages of values."""


@pytest.fixture
def etcd(newest_peer: Peer, start_etcd: StartEtcd) -> EtcdProcess:
    return start_etcd(newest_peer)


def options(etcd: EtcdProcess) -> ConnectionOptions:
    return ConnectionOptions.of([etcd.endpoint])


@pytest.mark.extended
def test_more_keys_than_fit_a_page_are_of_one_revision(etcd: EtcdProcess) -> None:
    with Client(options(etcd)) as client:
        for number in range(KEYS):
            last = client.kv.put(b"/registry/pods/ns/%05d" % number, b"v" * (number % 7))
        with open_direct("live", connect=lambda: Client(options(etcd))) as source:
            assert source.compact_revision == NO_COMPACTION
            listing = source.keys(Selection.parse("/registry/"))
            first = next(listing)
            client.kv.put(b"/registry/pods/ns/99999", b"written while the pages are read")
            rest = list(listing)
            assert [first.key, *(entry.key for entry in rest)] == [b"/registry/pods/ns/%05d" % n for n in range(KEYS)]
            assert sum(entry.size or 0 for entry in rest) == sum(number % 7 for number in range(KEYS))
            assert source.count(Selection.parse("/registry/*/*/*"), sizes=False).keys == KEYS + 1
            client.kv.compact(last.header.revision)
            assert source.compact_revision == last.header.revision
            with pytest.raises(errors.BackstayError) as caught:
                list(source.keys(Selection.parse(""), Revision(last.header.revision - 1)))
            assert isinstance(caught.value, errors.RevisionCompacted)


def test_a_reading_of_the_history_has_no_thread_that_its_end_must_wait_for(etcd: EtcdProcess) -> None:
    """The garbage collector may end an abandoned reading while it holds a lock that `Thread.join` needs."""
    with Client(options(etcd)) as client:
        last = client.kv.put(b"/a", b"1").header.revision
        with client.watch(b"/a", start_revision=last) as watcher:
            next(watcher)
        threads = set(threading.enumerate())
        stored = live_history.records(client, b"/a", b"", last, NO_COMPACTION)
        new = live_history.follow(client, b"/a", b"", Revision(last - 1), seconds=60)
        assert [next(reading).item.value for reading in (stored, new)] == [b"1", b"1"]
        assert set(threading.enumerate()) <= threads
        assert list(stored) == []
        assert list(live_history.follow(client, b"/a", b"", last, seconds=0.1)) == []


def test_the_history_is_whole_although_etcd_reports_its_progress_too_early(
    start_etcd: StartEtcd, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With much history, etcd needs longer for its first events than the pause between two requests."""
    monkeypatch.setattr(live_history, "_ASK_SECONDS", 0.001)
    with Client(options(start_etcd(peers.peer("3.5.1")))) as client:
        compacted = client.kv.put(b"/deleted", b"0").header.revision
        for value in (b"1", b"2", b"3"):
            client.kv.put(b"/changed", value)
        last = client.kv.delete_range(b"/deleted").header.revision
        client.kv.compact(compacted)
        for key, values in [(b"/changed", [b"1", b"2", b"3"]), (b"/deleted", [b"0", b""]), (b"/never", [])] * 3:
            assert [each.item.value for each in live_history.records(client, key, b"", last, compacted)] == values


@pytest.mark.parametrize(("room", "single_reads"), [(1 << 20, 0), (1, 70)], ids=["with room", "without room"])
def test_the_values_at_the_compact_revision_are_read_in_pages_or_only_where_they_are_sought(
    etcd: EtcdProcess, monkeypatch: pytest.MonkeyPatch, room: int, single_reads: int
) -> None:
    monkeypatch.setattr(live_history, "_AHEAD_BYTES", room)
    written = [(b"/%03d" % number, b"%d" % number) for number in reversed(range(120))]
    with Client(options(etcd)) as client:
        for key, value in written:
            last = client.kv.put(key, value).header.revision
        client.kv.compact(last)
        with mock.patch.object(KV, "get", autospec=True, side_effect=KV.get) as get:
            stored = live_history.records(client, b"/", b"0", last, last)
            assert [(each.item.key, each.item.value) for each in stored] == written
            assert get.call_count == single_reads
            sought = live_history.records(client, b"/", b"0", last, last, seek=seek_among([b"/007"]))
            assert [each.item.value for each in sought] == [b"7"]
            assert get.call_count == single_reads + 1


def test_the_commands_read_the_etcd_that_a_unit_of_this_host_describes(
    etcd: EtcdProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    etcd.etcdctl("put", "/registry/namespaces/default", "value")
    unit = tmp_path / "host/etc/systemd/system/etcd.service"
    unit.parent.mkdir(parents=True)
    unit.write_text(f"[Service]\nExecStart=/usr/bin/etcd --listen-client-urls={etcd.endpoint} --data-dir=/srv\n")
    environment = {"BACKSTAY_HOST_ROOT": str(tmp_path / "host")}
    assert run(["keys", "live", "-o", "json"], environment) == 0
    captured = capsys.readouterr()
    assert [each["key"] for each in json.loads(captured.out)] == ["/registry/namespaces/default"]
    assert "found systemd unit" not in captured.err
    assert run(["keys", "live", "-v"], environment) == 0
    assert f"found systemd unit ({unit}) at {etcd.endpoint}, data in " in capsys.readouterr().err
    assert run(["endpoint", "status", "--cluster", "-v"], environment) == 0
    assert capsys.readouterr().err.count("found systemd unit") == 1
    assert run(["get", "live", "/registry/namespaces/default", "-o", "json", "--quiet"], environment) == 0
    captured = capsys.readouterr()
    assert (json.loads(captured.out)["text"], captured.err) == ("value", "")
    assert run(["get", "live", "/nope", "--endpoints", etcd.endpoint], environment) == 1


def test_the_data_directory_of_a_running_member_is_refused(
    etcd: EtcdProcess, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["keys", str(etcd.data_dir)], {}) == 9
    assert "code: directory-in-use" in capsys.readouterr().err
    assert run(["keys", str(etcd.data_dir / "member/snap/db")], {}) == 9
    assert "code: directory-in-use" in capsys.readouterr().err


def test_the_history_ends_behind_a_proxy_that_reports_no_progress(
    etcd: EtcdProcess, newest_peer: Peer, tmp_path: Path
) -> None:
    address = f"127.0.0.1:{free_ports(1)[0]}"
    proxied = ConnectionOptions.of([address])
    for key in ("/a", "/a", "/other"):
        etcd.etcdctl("put", key, "v")
    words = [newest_peer.etcd, "grpc-proxy", "start", "--endpoints", etcd.endpoint, "--listen-addr", address]
    with subprocess.Popen(words, cwd=tmp_path, stderr=subprocess.DEVNULL) as proxy:
        try:
            wait_for(lambda: listens(proxied.endpoints[0]), "the proxy does not start")
            with open_direct("live", connect=lambda: Client(proxied)) as source:
                assert [record.item.version for record in source.history(b"/a")] == [1, 2]
        finally:
            proxy.kill()


def test_keys_without_their_values_have_their_leases(etcd_peer: Peer, start_etcd: StartEtcd) -> None:
    """etcd 3.7 leaves them out, so that keys which expire would count as lasting."""
    etcd = start_etcd(etcd_peer)
    with Client(options(etcd)) as client:
        lease = client.lease.grant(600).lease_id
        client.kv.put(b"/a", b"3", lease=lease)
        client.kv.put(b"/b", b"2")
        client.kv.put(b"/c", b"1", lease=lease)
        with open_direct("live", connect=lambda: Client(options(etcd))) as source:
            leases = [(entry.key, entry.lease) for entry in source.keys(Selection(), sizes=False)]
    assert leases == [(b"/a", lease), (b"/b", 0), (b"/c", lease)]


def test_adjacent_keys_are_read_with_one_request(etcd: EtcdProcess) -> None:
    keys = [b"/registry/pods/ns/%d" % number for number in range(8)]
    with Client(options(etcd)) as client:
        for key in keys:
            client.kv.put(key, key)
    with open_direct("live", connect=lambda: Client(options(etcd))) as source:
        scattered = [keys[0], keys[5], keys[5] + b"-missing", keys[7]]
        assert [item.value for item in source.items_of(scattered)] == [keys[0], keys[5], keys[7]]
        with mock.patch.object(KV, "range", autospec=True, side_effect=KV.range) as request:
            assert [item.value for item in source.items_of(keys)] == keys
        assert request.call_count == 1
