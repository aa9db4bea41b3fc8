"""A test control plane that encrypts its Secrets and is backed up nightly to both a repository and plain snapshot files."""

import json
from pathlib import Path
from typing import Any

from backstay.crypto.key_slots import read_identities
from tests.support.backups.protected_host import ProtectedHost
from tests.support.hosts.kubelet import PKI

KEYS = f"{PKI}/encryption.yaml"
FLAG = f"--encryption-provider-config={KEYS}"


class AssessedHost(ProtectedHost):
    @property
    def files(self) -> Path:
        return self.place / "files"

    def set_up(self, *, archives: bool = False) -> None:
        self.configure(archives=archives)
        self.files.mkdir()
        (identity,) = read_identities(self.key.read_text(), "key")
        plain = f'[repositories.files]\nlocation = "{self.files}"\nform = "plain"\nrecipients = ["{identity.public}"]\n'
        self.edit("[repositories.near]", f"{plain}[repositories.near]")
        self.edit('like = "production"', 'every = "1d"\nrpo = "2d"\nrto = "1h"\nkeep = "3d"')
        if archives:
            self.edit('"7d"', '"2d"')
        self.edit('["near"]', '["near", "files"]\nmaintain = true\ncompanions = ["kubeadm"]')

    def edit(self, old: str, new: str) -> None:
        assert old in self.config.read_text()
        self.config.write_text(self.config.read_text().replace(old, new))

    def add_setting(self, line: str) -> None:
        self.config.write_text(f"{self.config.read_text()}{line}\n")

    def status(self, *words: str | Path) -> Any:
        self.run("status", *words, "-o", "json")
        (cluster,) = json.loads(self.out)
        return cluster

    def warnings(self, *words: str | Path) -> dict[str, Any]:
        return {found["code"]: found for found in self.status(*words)["findings"] if found["severity"] != "note"}

    def answers(self, check: str) -> list[str]:
        """Return the result of the assessment `check` for the latest backup in each repository."""
        return [copy["assessment"][check] for copy in self.status()["copies"]]
