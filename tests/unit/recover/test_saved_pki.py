"""Which files change when the saved keys come back, and that no interruption loses one."""

import shutil
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import trustme

from backstay.durable import LocalDisk
from backstay.host import LocalHost
from backstay.https.certificate_names import alternative_names
from backstay.recover.host.lockout import HostEvidence, Lockout, PkiWish
from backstay.recover.host.pki_change import change_to_saved
from backstay.recover.host.plan import PkiAction
from backstay.recover.host.relocation import Relocation
from backstay.recover.host.saved_pki import SavedControlPlane, SavedPki, awaited_pki
from backstay.recover.journal_lines import DIRECTORY, NAME
from backstay.recover.sources.authority import certificates_in
from backstay.runtime.clock import SystemClock
from tests.support.faults.faulty_disk import CountingDisk
from tests.support.hosts.cluster_keys import ADMIN_CONF, CA, KUBELET, SERVER, ClusterKeys, read_files, write_files

NOW = datetime.now(UTC)
OLD, NEW = ClusterKeys(), ClusterKeys()
SAVED, PRESENT = OLD.files(), NEW.files()
CA_KEY, TOKEN_KEY = CA.replace(".crt", ".key"), "/etc/kubernetes/pki/sa.key"
OF_KUBELET = KUBELET.format(id(NEW))


def without(files: dict[str, bytes], *paths: str) -> dict[str, bytes]:
    return {path: content for path, content in files.items() if path not in paths}


def test_the_host_of_the_backup_gets_its_saved_files_and_its_kubelet_a_new_signature() -> None:
    changed = dict(change_to_saved(SAVED, PRESENT, NOW).files)
    assert OLD.has_signed(changed.pop(OF_KUBELET))
    assert changed == without(SAVED, KUBELET.format(id(OLD)))


def test_another_host_keeps_its_names_and_its_private_keys() -> None:
    present = NEW.files("cp2", port=6444)
    changed = change_to_saved(SAVED, present, NOW).files
    (before,), (after,) = certificates_in(present[SERVER]), certificates_in(changed[SERVER])
    assert after.public_key() == before.public_key()
    assert set(alternative_names(before)) <= set(alternative_names(after))
    assert OLD.has_signed(changed[SERVER]) and OLD.has_signed(changed[ADMIN_CONF])
    assert SERVER.replace(".crt", ".key") not in changed
    assert b"127.0.0.1:6444" in changed[ADMIN_CONF]
    assert change_to_saved(SAVED, {**present, **changed}, NOW).files == {}


def test_a_saved_certificate_that_is_about_to_expire_stays_away() -> None:
    changed = change_to_saved(OLD.files(not_after=NOW + timedelta(days=2)), PRESENT, NOW).files
    assert next(certificates_in(changed[SERVER])).not_valid_after_utc > NOW + timedelta(days=30)


def test_a_ca_whose_key_is_not_in_the_backup_stays_with_all_its_certificates() -> None:
    change = change_to_saved(without(SAVED, CA_KEY), PRESENT, NOW)
    assert (change.left, sorted(change.files)) == ((CA,), [TOKEN_KEY, TOKEN_KEY.replace(".key", ".pub")])


def test_nothing_changes_during_a_rotation_or_with_the_same_keys() -> None:
    both = {CA: PRESENT[CA] + SAVED[CA], TOKEN_KEY: SAVED[TOKEN_KEY]}
    assert change_to_saved(SAVED, {**PRESENT, **both}, NOW).files == {}
    assert change_to_saved(SAVED, OLD.files(), NOW).files == {}


def test_the_ca_of_etcd_is_restored_too() -> None:
    def of_etcd(authority: trustme.CA) -> dict[str, bytes]:
        return {"/etc/etcd/ca.crt": authority.cert_pem.bytes(), "/etc/etcd/ca.key": authority.private_key_pem.bytes()}

    saved = of_etcd(trustme.CA())
    present = of_etcd(trustme.CA())
    assert change_to_saved(saved, present, NOW).files == saved
    assert saved.items() <= change_to_saved(SAVED | saved, PRESENT | present, NOW).files.items()


def certificate_files(path: str, certificate: trustme.LeafCert) -> dict[str, bytes]:
    return {
        path: certificate.cert_chain_pems[0].bytes(),
        path.replace(".crt", ".key"): certificate.private_key_pem.bytes(),
    }


@pytest.mark.parametrize("days", [-1, 20, 365])
def test_a_reissued_certificate_keeps_the_saved_names_and_adds_the_new_ones(days: int) -> None:
    old = OLD.authority.issue_cert(
        "api.example.org", common_name="kube-apiserver", not_after=NOW + timedelta(days=days)
    )
    changed = change_to_saved(SAVED | certificate_files(SERVER, old), PRESENT, NOW).files
    (certificate,) = certificates_in(changed[SERVER])
    assert {str(name.value) for name in alternative_names(certificate)} == {"api.example.org", "127.0.0.1", "cp1"}
    assert OLD.has_signed(changed[SERVER])
    assert certificate.not_valid_after_utc > NOW + timedelta(days=30)


def test_a_reissued_certificate_has_the_saved_group_because_the_data_may_lack_a_newer_binding() -> None:
    path = "/etc/kubernetes/pki/apiserver-kubelet-client.crt"
    name = "kube-apiserver-kubelet-client"
    old = OLD.authority.issue_cert(name, common_name=name, organization_name="system:masters", not_after=NOW)
    new = NEW.authority.issue_cert(name, common_name=name)
    changed = change_to_saved(SAVED | certificate_files(path, old), PRESENT | certificate_files(path, new), NOW).files
    (certificate,) = certificates_in(changed[path])
    assert "O=system:masters" in certificate.subject.rfc4514_string()
    assert certificate.not_valid_after_utc > NOW


def test_saved_subjects_get_the_name_of_this_node() -> None:
    peer = "/etc/kubernetes/pki/etcd/peer.crt"
    kubelet = "/etc/kubernetes/pki/kubelet.crt"

    def files(keys: ClusterKeys, name: str) -> dict[str, bytes]:
        return {
            **keys.files(name),
            **certificate_files(peer, keys.authority.issue_cert(name, common_name=name)),
            **certificate_files(kubelet, keys.authority.issue_cert(name, common_name=f"system:node:{name}")),
        }

    relocation = Relocation(old_name="cp1", old_address="10.0.0.1", name="cp2", address="10.0.0.2")
    changed = change_to_saved(files(OLD, "cp1"), files(NEW, "cp2"), NOW, relocation).files
    subjects = [next(certificates_in(changed[path])).subject.rfc4514_string() for path in (peer, kubelet)]
    assert [subject.partition(",")[0] for subject in subjects] == ["CN=cp2", "CN=system:node:cp2"]


@pytest.mark.parametrize(
    ("default", "without_option", "with_keep"),
    [
        (PkiAction.RESTORE, PkiAction.RESTORE, PkiAction.KEEP),
        (PkiAction.ASK, PkiAction.ASK, PkiAction.KEEP),
        (PkiAction.KEEP, PkiAction.KEEP, PkiAction.KEEP),
        (PkiAction.KEEP_ROTATED, PkiAction.KEEP_ROTATED, PkiAction.KEEP_ROTATED),
    ],
)
def test_the_option_overrides_the_default(default: PkiAction, without_option: PkiAction, with_keep: PkiAction) -> None:
    lockout = Lockout(default=default, saved=SavedControlPlane(SAVED))
    assert [lockout.action(wish) for wish in PkiWish] == [PkiAction.RESTORE, with_keep, without_option]


@pytest.mark.parametrize(
    ("difference", "doubt"),
    [
        ({"name": "cp9"}, "cp9 is not a control-plane node"),
        ({"is_unused": False}, "is not a new, unused cluster"),
        ({"kept_keys": [TOKEN_KEY]}, "may have been rotated"),
        ({"unread_backups": ["a later backup"]}, "could not be checked"),
        ({"absent_hosts": ["cp2"]}, "does not include cp2"),
    ],
)
def test_a_reinstallation_needs_all_of_its_evidence(difference: dict[str, Any], doubt: str) -> None:
    evidence = HostEvidence(name="cp1", saved_names=["cp1", "cp2"], is_unused=True)
    assert evidence.why_not_reinstalled() == ""
    assert doubt in replace(evidence, **difference).why_not_reinstalled()


def installed_again(root: Path, disk: LocalDisk) -> SavedPki:
    write_files(root, PRESENT)
    host = LocalHost(root)
    directory = host.path(DIRECTORY) / "20270104T171210Z"
    directory.mkdir(parents=True)
    (directory / NAME).touch()
    SavedPki(host, directory, LocalDisk()).store(SavedControlPlane(SAVED))
    return SavedPki(host, directory, disk)


def opened(root: Path) -> SavedPki:
    return SavedPki(LocalHost(root), next(LocalHost(root).path(DIRECTORY).iterdir()), LocalDisk())


class CopyingDisk(CountingDisk):
    """Calls `copy` before each durable step: a kill at that moment leaves just these files."""

    def __init__(self, copy: Callable[[], None]) -> None:
        super().__init__()
        self._copy = copy

    def step(self, name: str, subject: object) -> None:
        if name not in ("write", "sync"):
            self._copy()


@pytest.mark.extended
@pytest.mark.slow
def test_a_kill_at_any_step_loses_no_key_file(tmp_path: Path) -> None:
    root, clock = tmp_path / "host", SystemClock()
    states: list[Path] = []
    pki = installed_again(root, CopyingDisk(lambda: states.append(shutil.copytree(root, tmp_path / str(len(states))))))
    before = read_files(root)
    pki.install(clock)
    installing = len(states)
    pki.uninstall(clock)
    assert read_files(root) == before and installing > len(PRESENT)

    for number, state in enumerate(states):
        for unfinished in list(state.glob("etc/**/*.part-*")) + list(state.glob("var/lib/kubelet/**/*.part-*")):
            unfinished.unlink()
        assert read_files(state).keys() == before.keys()
        if number < installing:
            assert awaited_pki(LocalHost(state), LocalDisk(), NOW) is not None
            finished = shutil.copytree(state, tmp_path / f"finished-{number}")
            opened(finished).install(clock)
            assert all(OLD.has_signed(read_files(finished)[path][0]) for path in (SERVER, ADMIN_CONF, OF_KUBELET))
            assert read_files(finished)[CA_KEY] == (SAVED[CA_KEY], before[CA_KEY][1])
        opened(state).uninstall(clock)
        assert read_files(state) == before


def test_a_rollback_keeps_a_file_that_somebody_has_changed_since(tmp_path: Path) -> None:
    pki = installed_again(tmp_path, LocalDisk())
    pki.install(SystemClock())
    LocalHost(tmp_path).path(CA_KEY).write_bytes(b"a third key")
    pki.uninstall(SystemClock())
    assert {path.read_bytes() for path in tmp_path.rglob("ca.key")} == {SAVED[CA_KEY], PRESENT[CA_KEY], b"a third key"}


def test_the_saved_keys_are_no_longer_awaited_once_the_host_has_got_yet_others(tmp_path: Path) -> None:
    installed_again(tmp_path, LocalDisk())
    assert awaited_pki(LocalHost(tmp_path), LocalDisk(), NOW) is not None
    write_files(tmp_path, ClusterKeys().files())
    assert awaited_pki(LocalHost(tmp_path), LocalDisk(), NOW) is None


def test_a_rollback_after_a_renewal_puts_a_certificate_back_together_with_its_key(tmp_path: Path) -> None:
    """The certificate of another host is only signed anew, but `kubeadm certs renew` replaces its key too."""
    pki = installed_again(tmp_path, LocalDisk())
    write_files(tmp_path, NEW.files("cp2"))
    before = read_files(tmp_path)
    pki.install(SystemClock())
    renewed = OLD.files("cp2")
    for path in (SERVER, SERVER.replace(".crt", ".key")):
        LocalHost(tmp_path).path(path).write_bytes(renewed[path])
    pki.uninstall(SystemClock())
    assert read_files(tmp_path) == before
