"""Which files a backup misses of its predecessor, and for how long."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from backstay.backups.assessment.last_report import AssessmentReport
from backstay.backups.assessment.lost_files import find_lost
from backstay.backups.companions.paths import MANIFEST, PKI, TOKEN, UsableFile
from backstay.backups.companions.usable import is_truncated, is_usable, missing_files
from backstay.backups.create.settings import BackupSettings

NOW = datetime(2026, 11, 27, tzinfo=UTC)
PEM = b"-----BEGIN EC PRIVATE KEY-----\nAAAA\n-----END EC PRIVATE KEY-----\n"
POD = b"kind: Pod\nmetadata: {name: vip}\nspec: {containers: [{name: vip}]}\n"
KEY = UsableFile(PKI, "1")


@pytest.mark.parametrize("content", [b"", b"\n", bytes(100), PEM[:40]])
def test_an_empty_or_cut_key_is_truncated(content: bytes) -> None:
    assert is_truncated(PKI, content)
    assert not is_usable("/sa.key", PKI, content)


def test_only_what_the_kubelet_runs_is_a_usable_manifest() -> None:
    assert is_usable("/vip.yaml", MANIFEST, POD)
    assert not is_usable("/.vip.yaml", MANIFEST, POD)
    assert not is_usable("/vip.yaml", MANIFEST, POD[:10])
    assert not is_usable("/traefik.yaml", MANIFEST, POD.replace(b"Pod", b"HelmChart"))


def test_a_renewed_or_renamed_key_and_a_new_revision_of_openshift_are_no_loss() -> None:
    renewed = UsableFile(PKI, "2")
    assert missing_files({"/a.key": KEY}, {"/a.key": renewed}) == []
    assert missing_files({"/a.key": KEY}, {"/b.key": KEY}) == []
    assert missing_files({"/etcd-pod-9/a.key": KEY}, {"/etcd-pod-10/a.key": renewed}) == []
    assert missing_files({"/a.key": KEY}, {"/b.key": renewed}) == ["/a.key"]


@pytest.mark.parametrize(
    ("path", "file", "content", "missed_on"),
    [
        ("/vip.yaml", UsableFile(MANIFEST, "vip"), None, [6]),
        ("/api.yaml", UsableFile(MANIFEST, "kube-apiserver"), None, [6, 7]),
        ("/token", UsableFile(TOKEN, "1"), b"", [6, 7]),
        ("/sa.key", KEY, b"no key", [6, 7]),
        ("/old.key", KEY, None, [6]),
        ("/unchosen.key", KEY, PEM, []),
        ("/old.crt", KEY, None, []),
    ],
)
def test_only_an_essential_file_is_missed_for_more_than_a_week(
    tmp_path: Path, path: str, file: UsableFile, content: bytes | None, missed_on: list[int]
) -> None:
    if content is not None:
        (tmp_path / path[1:]).write_bytes(content)
    previous = AssessmentReport((), 0, {}, expected={path: file}, lost={path: NOW})
    settings = BackupSettings("eu", root=tmp_path)
    assert [day for day in (6, 7) if find_lost(previous, {}, settings, NOW + timedelta(days=day))] == missed_on
