"""A directory of configurations, one recovery kit for all of them, and the settings that a Kubernetes cluster needs."""

import os
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.config.kubernetes_gaps import kubernetes_gaps
from backstay.config.parser import read
from backstay.resolve.kits import read_kit_file

KUBEADM = 'cacert = "/etc/kubernetes/pki/etcd/ca.crt"\n'


def configuration(name: str, location: object, more: str = "") -> str:
    return (
        f'[repositories.{name}-far]\nlocation = "{location}"\n[clusters.{name}]\nendpoints = ["https://127.0.0.1:1"]\n'
        f'tier = "production"\nrepositories = ["{name}-far"]\n{more}'
    )


class Checkout:
    def __init__(self, root: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self._capsys = capsys
        self._environment = {"BACKSTAY_STATE_DIR": str(root / "state"), "BACKSTAY_HOST_ROOT": str(root)}
        (root / "clusters").mkdir()
        for name in ("ams", "fra"):
            (root / f"clusters/{name}.toml").write_text(configuration(name, root / name))

    def type(self, line: str, status: int = 0) -> str:
        found = run(line.split(), self._environment)
        printed = " ".join("".join(self._capsys.readouterr()).split())
        assert found == status, printed
        return printed

    def init(self) -> None:
        self.type("init ams-far --config clusters --new-identity operator.key --recovery-kit kit.txt")
        self.type("init fra-far --config clusters --identity operator.key --root-key kit.txt")


@pytest.fixture
def checkout(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Checkout:
    monkeypatch.chdir(tmp_path)
    return Checkout(tmp_path, capsys)


@pytest.mark.parametrize(
    ("line", "step"),
    [
        ("list", "add --cluster with one of ams, fra"),
        ("kube search text", "add --cluster with one of ams, fra"),
        ("recipient replace --root-key kit.txt", "once for each file, as in `--config clusters/ams.toml`"),
        ("deploy systemd --start", "as both ams and fra"),
        ("list --cluster lon", "one of these clusters: ams, fra"),
    ],
)
def test_a_command_for_one_configuration_explains_how_to_select_it(checkout: Checkout, line: str, step: str) -> None:
    assert step in checkout.type(f"{line} --config clusters", status=2)


def test_a_cluster_or_a_repository_selects_its_file(checkout: Checkout) -> None:
    checkout.init()
    for selection in ("fra-far", "--cluster fra"):
        assert checkout.type(f"list {selection} --config clusters -o json").endswith("[]")


def test_the_kit_lists_every_repository_also_after_its_replacement(checkout: Checkout, tmp_path: Path) -> None:
    checkout.init()
    both = (str(tmp_path / "ams"), str(tmp_path / "fra"))
    assert read_kit_file(Path("kit.txt")).locations == both
    assert os.stat("kit.txt").st_mode & 0o777 == 0o600
    replace = "recipient replace --root-key kit.txt --keys new --yes --config clusters/{}.toml"
    assert f"also lists {tmp_path / 'fra'}" in checkout.type(replace.format("ams"))
    assert "also lists" not in checkout.type(replace.format("fra"))
    assert read_kit_file(Path("new/recovery-kit.txt")).locations == both


def test_a_read_only_kit_is_not_changed(checkout: Checkout, tmp_path: Path) -> None:
    checkout.type("init ./first --new-identity operator.key --recovery-kit kit.txt")
    os.chmod("kit.txt", 0o400)
    printed = checkout.type("init ./second --identity operator.key --root-key kit.txt")
    assert "add this line to the recovery kit" in printed
    assert read_kit_file(Path("kit.txt")).locations == (str(tmp_path / "first"),)


@pytest.mark.parametrize(
    ("settings", "missing"),
    [
        ("", []),
        (KUBEADM, ['companions = ["kubeadm"]', "keep_changes"]),
        (f'{KUBEADM}keep_changes = "7d"', ["companions"]),
        ('companions = ["k3s"]', ["keep_changes"]),
        ('cacert = "/system/secrets/etcd/ca.crt"\nkeep_changes = "7d"', ["their paths to `companions`"]),
        (f'{KUBEADM}keys_elsewhere = true\nkeep_changes = "7d"', []),
        (f'{KUBEADM}companions = ["kubeadm"]\nkeep_changes = "7d"', []),
    ],
)
def test_a_kubernetes_cluster_needs_its_files_and_changes(settings: str, missing: list[str]) -> None:
    cluster = read(configuration("fra", "/srv", settings).encode()).require("fra.toml").clusters["fra"]
    assert all(word in gap for word, gap in zip(missing, kubernetes_gaps(cluster), strict=True))


def test_config_check_warns_of_both(checkout: Checkout) -> None:
    Path("clusters/fra.toml").write_text(configuration("fra", "/srv", KUBEADM))
    printed = checkout.type("config check clusters")
    assert "fra: the backups do not include the control-plane files" in printed
    assert "fra: changes between backups are not archived" in printed
