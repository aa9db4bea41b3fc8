"""Files that the API server is told of by flags belong to a backup, however the flags are written."""

from __future__ import annotations

from pathlib import Path

import pytest

from backstay.backup.companions.collect import collect
from backstay.backup.companions.paths import ENCRYPTION

PLACE = "/etc/kubernetes/enc/config.yaml"


@pytest.mark.parametrize("words", [f"--encryption-provider-config={PLACE}", f"--encryption-provider-config, {PLACE}"])
def test_the_encryption_configuration_is_found_by_its_flag(tmp_path: Path, words: str) -> None:
    manifests, configuration = tmp_path / "etc/kubernetes/manifests", tmp_path / PLACE.lstrip("/")
    for directory in (manifests, configuration.parent):
        directory.mkdir(parents=True)
    configuration.write_text("kind: EncryptionConfiguration")
    (manifests / "kube-apiserver.yaml").write_text(f"spec: {{containers: [{{command: [kube-apiserver, {words}]}}]}}")
    found, _ = collect(tmp_path, ("kubeadm",), ())
    assert {each.listed.path: each.listed.kind for each in found.files}.get(PLACE) == ENCRYPTION
