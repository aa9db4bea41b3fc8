"""The kubelet's configuration is read in every encoding that the kubelet accepts."""

from pathlib import Path

import pytest

from backstay.runtime.kubelet_settings import read_kubelet_settings


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("text", ["staticPodPath: /pods\r\n", '{\n\t"staticPodPath":\t"/pods"\n}'])
def test_a_setting_is_found(tmp_path: Path, text: str, encoding: str) -> None:
    (tmp_path / "kubelet.yaml").write_bytes(text.encode(encoding))
    settings = read_kubelet_settings(tmp_path, {"config": "/kubelet.yaml"})
    assert settings.get("staticPodPath", "pod-manifest-path") == "/pods"
